/**
 * A subscription whose partitions the cluster assigns: a consumer in a group. group-member.ts learns the assignment,
 * and position-saver.ts saves the positions. This file reads records and tracks which of them are handled.
 *
 * A partition that moves to another consumer is drained: no new records are delivered, the record in flight is handled,
 * the position is saved, and then the partition is released.
 */

import {
  type AssignedPartition,
  type GrantedPartition,
  type GroupPosition,
  LogError,
  nameProblem,
  REVOKE_MS_MAX,
  SESSION_MS_MAX,
  SESSION_MS_MIN,
  type StartAt as WireStartAt,
} from '../../protocol/index.ts';
import { LoopSite } from '../awaiters.ts';
import { onAbort } from '../connection/on-abort.ts';
import { closedError } from '../connection/operation.ts';
import { checkOptions, integer } from '../connection/options.ts';
import type { WantedLevel } from '../connection/read-level.ts';
import { asLogError } from '../connection/requests.ts';
import { type SavedPosition, type StartAt, savedPosition, wireStartAt } from '../connection/start-at.ts';
import { type DrainOptions, type Ending, isEnding } from '../ending.ts';
import type { Decoder } from '../records/codec.ts';
import type { RecordBatch } from '../records/decode.ts';
import type { LogRecord } from '../records/record.ts';
import type { Work } from '../shutdown-waits.ts';
import { warnIfSlow } from '../slow-callback.ts';
import { EarlySeeks } from './early-seeks.ts';
import { GroupMember } from './group-member.ts';
import { MergedRecords } from './merged-records.ts';
import { PartitionReader } from './partition-reader.ts';
import { PositionSaver, type Savable } from './position-saver.ts';
import { batchIterator, RecordIterator, type Taken } from './record-iterator.ts';
import {
  GROUP_SUBSCRIBE_DEFAULTS,
  GROUP_SUBSCRIBE_OPTIONS,
  type GroupSubscribeOptions,
  type GroupSubscription,
  SUBSCRIBE_DEFAULTS,
} from './subscription.ts';
import {
  BUFFERED_BYTES_MAX,
  BUFFERED_BYTES_MIN,
  type OpenSubscription,
  type SubscriptionHost,
} from './topic-subscription.ts';
import { passOverFor } from './undecodable.ts';

/** The record that one loop of the application has in flight. */
interface LoopState {
  /** The reader of the record's partition. Undefined if the loop has no record. */
  reader: PartitionReader | undefined;
  offset: number;
  /** False if the application has left the loop, so that this consumer never handles the record. */
  isBusy: boolean;
  readonly site: LoopSite;
}

const SAVE_MS_MAX = 3_600_000;

type Progress = Pick<Savable, 'handled' | 'term'>;

/** A partition that this consumer owns. */
class OwnedPartition implements Savable {
  readonly row: AssignedPartition;
  readonly reader: PartitionReader;
  readonly #work: AbortController = new AbortController();
  /** The progress at the time when the signal aborted. */
  #aborted: Progress | undefined;
  #isDiscarded = false;
  /** Whether another consumer may own the partition by now. */
  isLost = false;
  readonly #loopStates: ReadonlySet<LoopState>;
  saved: number | undefined;
  /** The offset at which reading began, or to which the last seek moved, once it is known. */
  start: number | undefined;
  isRewound = false;
  /** Whether the application has been told that it owns the partition. */
  isReady = false;
  /** Whether the partition is being revoked. */
  isLeaving = false;

  constructor(row: AssignedPartition, reader: PartitionReader, loopStates: ReadonlySet<LoopState>) {
    this.row = row;
    this.reader = reader;
    this.saved = row.position?.next;
    this.#loopStates = loopStates;
  }

  get partition(): number {
    return this.row.partition;
  }

  get grant(): number {
    return this.row.grant;
  }

  get hasRecordInFlight(): boolean {
    for (const { reader, isBusy } of this.#loopStates) if (isBusy && reader === this.reader) return true;
    return false;
  }

  get signal(): AbortSignal {
    return this.#work.signal;
  }

  /** Aborts the work in flight. Its records do not count as handled, whatever their loops do next. */
  abort(why: LogError): void {
    this.#aborted ??= this.#progress();
    this.#work.abort(why);
  }

  /** Counts no unsaved record as handled. */
  discardProgress(): void {
    this.#isDiscarded = true;
  }

  get handled(): number | undefined {
    return this.#progress().handled;
  }

  get term(): number | undefined {
    return this.#progress().term;
  }

  #progress(): Progress {
    if (this.#isDiscarded) {
      // A seek is still saved. So is the start of a new group, because 'latest' moves on.
      const start = this.reader.isEarly ? undefined : this.start;
      return { handled: this.isRewound ? start : (this.saved ?? start), term: undefined };
    }
    if (this.#aborted !== undefined) return this.#aborted;
    // A position that is saved before the start time would make the next consumer start too early.
    let handled = this.reader.isEarly ? undefined : this.reader.position;
    for (const { reader, offset } of this.#loopStates) {
      if (reader === this.reader && handled !== undefined && offset < handled) handled = offset;
    }
    return { handled, term: handled === undefined ? undefined : this.reader.termBefore(handled) };
  }
}

export class ConsumerSubscription<V, K>
  extends MergedRecords<V, K>
  implements GroupSubscription<V, K>, OpenSubscription
{
  readonly #host: SubscriptionHost;
  readonly #options: GroupSubscribeOptions;
  readonly #maxBufferedBytes: number;
  readonly #member: GroupMember;
  readonly #saver: PositionSaver;
  #offSignal: (() => void) | undefined;
  /** The owned partitions, by number. */
  readonly #owned = new Map<number, OwnedPartition>();
  /** The partitions that the consumer owned when its session expired. */
  #interrupted: readonly OwnedPartition[] = [];
  readonly #loopStates = new Set<LoopState>();
  #topicId: number | undefined;
  #hasAssignment = false;
  readonly #earlySeeks = new EarlySeeks();
  /** Whether the subscription is draining, and delivers no more records. */
  #isDraining = false;
  /** The time limits of the client's drain() and of the subscription's own. */
  readonly #endings: Ending[] = [];
  readonly #offEnding: (() => void)[] = [];
  /** The shutdown, once it has begun. The loops wait for it, so that positions are saved before they end. */
  #end: Promise<void> | undefined;

  constructor(host: SubscriptionHost, topicName: string, codec: Decoder<V, K>, options: GroupSubscribeOptions) {
    super(host.slicer, topicName, codec);
    checkOptions('subscribe()', options, GROUP_SUBSCRIBE_OPTIONS);
    const defaults = { ...SUBSCRIBE_DEFAULTS, ...GROUP_SUBSCRIBE_DEFAULTS };
    const { group, instance, from = defaults.from, signal, onTrimmed, expiresAfterMs } = options;
    const { sessionMs = defaults.sessionMs, revokeMs = defaults.revokeMs, saveMs = defaults.saveMs } = options;
    const { maxBufferedBytes = defaults.maxBufferedBytes } = options;
    checkName('group', group);
    if (instance !== undefined) checkName('consumer', instance);
    wireStartAt(from);
    if (onTrimmed !== undefined && onTrimmed !== 'error' && onTrimmed !== 'earliest') {
      throw new LogError('INVALID', "onTrimmed is 'error' or 'earliest'.");
    }
    integer('sessionMs', sessionMs, SESSION_MS_MIN, SESSION_MS_MAX);
    integer('revokeMs', revokeMs, 1, REVOKE_MS_MAX);
    if (saveMs !== false) integer('saveMs', saveMs, 1, SAVE_MS_MAX);
    if (expiresAfterMs !== undefined) integer('expiresAfterMs', expiresAfterMs, 1, Number.MAX_SAFE_INTEGER);
    this.passOver = passOverFor(host, topicName, options);
    this.#host = host;
    this.#options = options;
    this.#maxBufferedBytes = integer('maxBufferedBytes', maxBufferedBytes, BUFFERED_BYTES_MIN, BUFFERED_BYTES_MAX);
    host.onSubscriptionOpened(this);
    const member = { group, topic: topicName, instance, sessionMs, revokeMs, expiresAfterMs };
    this.#member = new GroupMember(host, member, {
      onAssignment: (rows, awaited) => this.#assigned(rows, awaited),
      onSessionLost: () => {
        this.#hasAssignment = false;
        if (this.#earlySeeks.stopWaiting()) this.#warnOfSeek();
        this.#interrupted = [...this.#owned.values()];
        this.#lose(this.#interrupted);
      },
      onFailure: (error) => {
        this.#lose([...this.#owned.values()]);
        this.fail(error);
      },
    });
    this.#saver = new PositionSaver({
      host,
      member: this.#member,
      group,
      topic: topicName,
      saveMs,
      partitions: () => [...this.#owned.values()],
      onFenced: (partition) => {
        this.#lose([...this.#owned.values()].filter((owned) => owned.partition === partition));
        this.#member.refresh();
      },
      onFailure: (error) => this.fail(error),
    });
    if (signal?.aborted === true) void this.#finish();
    else if (signal) this.#offSignal = onAbort(signal, () => void this.#finish());
  }

  get consumer(): string {
    return this.#member.id;
  }

  get partitions(): readonly number[] {
    return [...this.#owned.keys()].sort((a, b) => a - b);
  }

  signalOf(partition: number): AbortSignal {
    return this.#owned.get(partition)?.signal ?? AbortSignal.abort();
  }

  async save(position?: SavedPosition): Promise<void> {
    if (position === undefined) {
      await this.#saver.save();
      return;
    }
    const chosen = savedPosition(position);
    if (chosen === undefined) throw new LogError('INVALID', 'A position has an offset for each partition.');
    const foreign = [...chosen.keys()].find((partition) => !this.#owned.has(partition));
    if (foreign !== undefined) {
      const what = `Partition ${foreign} of topic "${this.topicName}" does not belong to this consumer.`;
      throw new LogError('CONSUMER_FENCED', what, { details: { topic: this.topicName, partition: foreign } });
    }
    await this.#saver.save(chosen);
  }

  seek(at: StartAt, partition?: number): void {
    const start = wireStartAt(at);
    if (this.#isDraining) throw closedError('subscription');
    if (!this.#earlySeeks.add(start, partition)) this.#seek(start, partition);
  }

  #seek(start: WireStartAt, partition: number | undefined): void {
    const all = [...this.#owned.values()];
    const chosen = all.filter((owned) => !owned.isLeaving && owned.partition === (partition ?? owned.partition));
    for (const owned of chosen) {
      owned.isRewound = true;
      owned.start = undefined;
      owned.reader.seek(start);
    }
    if (chosen.length === 0) this.#warnOfSeek();
    this.onChange();
  }

  #warnOfSeek(): void {
    const why = `this consumer of "${this.#options.group}" does not own the partition, or took it over from another one`;
    this.#host.platform.warn(`logdrive: seek() did nothing: ${why}. Call it in onGained.`);
  }

  // Partitions.

  #assigned(rows: readonly AssignedPartition[], awaited: readonly number[] | undefined): void {
    if (this.#isDraining) return;
    if (rows.some(({ topicId }) => topicId !== (this.#topicId ?? topicId))) {
      const what = `The topic "${this.topicName}" was deleted; another one of that name exists now.`;
      this.fail(new LogError('TOPIC_NOT_FOUND', what, { details: { topic: this.topicName } }));
      return;
    }
    const grants = new Map(rows.map(({ partition, grant }) => [partition, grant]));
    this.#lose([...this.#owned.values()].filter(({ partition, grant }) => grants.get(partition) !== grant));
    const gained: AssignedPartition[] = [];
    const leaving: OwnedPartition[] = [];
    const unwanted: AssignedPartition[] = [];
    for (const row of rows) {
      const owned = this.#owned.get(row.partition);
      if (owned === undefined) (row.isLeaving ? unwanted : gained).push(row);
      else if (row.isLeaving && !owned.isLeaving) leaving.push(owned);
    }
    if (gained.length > 0) void this.#gain(gained);
    this.#interrupted = [];
    if (leaving.length > 0) void this.#giveUp(leaving);
    if (unwanted.length > 0) this.#member.release(unwanted.map(grantOf));
    this.#hasAssignment ||= awaited !== undefined;
    if (awaited !== undefined && this.#earlySeeks.keepFor(awaited)) this.#warnOfSeek();
    this.onChange();
  }

  async #gain(rows: readonly AssignedPartition[]): Promise<void> {
    const gained = rows.map((row) => this.#newOwned(row));
    for (const owned of gained) {
      this.#topicId = owned.row.topicId;
      this.#owned.set(owned.partition, owned);
      const start = this.#earlySeeks.take(owned.row, this.#defaultStart);
      if (start !== undefined) this.#seek(start, owned.partition);
    }
    try {
      const result = this.#options.onGained?.(gained.map(({ partition }) => partition));
      await warnIfSlow(
        this.#host.platform,
        `onGained of group "${this.#options.group}", which holds up its partitions`,
        result,
      );
    } catch (error) {
      this.fail(callbackError('onGained', error));
    }
    for (const owned of gained) owned.isReady = true;
    this.#ownedChanged();
    if (this.#isDraining) return;
    // The others have moved on meanwhile.
    for (const { reader } of gained) if (this.readers.includes(reader)) reader.open();
  }

  /** The start of a partition without a saved position. */
  get #defaultStart(): WireStartAt {
    return wireStartAt(this.#options.from ?? GROUP_SUBSCRIBE_DEFAULTS.from);
  }

  #newOwned(row: AssignedPartition): OwnedPartition {
    const before = this.#interrupted.find(({ partition, grant }) => partition === row.partition && grant === row.grant);
    // A partition that is still owned after the session expired resumes where it was, so no handled record is repeated.
    const position = before?.handled === undefined ? row.position : { next: before.handled, term: before.term };
    const saved = position === undefined ? this.#defaultStart : ({ kind: 'offset', offset: position.next } as const);
    // The application may have chosen a start that no node has resolved yet.
    const start = before !== undefined && before.handled === undefined ? before.reader.resumeAt : saved;
    const owned = new OwnedPartition(row, this.#newReader({ ...row, position }, start), this.#loopStates);
    owned.isRewound = before?.isRewound === true;
    return owned;
  }

  #newReader({ topic, topicId, partition, grant, position }: AssignedPartition, start: WireStartAt): PartitionReader {
    const { onTrimmed = SUBSCRIBE_DEFAULTS.onTrimmed } = this.#options;
    const windowBytes = (): number =>
      Math.max(BUFFERED_BYTES_MIN, Math.floor(this.#maxBufferedBytes / Math.max(1, this.readers.length)));
    return new PartitionReader(
      this.#host,
      { topic, topicId, partition },
      start,
      { windowBytes, onTrimmed, end: undefined, wanted: levelOf(topicId, partition, position) },
      {
        onChange: () => {
          const owned = this.#owned.get(partition);
          if (owned !== undefined) owned.start ??= owned.reader.position;
          this.onChange();
        },
        onFailure: (error) => {
          if (this.#owned.get(partition)?.grant === grant) this.fail(error);
        },
      },
    );
  }

  /** Drops partitions that other consumers may already own. */
  #lose(lost: readonly OwnedPartition[]): void {
    if (lost.length === 0) return;
    for (const owned of lost) {
      const { partition } = owned;
      this.#owned.delete(partition);
      owned.isLost = true;
      owned.reader.stop();
      owned.abort(new LogError('CONSUMER_FENCED', `Another consumer may have partition ${partition} now.`));
    }
    this.#ownedChanged();
    // For partitions that are leaving, #close() calls onLost.
    const sudden = lost.filter(({ isLeaving }) => !isLeaving);
    this.#callOnLost(sudden).catch((error: LogError) => this.fail(error));
  }

  /** Releases partitions to other consumers gracefully. */
  async #giveUp(leaving: readonly OwnedPartition[]): Promise<void> {
    for (const owned of leaving) owned.isLeaving = true;
    this.#ownedChanged();
    try {
      await this.#close(leaving);
    } catch (error) {
      // Without a saved position the next consumer repeats some records, which is better than keeping the partition.
      this.#saver.report(asLogError(error));
    }
    const kept = leaving.filter((owned) => this.#owned.get(owned.partition) === owned);
    for (const { partition } of kept) this.#owned.delete(partition);
    if (kept.length > 0) this.#member.release(kept.map(({ row }) => grantOf(row)));
  }

  /** Ends the work on partitions: the records in flight are handled, then the positions are saved. */
  async #close(owned: readonly OwnedPartition[]): Promise<void> {
    for (const { reader } of owned) reader.stop();
    this.onChange();
    const isHandled = (one: OwnedPartition): boolean =>
      (one.isReady && !one.hasRecordInFlight) || one.isLost || this.#endings.some(({ over }) => over.aborted);
    await this.waitFor(() => this.isClosed || owned.every(isHandled));
    await this.#callOnLost(owned);
    await this.flush();
  }

  async #callOnLost(lost: readonly OwnedPartition[]): Promise<void> {
    if (lost.length === 0) return;
    try {
      const result = this.#options.onLost?.(lost.map(({ partition }) => partition));
      await warnIfSlow(this.#host.platform, `onLost of group "${this.#options.group}"`, result);
    } catch (error) {
      throw callbackError('onLost', error);
    }
  }

  #ownedChanged(): void {
    const read = [...this.#owned.values()].filter(({ isReady, isLeaving }) => isReady && !isLeaving);
    this.readers = read.map(({ reader }) => reader);
    this.onChange();
  }

  protected hasStarted(): boolean {
    const isStarted = ({ isReady, isLeaving, reader }: OwnedPartition): boolean =>
      isLeaving || (isReady && reader.position !== undefined);
    return this.#hasAssignment && [...this.#owned.values()].every(isStarted);
  }

  // Shutdown.

  drain(argument?: Ending | DrainOptions): Promise<void> {
    if (isEnding(argument)) {
      this.#limit(argument);
      return this.#finish();
    }
    return this.#host.shutdowns.drain('subscription', argument, {
      ended: this.#finish(),
      work: () => this.workInFlight(),
      waitsFor: () => this.waitsFor(),
      flush: () => this.flush(),
      limit: (ending) => this.#limit(ending),
    });
  }

  waitsFor(): string {
    const what = this.workInFlight().length > 0 ? 'the current record' : 'the callbacks and the last requests';
    return `${what} of group "${this.#options.group}"`;
  }

  #limit(ending: Ending): void {
    this.#endings.push(ending);
    const stop = (): void => this.#abort(asLogError(ending.stop.reason));
    if (ending.stop.aborted) stop();
    this.#offEnding.push(
      onAbort(ending.stop, stop),
      onAbort(ending.over, () => this.onChange()),
    );
  }

  workInFlight(): readonly Work[] {
    const readers = new Set<unknown>([...this.#owned.values()].map(({ reader }) => reader));
    return [...this.#loopStates].filter(({ reader, isBusy }) => isBusy && readers.has(reader)).map(({ site }) => site);
  }

  async flush(): Promise<void> {
    if (this.#options.saveMs !== false) await this.#saver.save();
  }

  /** Aborts the work in flight, because other consumers will get the partitions. */
  #abort(why: LogError): void {
    for (const owned of this.#owned.values()) owned.abort(why);
  }

  close(): Promise<void> {
    this.isClosed = true;
    return this.#finish();
  }

  endWithClient(): void {
    this.isClosed = true;
    this.#isDraining = true;
    this.#member.end();
    this.#abort(closedError('client'));
    this.#end ??= Promise.resolve();
    this.#release();
  }

  /** Makes the iteration throw `error`. */
  fail(error: LogError): void {
    if (this.#isDraining) return;
    this.failure = error;
    for (const { site } of this.#loopStates) site.end();
    void this.#finish();
  }

  #finish(): Promise<void> {
    this.#isDraining = true;
    if (this.#end === undefined) {
      this.#end = this.#leave().finally(() => this.#release());
      // The loops and the callers of drain() and close() receive a failure, but there may be no such caller.
      this.#end.catch(() => undefined);
    }
    this.onChange();
    return this.#end;
  }

  async #leave(): Promise<void> {
    try {
      await this.#close([...this.#owned.values()].filter(({ isLeaving }) => !isLeaving));
    } catch (error) {
      // No node answered within the request timeout. Waiting again would only delay the exit of the process.
      if (asLogError(error).retriable) this.#member.end();
      throw error;
    } finally {
      this.#abort(closedError('subscription'));
      await this.#member.leave();
    }
  }

  #release(): void {
    this.isClosed = true;
    this.#saver.stop();
    for (const { site } of this.#loopStates) site.end();
    this.#offSignal?.();
    for (const off of this.#offEnding) off();
    for (const { reader } of this.#owned.values()) reader.stop();
    this.#host.onSubscriptionClosed(this);
    this.onChange();
  }

  protected isOver(): boolean {
    return this.#isDraining;
  }

  protected onIterationEnd(): Promise<void> | undefined {
    return this.#end;
  }

  // The methods below serve the iterators.

  override [Symbol.asyncIterator](): AsyncIterator<LogRecord<V, K>> {
    const loopState = this.#newLoopState();
    loopState.site.onIterator(1);
    return new ConsumerIterator(this, this.topicName, this.codec, loopState);
  }

  protected override batchIterator(): AsyncIterator<RecordBatch<V, K>> {
    const loopState = this.#newLoopState();
    loopState.site.onIterator(2);
    const batches = batchIterator<V, K>(
      this,
      (taken) => this.decodeBatch(taken),
      ({ reader }, { offset, records }) => {
        if (records.length === 0) return;
        loopState.reader = reader;
        loopState.offset = offset;
        loopState.isBusy = true;
      },
    );
    return {
      next: () => {
        loopState.site.onNext(1);
        this.handled(loopState);
        return batches.next();
      },
      return: async () => {
        await this.leaveLoop(loopState);
        return { value: undefined, done: true };
      },
      throw: (error) => this.failLoop(loopState, error),
    };
  }

  #newLoopState(): LoopState {
    const loopState = { reader: undefined, offset: 0, isBusy: false, site: new LoopSite() };
    this.#loopStates.add(loopState);
    return loopState;
  }

  /** Marks a loop's record as handled, because the loop asks for the next one. */
  handled(loopState: LoopState): void {
    if (loopState.reader === undefined) return;
    loopState.reader = undefined;
    // #close() may be waiting for this record.
    if (this.readers.length < this.#owned.size || this.#isDraining) this.onChange();
  }

  /** Ends the subscription. Other loops finish their records first, so that no other consumer repeats them. */
  leaveLoop(loopState: LoopState): Promise<void> {
    loopState.isBusy = false;
    return this.#finish();
  }

  /** Serves throw() of an iterator, which `Readable.from()` calls when its stream fails. */
  async failLoop(loopState: LoopState, error: unknown): Promise<never> {
    if (!isLoopExit(error)) this.onStreamError();
    await this.leaveLoop(loopState);
    throw error;
  }

  override onStreamError(): void {
    for (const owned of this.#owned.values()) owned.discardProgress();
  }
}

/** An iterator that tracks which record its loop has in flight. */
class ConsumerIterator<V, K> extends RecordIterator<V, K> {
  readonly #source: ConsumerSubscription<V, K>;
  readonly #loopState: LoopState;

  constructor(source: ConsumerSubscription<V, K>, topic: string, codec: Decoder<V, K>, loopState: LoopState) {
    super(source, topic, codec);
    this.#source = source;
    this.#loopState = loopState;
  }

  override next(): Promise<IteratorResult<LogRecord<V, K>>> {
    this.#loopState.site.onNext(1);
    this.#source.handled(this.#loopState);
    return super.next();
  }

  override async return(): Promise<IteratorResult<LogRecord<V, K>>> {
    await this.#source.leaveLoop(this.#loopState);
    return { value: undefined, done: true };
  }

  throw(error: unknown): Promise<never> {
    return this.#source.failLoop(this.#loopState, error);
  }

  protected override delivered(taken: Taken, record: LogRecord<V, K>): void {
    super.delivered(taken, record);
    this.#loopState.reader = taken.reader;
    this.#loopState.offset = record.offset;
    this.#loopState.isBusy = true;
  }
}

/** The replica must have the records before a saved position: one that is behind would refuse to start there. */
function levelOf(topicId: number, partition: number, position: GroupPosition | undefined): WantedLevel {
  if (position === undefined) return { level: 'any', token: undefined };
  const { next, term } = position;
  if (term === undefined || next === 0) return { level: 'linearizable', token: undefined };
  return { level: 'atLeast', token: { topicId, partition, offset: next - 1, term } };
}

/** Node.js ends a stream with this error when a loop over it is left. The error of an aborted signal has a cause. */
function isLoopExit(error: unknown): boolean {
  const { code, cause } = Object(error);
  return code === 'ABORT_ERR' && cause === undefined;
}

function grantOf({ topic, partition, grant }: AssignedPartition): GrantedPartition {
  return { topic, partition, grant };
}

function callbackError(name: string, cause: unknown): LogError {
  return new LogError('INVALID', `${name} threw: ${String(cause)}`, { cause });
}

function checkName(kind: 'group' | 'consumer', name: string): void {
  const problem = nameProblem(kind, name);
  if (problem !== undefined) throw new LogError('INVALID', problem);
}
