/** A node process that runs the executable of this build. Its waits follow test/support/eventually.ts. */
import { type NodeExit, NodeProcess, type NodeProcessOptions } from '../../../src/tools/crash-lab/node-process.ts';
import { eventually, hasDeadlines, within } from '../../support/eventually.ts';
import { LOGDRIVE } from './command-line.ts';

/** The longest delay of a timer. */
const NEVER_MS = 2 ** 31 - 1;
/** Frequent polls take the processor from the nodes that are starting. */
const READY_POLL_MS = 100;

export class TestNode extends NodeProcess {
  constructor(options: Omit<NodeProcessOptions, 'executable'>) {
    super({ ...options, executable: LOGDRIVE });
  }

  override exited(timeoutMs?: number): Promise<NodeExit> {
    if (hasDeadlines()) return super.exited(timeoutMs);
    return within(super.exited(NEVER_MS), { what: `the end of ${this.id}; its log: ${this.log.slice(-2_000)}` });
  }

  override reportsReady(timeoutMs?: number): Promise<void> {
    if (hasDeadlines()) return super.reportsReady(timeoutMs);
    return within(super.reportsReady(NEVER_MS), { what: `${this.id} to report that it is ready` });
  }

  override async ready(timeoutMs?: number): Promise<void> {
    if (hasDeadlines()) return super.ready(timeoutMs);
    // With a timeout of zero, it checks once.
    const isOver = () => !this.isRunning || super.ready(0).then(() => true);
    await eventually(isOver, { what: `${this.id} to be ready`, pollMs: READY_POLL_MS });
    if (!this.isRunning) throw new Error(`${this.id} has ended; its log: ${this.log.slice(-4_000)}`);
  }
}
