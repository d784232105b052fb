/**
 * One call of caughtUp(): finds out where the topic ends, and tells when a subscription has come that far.
 *
 * Invariant: the partition count and every tail are read after the call began, from leaders that a majority has
 * confirmed. So they cover every record that was acknowledged before the call. Each is read only once, so that a busy
 * producer cannot stay ahead of the subscription forever.
 */
import { sleep } from '../../base/sleep.ts';
import { assert, type LogError, type TopicInfo } from '../../protocol/index.ts';
import { jitteredBackoff, retryDelayMs } from '../connection/backoff.ts';
import { asLogError } from '../connection/requests.ts';
import type { PartitionReader, ReaderHost } from './partition-reader.ts';

export interface CatchUpParts {
  readonly host: ReaderHost;
  readonly topic: string;
  /** Whether the subscription has got those partitions of the topic that it is to read. */
  hasPartitionsOf(topic: TopicInfo, signal: AbortSignal): Promise<boolean>;
  onChange(): void;
}

/** The interval at which a subscription is asked again whether it has got its added partitions. */
const PARTITIONS_POLL_MS = 250;

export class CatchUp {
  readonly #parts: CatchUpParts;
  readonly #ended = new AbortController();
  /** The tail of each partition. It is Infinity while the request is in flight. */
  readonly #tails = new Map<number, number>();
  #partitions: 'unknown' | 'requested' | 'complete' = 'unknown';
  #failure: LogError | undefined;

  constructor(parts: CatchUpParts) {
    this.#parts = parts;
  }

  /** Requests the partition count and tails that are still unknown. @throws LogError after a permanent failure. */
  isReachedBy(readers: readonly PartitionReader[]): boolean {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#partitions === 'unknown') {
      this.#partitions = 'requested';
      void this.#keepTrying(undefined, () => this.#findPartitions());
    }
    let isReached = this.#partitions === 'complete';
    for (const reader of readers) {
      const { partition, position = -1, isFinished } = reader;
      if (isFinished) continue;
      if (!this.#tails.has(partition)) {
        this.#tails.set(partition, Number.POSITIVE_INFINITY);
        void this.#keepTrying(partition, () => this.#findTail(reader));
      }
      isReached &&= position >= this.#tails.get(partition)!;
    }
    return isReached;
  }

  end(): void {
    this.#ended.abort();
  }

  async #findPartitions(): Promise<void> {
    const { host, topic: name, hasPartitionsOf } = this.#parts;
    const { signal } = this.#ended;
    const topic = await host.requests.run('describeTopic', { topic: name, linearizable: true }, { signal });
    host.directory.learn(topic);
    while (!signal.aborted && !(await hasPartitionsOf(topic, signal))) {
      await sleep(host.platform.timers, PARTITIONS_POLL_MS, signal);
    }
    assert(this.#partitions === 'requested', 'the partition count is read once');
    this.#partitions = 'complete';
  }

  async #findTail(reader: PartitionReader): Promise<void> {
    const { tail } = await reader.committedRange(this.#ended.signal);
    assert(this.#tails.get(reader.partition) === Number.POSITIVE_INFINITY, 'each tail is read once');
    this.#tails.set(reader.partition, tail);
  }

  /** Outlasts an outage, as the readers do. */
  async #keepTrying(partition: number | undefined, request: () => Promise<void>): Promise<void> {
    const { host, topic, onChange } = this.#parts;
    const { platform, settings, hub } = host;
    const { signal } = this.#ended;
    const backoff = jitteredBackoff(platform.random, settings.backoff);
    const sinceMs = platform.clock.monotonicMs();
    while (!signal.aborted) {
      const error = await request().then(() => undefined, asLogError);
      if (error === undefined || !error.retriable || !settings.retries) {
        this.#failure ??= error;
        onChange();
        return;
      }
      hub.emit({ kind: 'waiting', topic, partition, waitedMs: platform.clock.monotonicMs() - sinceMs, error });
      await sleep(platform.timers, retryDelayMs(backoff, error, settings), signal);
    }
  }
}
