/**
 * Runs key compaction, and the erasing of deleted streams, on one node: chooses the next partition and limits the
 * speed. One pass runs at a time, at a limited number of bytes per second, and each replica cleans its own log. The
 * leader requests the progress of the other replicas and records in the log what all have reached: only below that
 * offset may tombstones be removed (partition/compactor.ts), and are the records of deleted streams gone
 * (streams/eraser.ts).
 *
 * What is recorded was reached by all in two rounds, one after the other. An entry that a replica received from another
 * one to repair its own may hold old records. If it was sent before the first round ended, the second one notices.
 */

import { sleep } from '../base/sleep.ts';
import { ask, type Gossip } from '../cluster/index.ts';
import { type CatalogTopic, isReadOnly } from '../machines/index.ts';
import {
  type CompactionOutcome,
  type CompactionPolicy,
  type ErasePolicy,
  KeyMap,
  type Partition,
} from '../partition/index.ts';
import { appendTimeOf, pausesOf } from '../protocol/copied-times.ts';
import { type CompactionSettings, LogError } from '../protocol/index.ts';
import type { NodeContext } from './context.ts';
import {
  type BrokerDependencies,
  type BrokerOptions,
  COMPACTION_LAG_MS_MAX,
  type CompactionPeriods,
  ERASE_MS,
} from './options.ts';
import type { ReadLevels } from './read-levels.ts';
import { LIMIT_SHARE } from './retention.ts';

export interface CompactionDriverParts extends Pick<NodeContext, 'nodeId' | 'env' | 'metrics' | 'peers' | 'host'> {
  readonly bytesPerSecond: number;
  /** See BrokerOptions. */
  readonly mapBytes: number | undefined;
  readonly spareMemoryBytes: (() => number) | undefined;
  readonly lagMsMax: number;
  readonly eraseMs: number;
  readonly gossip: Gossip;
  readonly lag: Pick<NodeContext['lag'], 'isCurrent'>;
  readonly levels: Pick<ReadLevels, 'catchUpWithCatalog'>;
  readonly periods: CompactionPeriods;
}

const PERIODS: CompactionPeriods = { lookMs: 2_000, retryMs: 60_000, reportMs: 5_000 };
const CALL_TIMEOUT_MS = 2_000;
/** The range of a key table whose size is not configured. */
const MAP_BYTES_MIN = 16 * 1024 * 1024;
const MAP_BYTES_MAX = 256 * 1024 * 1024;
/** After a pass, one that only removes tombstones waits this many times as long as that pass took. */
export const REST_FACTOR = 10;

type Policy = CompactionPolicy & ErasePolicy;

export class CompactionDriver {
  readonly #parts: CompactionDriverParts;
  /** Groups whose last pass was interrupted, with the time until which they wait. */
  readonly #waits = new Map<number, number>();
  /** The monotonic time until which a partition rests after its last pass. */
  readonly #restsUntilMs = new WeakMap<Partition, number>();
  /** What all replicas of a group had reached in the last round. */
  readonly #reached = new Map<number, number>();
  /** The group of the last pass. */
  #lastGroup: number | undefined;
  #isInPass = false;
  #lookDueMs = 0;
  #reportDueMs = 0;
  #isRunning = false;
  #isReporting = false;
  #isStopped = false;

  constructor(parts: CompactionDriverParts) {
    this.#parts = parts;
  }

  static of(
    options: BrokerOptions,
    dependencies: BrokerDependencies,
    node: Pick<CompactionDriverParts, 'host' | 'gossip' | 'lag' | 'levels'>,
  ): CompactionDriver {
    const { nodeId, compactionBytesPerSecond: bytesPerSecond, compactionMapBytes: mapBytes } = options;
    const { compactionPeriods: periods = PERIODS, eraseMs = ERASE_MS } = options;
    const { compactionLagMsMax: lagMsMax = COMPACTION_LAG_MS_MAX } = options;
    const { env, metrics, peers } = dependencies;
    const parts = { nodeId, env, metrics, peers, ...node, bytesPerSecond, mapBytes, lagMsMax, eraseMs, periods };
    return new CompactionDriver({ ...parts, spareMemoryBytes: options.spareMemoryBytes });
  }

  tick(): void {
    const { env, periods } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    if (nowMs >= this.#lookDueMs && !this.#isRunning) {
      this.#lookDueMs = nowMs + periods.lookMs;
      void this.#compactNext();
    }
    if (nowMs >= this.#reportDueMs && !this.#isReporting) {
      this.#reportDueMs = nowMs + periods.reportMs;
      void this.#reportProgress();
    }
  }

  /** Whether a pass over this group is running. */
  isCleaning(groupId: number): boolean {
    return this.#isInPass && groupId === this.#lastGroup;
  }

  /** Starts no more passes; a running one ends when its log is closed. */
  stop(): void {
    this.#isStopped = true;
  }

  async #compactNext(): Promise<void> {
    const { env } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    this.#isRunning = true;
    try {
      // The order is round robin, because a busy partition may be due again after each pass.
      const cleaned = [...this.#cleaned()];
      const next = cleaned.findIndex(({ partition }) => partition.groupId === this.#lastGroup) + 1;
      for (const { partition, policy, compaction } of [...cleaned.slice(next), ...cleaned.slice(0, next)]) {
        const { groupId, cleaner } = partition;
        if ((this.#waits.get(groupId) ?? 0) > nowMs) continue;
        const isResting = (this.#restsUntilMs.get(partition) ?? 0) > nowMs;
        if (!(await cleaner.isDue(policy, env.clock.nowMs(), isResting))) continue;
        if (!(await this.#isConfirmed(groupId, compaction))) continue;
        this.#lastGroup = groupId;
        await this.#compact(partition, policy);
        // Other partitions may be due as well: the next tick checks again.
        this.#lookDueMs = 0;
        return;
      }
    } finally {
      this.#isRunning = false;
    }
  }

  /**
   * Whether a pass may use these settings. A catalog that lags may show a time that has been extended since. A minimum
   * lag promises to keep records, so it is confirmed as retention is. Other topics need no majority.
   */
  async #isConfirmed(groupId: number, compaction: CompactionSettings | undefined): Promise<boolean> {
    const { env, host, lag, levels, periods } = this.#parts;
    if (compaction === undefined) return true;
    try {
      if (compaction.minLagMs !== undefined) await levels.catchUpWithCatalog();
    } catch (error) {
      if (!LogError.is(error)) throw error;
      env.logger.debug({ group: groupId, err: error }, 'compaction waits for the catalog');
      this.#waits.set(groupId, env.clock.monotonicMs() + periods.retryMs);
      return false;
    }
    return lag.isCurrent && host.catalog.topicOfGroup(groupId)?.compaction === compaction;
  }

  async #compact(partition: Partition, policy: Policy): Promise<void> {
    const { env, host } = this.#parts;
    const { groupId, cleaner } = partition;
    const startedMs = env.clock.monotonicMs();
    this.#isInPass = true;
    try {
      const map = new KeyMap(this.#mapBytesFor(cleaner.waiting));
      const pace = (bytes: number): Promise<void> => this.#pace(bytes);
      const { maxAgeMs = Number.POSITIVE_INFINITY } = host.catalog.topicOfGroup(groupId)?.retention ?? {};
      const mergedSpanMs = maxAgeMs * LIMIT_SHARE;
      const spareBytes = (): number => host.diskHealth.spareBytes;
      const outcome = await cleaner.run({ policy, map, mergedSpanMs, spareBytes, nowMs: env.clock.nowMs(), pace });
      const tookMs = env.clock.monotonicMs() - startedMs;
      this.#restsUntilMs.set(partition, env.clock.monotonicMs() + REST_FACTOR * tookMs);
      this.#ended(groupId, outcome, tookMs);
      if (map.hasOverflowed) {
        const what = 'the key table of a compaction pass is full, which causes more passes: raise compaction.mapBytes';
        env.logger.warn({ group: groupId, keys: map.size }, what);
      }
    } catch (error) {
      // If a write failed, storage has ended the process.
      env.logger.error({ group: groupId, err: error }, 'compaction failed');
      this.#waits.set(groupId, env.clock.monotonicMs() + this.#parts.periods.retryMs);
    } finally {
      this.#isInPass = false;
    }
  }

  /** Each pass reads the whole log, so the table should hold all waiting keys, as far as the node's memory allows. */
  #mapBytesFor(keys: number): number {
    const { mapBytes, spareMemoryBytes = () => MAP_BYTES_MAX } = this.#parts;
    return mapBytes ?? Math.max(MAP_BYTES_MIN, Math.min(KeyMap.bytesFor(keys), MAP_BYTES_MAX, spareMemoryBytes()));
  }

  #ended(groupId: number, outcome: CompactionOutcome, tookMs: number): void {
    const { env, metrics } = this.#parts;
    metrics.add('logdrive_compaction_runs_total', 1, { result: outcome.kind });
    if (outcome.kind === 'done') {
      metrics.add('logdrive_compaction_reclaimed_bytes_total', Math.max(0, outcome.reclaimedBytes));
      metrics.add('logdrive_compaction_opaque_batches_total', outcome.opaqueBatches);
      env.logger.info({ group: groupId, ...outcome, tookMs: Math.round(tookMs) }, 'compacted');
      return;
    }
    this.#waits.set(groupId, env.clock.monotonicMs() + this.#parts.periods.retryMs);
    // Only an operator can end a wait for space.
    const level = outcome.kind === 'given-up' && outcome.needsSpace ? 'warn' : 'info';
    env.logger[level]({ group: groupId, ...outcome }, 'compaction was interrupted; retrying later');
  }

  /** Waits for the time that these bytes take at the allowed rate, at least until the end of this event-loop tick. */
  #pace(bytes: number): Promise<void> {
    const delayMs = (1_000 * bytes) / this.#parts.bytesPerSecond;
    return sleep(this.#parts.env.timers, delayMs);
  }

  /** Records new progress of all replicas in the log of each cleaned partition that this node leads. */
  async #reportProgress(): Promise<void> {
    this.#isReporting = true;
    try {
      for (const { partition } of this.#cleaned()) {
        const { groupId, cleaner } = partition;
        const before = this.#reached.get(groupId) ?? 0;
        this.#reached.delete(groupId);
        if (!partition.isReadyLeader || !cleaner.isAhead) continue;
        const reached = await this.#reachedByAll(partition);
        this.#reached.set(groupId, reached);
        const inBoth = Math.min(before, reached);
        if (inBoth > cleaner.compactedByAll && partition.isReadyLeader) await partition.proposeCompacted(inBoth);
      }
    } finally {
      this.#isReporting = false;
    }
  }

  /** The offset that every replica has reached; 0 if any of them does not respond. */
  async #reachedByAll(partition: Partition): Promise<number> {
    const { nodeId, peers, gossip, env, host } = this.#parts;
    const { groupId, cleaner } = partition;
    let reached = cleaner.cleanOffset;
    const { voters, votersOutgoing, learners } = partition.membership.current;
    // A replica that the group has removed comes back with its old log if its move is canceled.
    const listed = host.catalog.holdersOf(groupId) ?? [];
    for (const peer of new Set([...voters, ...votersOutgoing, ...learners, ...listed])) {
      if (peer === nodeId) continue;
      try {
        const { head } = await ask(peers, peer, 'status', gossip.about([groupId]), { timeoutMs: CALL_TIMEOUT_MS });
        const [status] = head.groups;
        reached = Math.min(reached, status?.cleanOffset ?? 0);
      } catch (error) {
        if (!LogError.is(error)) throw error;
        env.logger.debug({ group: groupId, peer, err: error }, 'a replica did not report its compaction progress');
        return 0;
      }
    }
    return reached;
  }

  /** Partitions of compacted topics, and of topics with streams. */
  *#cleaned(): Generator<{
    readonly partition: Partition;
    readonly policy: Policy;
    readonly compaction: CompactionSettings | undefined;
  }> {
    const { env, host, lagMsMax, eraseMs } = this.#parts;
    for (const topic of host.catalog.topics()) {
      const { compaction, streams, partitions } = topic;
      if (compaction === undefined && streams !== true) continue;
      const times = timesOf(topic, Math.floor(env.clock.nowMs()));
      for (const { groupId } of partitions) {
        const partition = host.get(groupId);
        if (partition === undefined || this.#isStopped) continue;
        // The topic was just switched to streams. A compactor would remove all but the last record of each.
        if (streams === true && partition.streams === undefined) continue;
        yield {
          partition,
          compaction,
          policy: { tombstoneRetentionMs: 0, lagMsMax, eraseMs, ...compaction, ...times },
        };
      }
    }
  }
}

/** The part of a policy that follows from the append times that a copy keeps. See copied-times.ts. */
function timesOf(topic: CatalogTopic, nowMs: number): Pick<CompactionPolicy, 'stoppedUntilMs' | 'minLagMs'> {
  const stoppedUntilMs = isReadOnly(topic) ? nowMs : topic.writableAtMs;
  const { minLagMs } = topic.compaction ?? {};
  if (minLagMs === undefined) return { stoppedUntilMs };
  return { stoppedUntilMs, minLagMs: nowMs - appendTimeOf(pausesOf(topic, nowMs), nowMs - minLagMs) };
}
