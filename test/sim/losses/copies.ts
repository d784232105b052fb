/** The backups or the mirror of a run with forks. Both copy into a second cluster, which has no faults. */
import { RepositoryWriter } from '../../../src/tools/backup/repository/repository-writer.ts';
import { restorePoint } from '../../../src/tools/backup/repository/restore-point.ts';
import type { Report } from '../../../src/tools/backup/summary.ts';
import { runMirror } from '../../../src/tools/mirror/mirror.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { readStatus } from '../../../src/tools/mirror/status.ts';
import { INTERVALS, type Intervals } from '../../../src/tools/mirror/timing.ts';
import { queuesIn } from '../../../src/tools/state/queue-items.ts';
import { MemoryObjects } from '../../support/memory-store.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { PartitionHistory } from './fork-oracle.ts';
import { JOBS, type Jobs } from './jobs.ts';
import type { Records } from './records.ts';
import type { World } from './world.ts';

export interface CopyParts {
  readonly world: World;
  readonly records: Records;
  readonly topic: string;
  readonly histories: readonly PartitionHistory[];
}

export interface Copy {
  beforeOutage?(): void;
  /** The copy may have missed a fork, so the next check begins a new one. */
  distrust(): void;
  /**
   * Brings the copy up to date, and compares it.
   * @param hasForked Since the last call, records were lost or a loss has started a timeline.
   */
  check(hasForked: boolean): Promise<void>;
}

const QUICK: Intervals = {
  ...INTERVALS,
  firstStateMs: 100,
  stateMs: 300,
  partitionRetryMs: 100,
  topicRetryMs: 200,
  decisionRetryMs: 300,
  sessionMs: SESSION_MS,
};
const FORK_PROBLEM = /records that its source does not have|records of its own|has accepted a loss/;

function startTarget(world: World): SimCluster {
  const target = world.newCluster({ ...world.plan.cluster, name: 'us', nodeIds: ['us1'] });
  target.boot('us1');
  return target;
}

function startMirror({ world, topic }: Pick<CopyParts, 'world' | 'topic'>, target: SimCluster): SimClient {
  const it = world.newClient('mirror', target);
  const clusters = { source: it.connect(world.cluster), target: it.sdk, sourceName: 'eu' };
  const log = (line: string): void => world.trace(() => `mirror ${line}`);
  const parts = {
    env: it.process.env,
    intervals: QUICK,
    ...clusters,
    topics: [topic],
    discarded: new Set<string>(),
    log,
  };
  it.process.in(0, 'client', () => void runMirror(parts, new AbortController().signal));
  return it;
}

/** Restores the latest recovery point of one chain of increments. */
export class Backups implements Copy {
  readonly #parts: CopyParts;
  readonly #target: SimCluster;
  #store = new MemoryObjects().through();
  readonly #report: Report;
  readonly #saver: SimClient;
  #writer: RepositoryWriter;

  constructor(parts: CopyParts) {
    const { world } = parts;
    this.#parts = parts;
    this.#target = startTarget(world);
    const log = (line: string): void => world.trace(() => `backup ${line}`);
    this.#report = { info: log, warn: log, progress: () => undefined };
    this.#saver = world.newClient('save');
    this.#writer = this.#newWriter();
  }

  distrust(): void {
    this.#store = new MemoryObjects().through();
    this.#writer = this.#newWriter();
  }

  #newWriter(): RepositoryWriter {
    const { env } = this.#saver.process;
    return new RepositoryWriter({ env, store: this.#store, topics: [this.#parts.topic], report: this.#report });
  }

  async check(): Promise<void> {
    const { world, records, topic, histories } = this.#parts;
    const target = this.#target;
    const save = () =>
      this.#writer.save(this.#saver.sdk).catch((error: unknown) => {
        this.#report.warn(`has failed: ${error}`);
        throw error;
      });
    const { manifest } = await world.until('a backup', () => orUndefined(save()));
    world.count(manifest.point.chain.number === manifest.number ? 'full backup' : 'increment');
    const { sdk: client } = world.newClient('restore', target);
    const options = { store: this.#store, atMs: trueTimeMs(world.scheduler) + 1, topics: [topic], withoutUsers: true };
    await restorePoint({ ...options, client, report: this.#report });
    await client.close();
    for (const history of histories) {
      const contents = await records.read(history.place, target);
      history.expectRecords(contents, 'a restored backup');
      await history.checkCursors(contents.earliest, target);
    }
    await records.delete(topic, target);
  }
}

/**
 * A mirror must stop if and only if its source has lost copied records, or a loss has started a timeline. The operator
 * then deletes the copy.
 */
export class Mirror implements Copy {
  readonly #parts: CopyParts;
  readonly #target: SimCluster;
  readonly #monitor: SimClient;
  #running: SimClient | undefined;
  #isTrusted = true;

  constructor(parts: CopyParts) {
    this.#parts = parts;
    this.#target = startTarget(parts.world);
    this.#monitor = parts.world.newClient('status', this.#target);
  }

  distrust(): void {
    this.#isTrusted = false;
  }

  beforeOutage(): void {
    if (this.#parts.world.plan.random.chance(0.5)) this.#kill();
  }

  async check(hasForked: boolean): Promise<void> {
    const { world, records, topic, histories } = this.#parts;
    this.#running ??= startMirror(this.#parts, this.#target);
    const hasStopped = !this.#isTrusted || (await this.#settle(true)) === 'stopped';
    if (this.#isTrusted && hasStopped !== hasForked)
      throw new Violation(
        hasForked ? 'the mirror reports health beyond a fork' : 'the mirror has stopped without a fork',
      );
    if (hasStopped) {
      if (this.#isTrusted) world.count('mirror stopped');
      this.#isTrusted = true;
      this.#kill();
      await records.delete(topic, this.#target);
      this.#running = startMirror(this.#parts, this.#target);
      await this.#settle(false);
    }
    for (const history of histories) history.expectRecords(await records.read(history.place, this.#target), 'the copy');
  }

  /** Waits until the status promises every record until now, or reports a fork. */
  #settle(mayStop: boolean): Promise<'synced' | 'stopped'> {
    const { world, topic, histories } = this.#parts;
    const { process, sdk: target } = this.#monitor;
    const sinceMs = trueTimeMs(world.scheduler);
    return world.until('the mirror', async () => {
      await world.sleep(200);
      const rows =
        (await orUndefined(readStatus({ env: process.env, intervals: QUICK, target, topics: [topic] }))) ?? [];
      if (mayStop && rows.some(({ problem = '' }) => FORK_PROBLEM.test(problem))) return 'stopped';
      return rows.filter(({ syncedAtMs = 0 }) => syncedAtMs > sinceMs).length === histories.length
        ? 'synced'
        : undefined;
    });
  }

  #kill(): void {
    const process = this.#running?.process;
    if (process === undefined) return;
    process.end();
    for (const cluster of [this.#parts.world.cluster, this.#target]) cluster.clients.processOver(process);
    this.#running = undefined;
  }
}

/** A mirror of the jobs, which runs through every fork. Its state must not settle a job that no worker has received. */
export class JobMirror {
  readonly #parts: CopyParts;
  readonly #jobs: Jobs;
  readonly #target: SimCluster;
  readonly #monitor: SimClient;
  #isStarted = false;
  #isTrusted = true;

  constructor(parts: CopyParts, jobs: Jobs) {
    this.#parts = parts;
    this.#jobs = jobs;
    this.#target = startTarget(parts.world);
    this.#monitor = parts.world.newClient('status', this.#target);
  }

  distrust(): void {
    this.#isTrusted = false;
  }

  /** Checks the copy, and replaces it with one that ends with a waiting job. */
  async renew(): Promise<void> {
    const { world, records } = this.#parts;
    if (this.#isStarted) {
      await world.sleep(3 * QUICK.stateMs);
      if (this.#isTrusted) await this.#check();
      this.#isTrusted = true;
      await records.delete(JOBS.name, this.#target);
    } else startMirror({ world, topic: JOBS.name }, this.#target);
    this.#isStarted = true;
    const left = await this.#jobs.leave();
    await world.until('a copy of the jobs', async () => {
      const { values } = await records.read(JOBS, this.#target);
      return [...values.values()].includes(left) || undefined;
    });
  }

  async #check(): Promise<void> {
    const { world, records } = this.#parts;
    const { sdk } = this.#monitor;
    const rows = stateRows(sdk, () => true);
    await rows.refresh();
    const state = new MirrorState(rows, (await sdk.admin.describeTopic(JOBS.name)).mirror!.clusterId);
    const [queue] = queuesIn([...state.load(state.itemsOf(JOBS.name))]);
    const firstOpen = queue?.partitions.get(JOBS.partition)?.firstOpen ?? 0;
    for (const [offset, value] of (await records.read(JOBS, this.#target)).values) {
      if (!this.#jobs.undelivered.has(value)) continue;
      if (offset < firstOpen) throw new Violation(`a promotion would skip the job ${value} at offset ${offset}`);
      world.count('lost job kept in a copy');
    }
  }
}
