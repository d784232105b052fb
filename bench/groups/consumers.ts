/** The consumers of a group in several processes, and which partitions they read. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Cleanup } from '../cleanup.ts';
import { repositoryRoot } from '../machine.ts';
import type { ConsumersCommand, ConsumersReport, ConsumersSpec } from './consumers-main.ts';

const TIMEOUT_MS = 60_000;

export interface ConsumerProcess {
  send(command: ConsumersCommand): void;
  /** Kills the process with SIGKILL. */
  kill(): Promise<void>;
}

export class GroupConsumers {
  readonly #cleanup: Cleanup;
  readonly #partitions: number;
  /** The consumer that reads a partition. */
  readonly #readers = new Map<number, string>();
  /** Partitions whose record has not arrived. */
  readonly #due = new Set<number>();
  readonly #waiters = new Set<() => void>();

  constructor(cleanup: Cleanup, partitions: number) {
    this.#cleanup = cleanup;
    this.#partitions = partitions;
  }

  /** Resolves when its consumers are connected. They are not in the group yet. */
  async start(spec: ConsumersSpec): Promise<ConsumerProcess> {
    const child = fork(join(repositoryRoot(), 'dist/bench/groups/consumers-main.js'), [JSON.stringify(spec)], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      // Ctrl-C reaches only the bench.
      detached: true,
    });
    const exited = once(child, 'exit');
    const kill = async (): Promise<void> => {
      child.kill('SIGKILL');
      await exited;
      for (const [partition, reader] of this.#readers) {
        if (reader.startsWith(`${child.pid}/`)) this.#readers.delete(partition);
      }
    };
    this.#cleanup.defer('consumers', kill);
    child.on('message', (report: ConsumersReport) => this.#onReport(report));
    const isReady = await Promise.race([once(child, 'message').then(() => true), exited.then(() => false)]);
    if (!isReady) throw new Error('a process with consumers ended before it was ready');
    return { send: (command) => void child.send(command), kill };
  }

  /** Resolves when `consumers` read all partitions, and none of them reads two more than another. */
  settled(consumers: number): Promise<void> {
    return this.#until(`${consumers} consumers to divide the partitions`, () => {
      if (this.#readers.size < this.#partitions) return false;
      const loads = new Map<string, number>();
      for (const reader of this.#readers.values()) loads.set(reader, (loads.get(reader) ?? 0) + 1);
      return (
        loads.size === Math.min(consumers, this.#partitions) &&
        Math.max(...loads.values()) - Math.min(...loads.values()) <= 1
      );
    });
  }

  /** Resolves when a record of each partition arrives that `append` sends. */
  async receive(append: (partition: number) => Promise<unknown>): Promise<void> {
    for (let partition = 0; partition < this.#partitions; partition++) this.#due.add(partition);
    await Promise.all([...this.#due].map(append));
    await this.#until('a record of each partition', () => this.#due.size === 0);
  }

  #onReport(report: ConsumersReport): void {
    if (report.kind === 'reads') {
      for (const partition of report.partitions) this.#readers.set(partition, report.consumer);
    } else if (report.kind === 'lost') {
      for (const partition of report.partitions) {
        if (this.#readers.get(partition) === report.consumer) this.#readers.delete(partition);
      }
    } else if (report.kind === 'record') this.#due.delete(report.partition);
    for (const check of this.#waiters) check();
  }

  async #until(what: string, isReached: () => boolean): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#waiters.delete(check);
      };
      const check = (): void => {
        if (!isReached()) return;
        end();
        resolve();
      };
      const timer = setTimeout(() => {
        end();
        reject(new Error(`timeout after ${TIMEOUT_MS} ms while waiting for ${what}`));
      }, TIMEOUT_MS);
      this.#waiters.add(check);
      check();
    });
  }
}
