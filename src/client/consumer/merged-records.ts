/**
 * What all subscriptions have in common: they merge the records of their partitions into one iteration, each partition
 * in order. partition-reader.ts supplies checked batches; this file passes them on and tracks the position of the
 * application.
 *
 * Several loops over the same subscription share its records.
 */

import { sleep } from '../../base/sleep.ts';
import {
  type CursorPart,
  type CursorParts,
  checkCursorPartitions,
  FIELD_CHECKS,
  formatCursor,
  LogError,
  shown,
  type TopicInfo,
} from '../../protocol/index.ts';
import { jitteredBackoff, retryDelayMs } from '../connection/backoff.ts';
import { closedError } from '../connection/operation.ts';
import { checkOptions } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import { checkedCount } from '../connection/start-at.ts';
import type { Decoder } from '../records/codec.ts';
import type { RecordBatch } from '../records/decode.ts';
import type { LogRecord } from '../records/record.ts';
import { Changes } from '../waiting/changes.ts';
import type { TimeSlicer } from '../waiting/time-slicer.ts';
import { batchIterator } from './batch-iterator.ts';
import { Batcher, batchSizeOf } from './batcher.ts';
import { CatchUp } from './catch-up.ts';
import { type EarlierProgress, GrowthGate } from './growth-gate.ts';
import type { PartitionReader, ReaderHost } from './partition-reader.ts';
import type { Decoding } from './pending-records.ts';
import { RecordIterator } from './record-iterator.ts';
import type { RecordSource } from './record-source.ts';
import type { Seek } from './seeks.ts';
import {
  BATCH_OPTIONS,
  type BatchOptions,
  type Position,
  type ReadingOptions,
  SUBSCRIBE_DEFAULTS,
} from './subscription.ts';
import type { PassOver } from './undecodable.ts';

export abstract class MergedRecords<V, K> implements RecordSource {
  protected readonly topicName: string;
  protected readonly codec: Decoder<V, K>;
  readonly platform: ReaderHost['platform'];
  readonly slicer: TimeSlicer;
  passOver: PassOver | undefined;
  protected readers: PartitionReader[] = [];
  protected isClosed = false;
  /** The error that the iteration throws. */
  protected failure: LogError | undefined;
  protected readonly pausedPartitions: Set<number> = new Set();
  /** Undefined without `keepKeyOrder`. */
  protected gate: GrowthGate | undefined;
  readonly #host: ReaderHost;
  readonly #changes = new Changes();
  /** The index of the reader that is checked first for the next batch, so that partitions are served round robin. */
  #turn = 0;
  #isPaused = false;
  /** The number of running calls of checkUnread(). */
  #checks = 0;
  #readable: ReadableStream<LogRecord<V, K>> | undefined;

  constructor(host: ReaderHost, topicName: string, codec: Decoder<V, K>) {
    this.platform = host.platform;
    this.slicer = host.slicer;
    this.#host = host;
    this.topicName = topicName;
    this.codec = codec;
  }

  /** Whether all records were delivered, or the subscription was closed. */
  protected abstract isOver(): boolean;
  /** Called when an iteration ends, before the application notices. */
  protected abstract onIterationEnd(): Promise<void> | undefined;
  /** Whether the partitions and their start positions are known. */
  protected abstract hasStarted(): boolean;
  /** Whether the subscription reads the partition. If not, it warns or throws. */
  protected abstract mayPause(partition: number): boolean;
  /** How far a partition is handled, for the added partitions that wait for it. */
  protected abstract progressOf(partition: number): EarlierProgress;
  abstract close(): Promise<void>;
  abstract fail(error: LogError): void;

  /** @throws LogError INVALID */
  protected setUpGate(host: ReaderHost, options: ReadingOptions, group?: string): void {
    if (!FIELD_CHECKS.flag(options.keepKeyOrder ?? SUBSCRIBE_DEFAULTS.keepKeyOrder, 'keepKeyOrder')) return;
    this.gate = new GrowthGate({
      host,
      topic: this.topicName,
      group,
      activeReaders: () => this.readers.filter((reader) => this.#isActive(reader)),
      progressOf: (partition) => this.progressOf(partition),
      onWaitsChanged: () => this.onWaitsChanged(),
      onFailure: (error) => this.fail(error),
    });
  }

  protected onWaitsChanged(): void {
    this.onChange();
  }

  get position(): Position {
    return this.byPartition((reader) => reader.position);
  }

  get cursor(): string | undefined {
    // A cursor has no start time, so it would resume before that time.
    if (this.readers.length > 0 && this.readers.every((reader) => reader.isEarly)) return undefined;
    return formatCursor(this.cursorParts()) || undefined;
  }

  protected cursorParts(): CursorParts {
    return this.byPartition((reader) => reader.cursor);
  }

  /** @throws LogError STALE_TOKEN if the cursor has read a partition that the topic lacks. */
  protected checkPartitions(cursor: CursorParts, { id, name, partitions }: TopicInfo): Promise<void> {
    return checkCursorPartitions(cursor, name, partitions.length, (partition) =>
      this.#host.requests.send({ kind: 'tail', topic: { id }, partition, level: 'any' }, 'tail'),
    );
  }

  /**
   * Checks the seeks to a cursor in partitions without a reader, because a restore may have removed such a partition.
   * The subscription delivers nothing meanwhile.
   */
  protected async checkUnread(seeks: readonly Seek[]): Promise<void> {
    const parts = new Map<number, CursorPart>();
    for (const { start, partition } of seeks) {
      if (start.kind === 'offset' && start.seen) parts.set(partition!, { offset: start.offset, seen: start.seen });
    }
    if (parts.size === 0) return;
    const { directory, platform, settings } = this.#host;
    const backoff = jitteredBackoff(platform.random, settings.backoff);
    this.#checks++;
    while (!this.isClosed && this.failure === undefined) {
      try {
        await this.checkPartitions(parts, await directory.refresh(this.topicName));
        break;
      } catch (caught) {
        const error = asLogError(caught);
        if (!error.retriable || !settings.retries) {
          this.fail(error);
          break;
        }
        await sleep(platform.timers, retryDelayMs(backoff, error, settings));
      }
    }
    this.#checks--;
    this.onChange();
  }

  protected get isChecking(): boolean {
    return this.#checks > 0;
  }

  get tokens(): ReadonlyMap<number, string> {
    return this.byPartition((reader) => reader.token);
  }

  get tail(): Position {
    return this.byPartition((reader) => reader.tail);
  }

  get lag(): number {
    return this.readers.reduce(
      (sum, { tail, position }) =>
        sum + (tail === undefined || position === undefined ? 0 : Math.max(0, tail - position)),
      0,
    );
  }

  /** Called when a stream that reads the subscription has failed, and has dropped the records in its buffers. */
  onStreamError?(): void;

  get readable(): ReadableStream<LogRecord<V, K>> {
    if (this.#readable === undefined) {
      const records = this[Symbol.asyncIterator]();
      this.#readable = new ReadableStream<LogRecord<V, K>>(
        {
          pull: async (controller) => {
            const result = await records.next();
            if (result.done === true) controller.close();
            else controller.enqueue(result.value);
          },
          cancel: (reason) => {
            if (reason !== undefined) this.onStreamError?.();
            return this.close();
          },
        },
        // Nothing is read ahead, because records that were taken count as delivered.
        { highWaterMark: 0 },
      );
    }
    return this.#readable;
  }

  [Symbol.asyncIterator](): AsyncIterator<LogRecord<V, K>> {
    return new RecordIterator(this, this.topicName, this.codec);
  }

  batches(options: BatchOptions = {}): AsyncIterable<RecordBatch<V, K>> {
    checkOptions('batches()', options, BATCH_OPTIONS);
    const size = (options.maxRecords ?? options.waitMs) === undefined ? undefined : batchSizeOf(options);
    return { [Symbol.asyncIterator]: () => this.batchIterator(new Batcher(this, this.decoding, size)) };
  }

  protected batchIterator(batcher: Batcher<V, K>): AsyncIterator<RecordBatch<V, K>> {
    return batchIterator(this, batcher);
  }

  protected get decoding(): Decoding<V, K> {
    return { topic: this.topicName, codec: this.codec, passOver: this.passOver };
  }

  async started(): Promise<Position> {
    await this.until(() => this.hasStarted());
    return this.position;
  }

  async caughtUp(): Promise<Position> {
    const catchUp = new CatchUp({
      host: this.#host,
      topic: this.topicName,
      hasPartitionsOf: (topic, signal) => this.hasPartitionsOf(topic, signal),
      onChange: () => this.onChange(),
    });
    const isAtEnd = (): boolean =>
      this.readers.length > 0 && this.readers.every(({ isFinished }) => isFinished) && this.isOver();
    const isReached = (): boolean => isAtEnd() || (!this.isClosed && catchUp.isReachedBy(this.readers));
    await this.until(() => this.hasAllReaders() && isReached()).finally(() => catchUp.end());
    const { position } = this;
    // The last record needs a few microtasks to reach the application's loop.
    await new Promise<void>((resolve) => this.platform.timers.soon(resolve));
    return position;
  }

  /** Whether the subscription has got its share of these partitions, which the client's directory has learned. */
  protected hasPartitionsOf(_topic: TopicInfo, _signal: AbortSignal): Promise<boolean> {
    return Promise.resolve(true);
  }

  protected hasAllReaders(): boolean {
    return this.hasStarted();
  }

  // A method that is registered as a listener gets an event, or the name of a signal, instead of a partition.
  pause(partition?: number): void {
    refuseMistyped('pause', partition);
    if (typeof partition !== 'number') this.#isPaused = true;
    else if (this.mayPause(checkedCount(partition, 'A partition'))) this.pausedPartitions.add(partition);
  }

  resume(partition?: number): void {
    refuseMistyped('resume', partition);
    if (typeof partition === 'number') this.pausedPartitions.delete(partition);
    else {
      this.#isPaused = false;
      this.pausedPartitions.clear();
    }
    this.onChange();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  // Methods that the iterators call.

  mayDeliver(reader: PartitionReader): boolean {
    return this.#checks === 0 && this.#isActive(reader) && this.gate?.holds(reader) !== true;
  }

  #isActive({ partition }: PartitionReader): boolean {
    return !this.#isPaused && !this.isClosed && this.failure === undefined && !this.pausedPartitions.has(partition);
  }

  nextReader(isReady: (reader: PartitionReader) => boolean): PartitionReader | undefined {
    for (let tried = 0; tried < this.readers.length; tried++) {
      const reader = this.readers[(this.#turn + tried) % this.readers.length]!;
      if (!this.mayDeliver(reader) || !isReady(reader)) continue;
      this.#turn = (this.#turn + tried + 1) % this.readers.length;
      return reader;
    }
    return undefined;
  }

  async untilReady(isReady: (reader: PartitionReader) => boolean): Promise<boolean> {
    const isNext = (reader: PartitionReader): boolean => this.mayDeliver(reader) && isReady(reader);
    await this.until(() => this.isOver() || this.readers.some(isNext), true);
    if (!this.isOver()) return true;
    await this.onIterationEnd();
    return false;
  }

  onChange(): void {
    this.#changes.notify();
  }

  /** Resolves when `isReached` returns true, whatever else happens. */
  protected waitFor(isReached: () => boolean): Promise<void> {
    return this.#changes.until(isReached);
  }

  protected until(isReached: () => boolean, isIteration = false): Promise<void> {
    return this.waitFor(() => {
      if (this.failure !== undefined) throw this.failure;
      if (isReached()) return true;
      if (this.isClosed && !isIteration) throw closedError('subscription');
      return false;
    });
  }

  protected byPartition<T>(of: (reader: PartitionReader) => T | undefined): ReadonlyMap<number, T> {
    const map = new Map<number, T>();
    // JSON.stringify() writes a Map as `{}`, and a position saved as that would start from the beginning. toJSON
    // returns the entries as fields, on a Map, for replacers that handle Maps. It is not enumerable, so that tests for
    // equality ignore it.
    Object.defineProperty(map, 'toJSON', { value: () => Object.assign(new Map(map), Object.fromEntries(map)) });
    for (const reader of this.readers) {
      const value = of(reader);
      if (value !== undefined) map.set(reader.partition, value);
    }
    return map;
  }
}

/** @throws LogError INVALID for a value that is meant as a partition, but would stand for all partitions. */
function refuseMistyped(method: string, given: unknown): void {
  const isDigits = typeof given === 'bigint' || (typeof given === 'string' && /^\d+$/.test(given));
  if (!isDigits && !Array.isArray(given)) return;
  throw new LogError('INVALID', `${method}() takes one partition as a number, or none for all, not ${shown(given)}.`);
}
