/**
 * Holds back the first record of an added partition until the records that preceded it are handled, so that the keys
 * that have moved keep their order. broker/topics/growth-tails.ts stores the offsets to pass.
 *
 * Invariant: a reader waits only for partitions with lower numbers, so no cycle can form. It waits at most once after
 * each start or seek, and time alone ends no wait. A reader that resumes within its partition does not wait for other
 * members of its group, because the consumer that began the partition has done so.
 */
import type { TimerHandle } from '../../base/env.ts';
import { describeGrowthWait } from '../../base/failure-text.ts';
import {
  assert,
  type Growth,
  type GrowthWait,
  type LogError,
  type PartitionProgress,
  type TopicInfo,
} from '../../protocol/index.ts';
import { asLogError } from '../connection/requests.ts';
import type { PartitionReader, ReaderHost } from './partition-reader.ts';

export interface EarlierProgress extends Pick<PartitionProgress, 'handled'> {
  /** Whether another member of the group has the partition. */
  readonly isRemote?: boolean;
}

export interface GrowthGateParts {
  readonly host: ReaderHost;
  readonly topic: string;
  readonly group: string | undefined;
  /** The readers that would deliver without this gate. */
  activeReaders(): readonly PartitionReader[];
  /** A partition that nobody will read any further has `handled: Infinity`. */
  progressOf(partition: number): EarlierProgress;
  /** Called when a wait has begun or ended, or concerns another partition. */
  onWaitsChanged(): void;
  onFailure(error: LogError): void;
}

const CHECK_MS = 250;
/** How often stored tails are requested again during a wait, because an accepted loss lowers them. */
const TAILS_REFRESH_MS = 5_000;
/** After this time, a wait is logged. */
const PATIENCE_MS = 60_000;

export class GrowthGate {
  readonly #parts: GrowthGateParts;
  /** The generation in which each reader has passed the gate. A seek starts another generation. */
  readonly #passed = new WeakMap<PartitionReader, number>();
  /** The waits at the last check, by waiting partition. */
  #waits: ReadonlyMap<number, GrowthWait & { readonly sinceMs: number }> = new Map();
  /** The partition that last held back each growth, keyed by the earlier count. All readers share this result. */
  readonly #laggards = new Map<number, number>();
  /** The last metadata. The directory may drop its own copy. */
  #topic: TopicInfo | undefined;
  #refreshedMs = 0;
  #isRefreshing = false;
  #timer: TimerHandle | undefined;
  #hasLoggedWait = false;

  constructor(parts: GrowthGateParts) {
    this.#parts = parts;
  }

  /** @param reader An active reader. */
  holds(reader: PartitionReader): boolean {
    const growth = this.#growthBefore(reader);
    if (growth === undefined) return false;
    // An empty partition must not pass yet, because an earlier one may be rewound before it has a record.
    if (!hasRecords(reader)) return true;
    if (this.#waitOf(reader, growth) === undefined) return false;
    if (this.#timer === undefined) {
      this.#refreshedMs = this.#nowMs;
      this.#timer = this.#parts.host.platform.timers.after(0, () => this.#check());
    }
    return true;
  }

  waitOf(partition: number): GrowthWait | undefined {
    const wait = this.#waits.get(partition);
    return wait && { partition: wait.partition, offset: wait.offset };
  }

  end(): void {
    this.#timer?.cancel();
  }

  /** The growth that added the reader's partition, unless the reader has passed it. */
  #growthBefore(reader: PartitionReader): Growth | undefined {
    const { topicId, partition, generation } = reader;
    if (partition === 0 || this.#passed.get(reader) === generation) return undefined;
    this.#topic = this.#parts.host.directory.known(this.#parts.topic) ?? this.#topic;
    // A group can assign a partition that is newer than the client's metadata.
    if (this.#topic?.id !== topicId || partition >= this.#topic.partitions.length) return { from: partition };
    const growth = this.#topic.growths?.filter(({ from }) => from <= partition).at(-1);
    if (growth === undefined) this.#passed.set(reader, generation);
    return growth;
  }

  /** Returns what the reader waits for, or lets it pass. */
  #waitOf(reader: PartitionReader, growth: Growth): GrowthWait | undefined {
    assert(this.#passed.get(reader) !== reader.generation, 'a reader waits once for each start');
    const known = this.#laggards.get(growth.from);
    const isStillBehind = known !== undefined && this.#isBehind(reader, growth, known);
    const partition = isStillBehind ? known : this.#findLaggard(reader, growth);
    if (partition === undefined) {
      this.#passed.set(reader, reader.generation);
      return undefined;
    }
    assert(partition < reader.partition, 'a reader waits only for lower partitions');
    this.#laggards.set(growth.from, partition);
    return { partition, offset: growth.tails?.[partition] };
  }

  /**
   * Prefers the subscription's own partitions, because other members report their progress only while a wait names one
   * of their partitions.
   */
  #findLaggard(reader: PartitionReader, growth: Growth): number | undefined {
    let remote: number | undefined;
    for (let partition = 0; partition < growth.from; partition++) {
      if (!this.#isBehind(reader, growth, partition)) continue;
      if (this.#parts.progressOf(partition).isRemote !== true) return partition;
      remote ??= partition;
    }
    return remote;
  }

  #isBehind(reader: PartitionReader, { tails }: Growth, partition: number): boolean {
    const { handled = 0, isRemote } = this.#parts.progressOf(partition);
    if (isRemote === true && !reader.isAtEarliest) return false;
    return handled < (tails?.[partition] ?? Number.POSITIVE_INFINITY);
  }

  /** Runs while a reader waits. */
  #check(): void {
    const { host, topic, group, activeReaders, onWaitsChanged } = this.#parts;
    const before = this.#waits;
    const waits = new Map<number, GrowthWait & { readonly sinceMs: number }>();
    let hasChanged = false;
    this.#laggards.clear();
    for (const reader of activeReaders()) {
      const { partition } = reader;
      const growth = hasRecords(reader) ? this.#growthBefore(reader) : undefined;
      const waitsFor = growth && this.#waitOf(reader, growth);
      if (waitsFor === undefined) continue;
      const earlier = before.get(partition);
      const sinceMs = earlier?.sinceMs ?? this.#nowMs;
      waits.set(partition, { ...waitsFor, sinceMs });
      if (this.#nowMs - sinceMs >= PATIENCE_MS) this.#logWait(partition, waitsFor);
      if (earlier?.partition === waitsFor.partition && earlier.offset === waitsFor.offset) continue;
      hasChanged = true;
      host.hub.emit({ kind: 'held-back', topic, partition, group, waitsFor });
    }
    this.#waits = waits;
    this.#timer = waits.size === 0 ? undefined : host.platform.timers.after(CHECK_MS, () => this.#check());
    const lacksTails = [...waits.values()].some(({ offset }) => offset === undefined);
    if (lacksTails || (waits.size > 0 && this.#nowMs - this.#refreshedMs >= TAILS_REFRESH_MS)) void this.#refresh();
    if (hasChanged || waits.size !== before.size || waits.size === 0) onWaitsChanged();
  }

  async #refresh(): Promise<void> {
    const { host, topic, onFailure } = this.#parts;
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    const sentMs = this.#nowMs;
    try {
      this.#topic = await host.directory.refresh(topic);
    } catch (caught) {
      const error = asLogError(caught);
      if (!error.retriable) onFailure(error);
      else host.hub.emit({ kind: 'waiting', topic, partition: undefined, waitedMs: this.#nowMs - sentMs, error });
    }
    this.#refreshedMs = this.#nowMs;
    this.#isRefreshing = false;
  }

  #logWait(partition: number, waitsFor: GrowthWait): void {
    if (this.#hasLoggedWait) return;
    this.#hasLoggedWait = true;
    const what = `Partition ${partition} of topic "${this.#parts.topic}" ${describeGrowthWait(waitsFor)}`;
    const remedy = 'It has waited for a minute. To read it without that order, subscribe with keepKeyOrder: false.';
    this.#parts.host.platform.warn(`logdrive: ${what} ${remedy}`);
  }

  get #nowMs(): number {
    return this.#parts.host.platform.clock.monotonicMs();
  }
}

function hasRecords({ position, tail = 0, isFinished }: PartitionReader): boolean {
  return position !== undefined && tail > position && !isFinished;
}
