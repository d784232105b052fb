/**
 * Packs the sealed segments of this node once they are old enough (storage/log/pack.ts): one segment at a time, the
 * partitions in round robin, at a limited rate. Each replica packs its own files; nothing replicated changes.
 */
import { sleep } from '../base/sleep.ts';
import type { Partition } from '../partition/index.ts';
import type { NodeContext } from './context.ts';
import type { Host } from './host.ts';
import type { BrokerOptions } from './options.ts';
import { SegmentTimes } from './segment-times.ts';

export interface PackingParts extends Pick<NodeContext, 'env' | 'metrics'> {
  readonly host: Pick<Host, 'open' | 'catalog'>;
  readonly options: Pick<BrokerOptions, 'packAfterMs' | 'compactionBytesPerSecond' | 'compactionPeriods'>;
  /** Whether the node sheds load. */
  isOverloaded(): boolean;
  /** Whether compaction or erasing is rewriting the group's segments. */
  isCleaning(groupId: number): boolean;
}

const PERIODS = { lookMs: 2_000, retryMs: 60_000 };
/** Packing's fraction of the compaction rate. The codec runs on the event loop, and by default uses about 5 % of it. */
const RATE_SHARE = 1 / 8;
/** Partitions that are examined in one tick. */
const PARTITIONS_PER_TICK = 100;

/** Ends the packing of a segment on an overloaded node. A pause would hold up repairs of the same log. */
class Overloaded extends Error {}

export class Packing {
  readonly #parts: PackingParts;
  readonly #periods: typeof PERIODS;
  readonly #segmentTimes = new SegmentTimes();
  /** When a partition whose packing failed is tried again, by the monotonic clock. */
  readonly #retryAtMs = new WeakMap<Partition, number>();
  /** The partitions that the current round has not examined yet. */
  #round: Iterator<Partition> | undefined;
  #nextRoundMs = 0;
  #isPacking = false;

  constructor(parts: PackingParts) {
    this.#parts = parts;
    this.#periods = parts.options.compactionPeriods ?? PERIODS;
  }

  tick(): void {
    const { env, host, options, isOverloaded } = this.#parts;
    if (options.packAfterMs === undefined || this.#isPacking || isOverloaded()) return;
    const nowMs = env.clock.monotonicMs();
    if (this.#round === undefined) {
      if (nowMs < this.#nextRoundMs) return;
      this.#nextRoundMs = nowMs + this.#periods.lookMs;
      this.#round = host.open();
    }
    for (let left = PARTITIONS_PER_TICK; left > 0; left--) {
      const { value: partition, done } = this.#round.next();
      if (done === true) {
        this.#round = undefined;
        return;
      }
      const index = this.#dueIndex(partition, options.packAfterMs);
      if (index === undefined) continue;
      void this.#pack(partition, index);
      return;
    }
  }

  /** The last index of the oldest segment that is due. */
  #dueIndex(partition: Partition, afterMs: number): number | undefined {
    const { env, host, isCleaning } = this.#parts;
    // The catalog is trimmed often, so packing it would gain nothing.
    if (host.catalog.topicOfGroup(partition.groupId) === undefined) return undefined;
    // The next rewrite of the pass would cancel the packing, and wait until it has stopped.
    if (isCleaning(partition.groupId)) return undefined;
    if ((this.#retryAtMs.get(partition) ?? 0) > env.clock.monotonicMs()) return undefined;
    const packable = new Set(partition.packable());
    if (packable.size === 0) return undefined;
    const segments = partition.segments();
    const times = this.#segmentTimes.of(
      partition,
      this.#parts.host.catalog.topicOfGroup(partition.groupId),
      segments,
      env.clock,
    );
    const beforeMs = env.clock.nowMs() - afterMs;
    return segments.find(({ lastIndex }, at) => packable.has(lastIndex) && times[at]!.lastAppendTimeMs <= beforeMs)
      ?.lastIndex;
  }

  async #pack(partition: Partition, index: number): Promise<void> {
    const { env, metrics } = this.#parts;
    const { groupId: group } = partition;
    const startedMs = env.clock.monotonicMs();
    this.#isPacking = true;
    try {
      const packed = await partition.pack(index, (bytes) => this.#pace(bytes));
      if (packed === undefined) return;
      metrics.add('logdrive_wal_packed_segments_total');
      const tookMs = Math.round(env.clock.monotonicMs() - startedMs);
      env.logger.info({ group, lastIndex: index, ...packed, tookMs }, 'packed a segment');
      // More segments may be due.
      this.#nextRoundMs = 0;
    } catch (error) {
      if (error instanceof Overloaded || partition.isClosed) return;
      env.logger.warn({ group, lastIndex: index, err: error }, 'packing a segment failed; retrying later');
      this.#retryAtMs.set(partition, env.clock.monotonicMs() + this.#periods.retryMs);
    } finally {
      this.#isPacking = false;
    }
  }

  /** Waits for the time that these bytes take at the allowed rate, at least until the end of this event-loop tick. */
  async #pace(bytes: number): Promise<void> {
    const { env, options, isOverloaded } = this.#parts;
    const delayMs = (1_000 * bytes) / (RATE_SHARE * options.compactionBytesPerSecond);
    await sleep(env.timers, delayMs);
    if (isOverloaded()) throw new Overloaded();
  }
}
