/**
 * A consumer whose cursors commit with its rows, in the application's database.
 *
 * Invariant: in every state of the database, the rows reflect exactly the records below its cursors, or a cursor is
 * marked as open and no projection continues.
 *
 *   1. A partition is read from its stored cursor, which the node checks against its log.
 *   2. A transaction moves the cursor only from the value that this reader has last loaded or committed. Otherwise it
 *      changes nothing, and the reader returns to step 1. That covers a lost answer to COMMIT, a process that has lost
 *      the partition without noticing, and a database that went back.
 *   3. In an added partition, it also requires that the stored cursors have passed the growth. The group's own wait
 *      does not know of a database that went back.
 *   4. The move has two halves: the cursor is marked as open before the handler, and gets its new value after it. So
 *      a handler that commits early stores the mark with its rows, whatever is killed next. If the handler has rolled
 *      back, or has caught an error that aborted the transaction, the second half fails. Step 1 stops at a mark.
 *   5. A periodic check compares the cursors of idle partitions, and moves them past offsets without records.
 *
 * cursor-table.ts covers cursors that are gone. The positions of the group only follow. They show the lag, and answer
 * whenHandled(), in this client only after they were found not to be ahead of the database.
 */

import { asError } from '../../base/error-info.ts';
import { sleep } from '../../base/sleep.ts';
import { keepsLiveRecords } from '../../protocol/fold-start.ts';
import {
  formatCursor,
  type GroupPartitionInfo,
  kindOf,
  LogError,
  PROJECTION_NOTE,
  parseCursor,
  SESSION_MS_MAX,
  SESSION_MS_MIN,
  shown,
  type TopicInfo,
} from '../../protocol/index.ts';
import { addLocalProjection, HANDLED_TIMEOUT_MS_MAX, whenHandled } from '../admin/when-handled.ts';
import { finishedWork } from '../callbacks/returned-work.ts';
import { jitteredBackoff } from '../connection/backoff.ts';
import { closedError } from '../connection/operation.ts';
import { checkOptions, integer } from '../connection/options.ts';
import type { Cursor, StartAt } from '../connection/start-at.ts';
import { describeFailure, runSettings } from '../consumer/batch-runner.ts';
import { ForEachWatch } from '../consumer/for-each-watch.ts';
import { ConsumerSubscription } from '../consumer/group-subscription.ts';
import type { OwnedPartition } from '../consumer/owned-partition.ts';
import type { RunningBatch } from '../consumer/subscription.ts';
import type { SubscriptionHost } from '../consumer/topic-subscription.ts';
import type { Decoder } from '../records/codec.ts';
import { isDeletion } from '../records/decode.ts';
import { isPromise } from '../records/schema.ts';
import type { DrainOptions } from '../waiting/ending.ts';
import { CursorTable, type StoredCursors } from './cursor-table.ts';
import { fatalError, isFatal } from './fatal-error.ts';
import {
  PROJECTION_OPTIONS,
  type ProjectedRecord,
  type Projection,
  type ProjectionHandler,
  type ProjectionOptions,
} from './projection.ts';
import { awaited, Transactions, type Work } from './transactions.ts';

/** What a reader knows of its row since its last seek. A batch from before that seek has an earlier object. */
interface Place {
  /** The cursor that the reader has last loaded or committed. It stays undefined once a move was refused. */
  cursor: string | undefined;
  /** The number of transactions in flight. */
  moves: number;
}

/** The work of one transaction. */
interface Move<V, K> {
  readonly partition: number;
  readonly from: string;
  readonly to: Cursor;
  readonly records: readonly ProjectedRecord<V, K>[];
  /** The offsets that the earlier partitions must have passed. */
  readonly tails: readonly number[];
}

/** The interval of the periodic check. */
export const CHECK_MS = 5_000;
const TIMEOUT_MS_DEFAULT = 30_000;
const TIMEOUT_MS_MAX = 86_400_000;
const RETRY = { minDelayMs: 250, maxDelayMs: CHECK_MS, factor: 2 } as const;
const CONFIRM_POLL_MS = 250;
/** The prefix of a cursor while its handler runs. */
const OPEN = 'open:';
/** Halved batches double again when one takes less than this share of its time limit. */
const REGROWTH_SHARE = 1 / 3;
const REBUILD = 'Rebuild it with a new group and new tables';
const MUST_BE_SYNCHRONOUS =
  'With sqlite(), the handler and setup of a projection must be synchronous, because other code cannot write while ' +
  'they wait. Remove async and await, and look up other data before you append a record.';

export class ClientProjection<V, K, T> implements Projection {
  readonly done: Promise<void>;
  readonly #host: SubscriptionHost;
  readonly #topic: string;
  readonly #options: ProjectionOptions<T>;
  readonly #handler: ProjectionHandler<V, K, T>;
  readonly #transactions: Transactions<T>;
  readonly #table: CursorTable<T>;
  readonly #consumer: ConsumerSubscription<V, K>;
  readonly #places = new WeakMap<OwnedPartition, Place>();
  /** Aborts with the reason for which the projection has ended. */
  readonly #ended = new AbortController();
  #isConfirmed = false;
  #confirming: Promise<void> | undefined;

  /** @throws LogError INVALID */
  constructor(
    host: SubscriptionHost,
    topic: string,
    codec: Decoder<V, K>,
    options: ProjectionOptions<T>,
    handler: ProjectionHandler<V, K, T>,
  ) {
    checkArguments(options, handler);
    const { group, database, setup, from: _, timeoutMs, instance, sessionMs, onUndecodable, ...batches } = options;
    runSettings(batches);
    if (sessionMs !== undefined) integer('sessionMs', sessionMs, SESSION_MS_MIN, SESSION_MS_MAX);
    // The transaction of a frozen process must end with its session, because its locks stop the next owner.
    const defaultMs = Math.min(TIMEOUT_MS_DEFAULT, sessionMs ?? TIMEOUT_MS_DEFAULT);
    const limitMs = integer('timeoutMs', timeoutMs ?? defaultMs, 1, TIMEOUT_MS_MAX);
    this.#transactions = new Transactions(database, host.platform.timers, limitMs);
    this.#host = host;
    this.#topic = topic;
    this.#options = options;
    this.#handler = handler;
    const reading = {
      group,
      markers: true,
      onGained: (partitions: readonly number[]) => this.#begin(partitions),
      ...(instance !== undefined && { instance }),
      ...(sessionMs !== undefined && { sessionMs }),
      ...(onUndecodable !== undefined && { onUndecodable }),
    };
    this.#consumer = new ConsumerSubscription(host, topic, codec, reading, 'projection');
    this.#table = new CursorTable({
      transactions: this.#transactions,
      group,
      topic,
      setup: setup && ((transaction) => this.#setUp(transaction, setup)),
      hasPositions: async () => (await this.#positions()).length > 0,
    });
    const removeLocal = addLocalProjection(host.requests, {
      group,
      confirm: () => {
        if (this.#isConfirmed) return undefined;
        this.#confirming ??= this.#confirm();
        return this.#confirming;
      },
    });
    const checking = this.#checkPeriodically();
    this.done = this.#consumer
      .run((batch) => this.#handle(batch), batches)
      .then(
        () => this.#ended.abort(closedError('subscription')),
        (error: unknown) => {
          this.#ended.abort(explained(error, group, topic));
          throw this.#ended.signal.reason;
        },
      )
      .finally(removeLocal)
      // The application closes its database next.
      .finally(() => checking);
  }

  async caughtUp(): Promise<void> {
    const { requests, platform } = this.#host;
    const { signal } = this.#ended;
    const { group } = this.#options;
    const topic = this.#topic;
    try {
      // The group may have old positions. A node checks this process's own cursors first.
      await this.#consumer.caughtUp();
      await whenHandled(requests, platform, group, { topic }, { timeoutMs: HANDLED_TIMEOUT_MS_MAX, signal });
    } catch (error) {
      throw signal.aborted ? signal.reason : explained(error, group, topic);
    }
  }

  drain(options?: DrainOptions): Promise<void> {
    return this.#consumer.drain(options);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  /** The positions of the group in all its topics. A group without any cannot be ahead of the database. */
  async #positions(): Promise<readonly GroupPartitionInfo[]> {
    const { partitions } = await this.#host.requests.run('describeGroup', { group: this.#options.group });
    // An added partition gets the position 0 from the coordinator, even if the projection has not begun.
    const positions = partitions.filter(({ next = 0, note }) => next > 0 || note === PROJECTION_NOTE);
    this.#isConfirmed ||= positions.length === 0;
    return positions;
  }

  /** Waits until the group is not ahead of the database, which may be new. @throws the error of `done`. */
  async #confirm(): Promise<void> {
    const isCovered = async (): Promise<boolean> => {
      const positions = (await this.#positions()).filter(({ topic }) => topic === this.#topic);
      const stored = await this.#table.peek();
      return stored.size > 0 && positions.every(({ partition, next }) => next! <= offsetIn(stored, partition));
    };
    while (!this.#isConfirmed) {
      if (this.#consumer.ending.aborted) return await this.done;
      // The table may not exist yet. Loading the cursors reports the failures that last.
      if (await isCovered().catch(() => false)) this.#isConfirmed = true;
      else await sleep(this.#host.platform.timers, CONFIRM_POLL_MS, this.#consumer.ending);
    }
  }

  /** Holds new partitions back until their cursors are loaded, however long the database is down. */
  async #begin(partitions: readonly number[]): Promise<void> {
    const { random, timers } = this.#host.platform;
    const backoff = jitteredBackoff(random, RETRY);
    const gained = partitions.map((partition) => this.#consumer.ownedOf(partition)!);
    const waiting = (): OwnedPartition[] => gained.filter((owned) => isActive(owned) && !this.#places.has(owned));
    for (let attempt = 1; waiting().length > 0; attempt++) {
      try {
        await this.#align(waiting());
      } catch (error) {
        const failure = { attempt, ...describeFailure(error, this.#options.reportMessages === true) };
        for (const owned of waiting()) owned.failure = { offset: owned.saved ?? 0, ...failure };
        this.#report(error);
        await sleep(timers, backoff.next(RETRY.minDelayMs), this.#consumer.ending);
      }
    }
  }

  async #handle({ partition, records, cursor }: RunningBatch<V, K>): Promise<void> {
    const owned = this.#consumer.ownedOf(partition)!;
    const projected = records.filter(({ key, marker }) => marker === undefined || isDeletion(marker, key));
    try {
      if (await this.#commit(owned, cursor, projected as readonly ProjectedRecord<V, K>[])) return;
      // The seek keeps the batch from counting as handled. If the cursor cannot be loaded, the batch fails.
      await this.#align([owned]);
    } catch (error) {
      if (isFatal(error)) this.#consumer.fail(error);
      throw error;
    }
  }

  /** Step 2. @returns false if the stored cursor is not the expected one. */
  async #commit(owned: OwnedPartition, to: Cursor, records: readonly ProjectedRecord<V, K>[]): Promise<boolean> {
    const { partition } = owned;
    const place = this.#places.get(owned)!;
    const from = place.cursor;
    if (from === undefined) return false;
    place.moves += 1;
    try {
      const tails = await this.#tailsBefore(partition);
      const isMoved = await this.#runInTime(owned, records.length, (transaction) =>
        this.#move(transaction, { partition, from, to, records, tails }),
      );
      // The periodic check and a batch may overlap. Only a seek brings back a batch that was refused meanwhile.
      place.cursor = isMoved && place.cursor !== undefined ? to : undefined;
      return isMoved;
    } finally {
      place.moves -= 1;
    }
  }

  /** Halves the batches after a timeout. An append is never divided, so a larger one gets more time instead. */
  async #runInTime(owned: OwnedPartition, count: number, work: (transaction: T) => Work<boolean>): Promise<boolean> {
    if (count === 0) return await this.#transactions.run(work);
    const { clock } = this.#host.platform;
    const timeoutMs = Math.min(this.#transactions.timeoutMs * Math.ceil(count / owned.recordsMax || 1), TIMEOUT_MS_MAX);
    const sinceMs = clock.monotonicMs();
    try {
      const isMoved = await this.#transactions.run(work, { timeoutMs });
      if (clock.monotonicMs() - sinceMs < timeoutMs * REGROWTH_SHARE) owned.recordsMax *= 2;
      return isMoved;
    } catch (error) {
      if (LogError.is(error) && error.code === 'TIMEOUT') {
        owned.recordsMax = Math.ceil(Math.min(count, owned.recordsMax) / 2);
      }
      throw error;
    }
  }

  /** Steps 3 and 4. */
  *#move(transaction: T, { partition, from, to, records, tails }: Move<V, K>): Work<boolean> {
    const move = (was: string, next: string): Work<boolean> => this.#table.move(transaction, partition, was, next);
    if (records.length === 0) return yield* move(from, to);
    if (!(yield* move(from, OPEN + from))) return false;
    if (tails.length > 0) this.#expectPassed(partition, tails, yield* this.#table.read(transaction));
    const callbacks = new ForEachWatch(records);
    try {
      yield* this.#finished(this.#handler(records, transaction));
      if (callbacks.hasStarted) yield* this.#finished(callbacks.completion());
    } finally {
      callbacks.close();
    }
    try {
      yield* this.#transactions.restoreSettings(transaction);
      if (yield* move(OPEN + from, to)) return true;
    } catch (cause) {
      const remedy = 'If the handler catches the error of a statement, put that statement into a savepoint.';
      throw new Error(`The transaction failed after its handler had returned. ${remedy}`, { cause });
    }
    // The handler has rolled back, and its later statements were outside the transaction.
    yield* move(from, OPEN + from);
    return false;
  }

  *#setUp(transaction: T, setup: (transaction: T) => unknown): Work<void> {
    yield* this.#finished(setup(transaction));
    yield* this.#transactions.restoreSettings(transaction);
  }

  /** Work that has begun stays in its transaction, even if it ends the projection by being asynchronous. */
  #finished(returned: unknown): Work<unknown> {
    const work = finishedWork(returned);
    const isRefused = this.#options.database.isSynchronous === true && isPromise(work);
    if (isRefused) this.#consumer.fail(fatalError(MUST_BE_SYNCHRONOUS));
    return awaited(work);
  }

  /** The offsets that the earlier partitions had when this partition was added. */
  async #tailsBefore(partition: number): Promise<readonly number[]> {
    if (partition === 0) return [];
    const { growths = [] } = await this.#host.directory.lookup(this.#topic);
    return growths.findLast(({ from }) => from <= partition)?.tails ?? [];
  }

  /** @throws LogError NOT_YET */
  #expectPassed(partition: number, tails: readonly number[], stored: StoredCursors): void {
    const behind = tails.findIndex((tail, earlier) => offsetIn(stored, earlier) < tail);
    if (behind < 0) return;
    // An accepted loss lowers the tails.
    this.#host.directory.forget(this.#topic);
    const what = `Partition ${partition} waits until the database has partition ${behind} up to offset ${tails[behind]}.`;
    throw new LogError('NOT_YET', what);
  }

  /** Step 1, for those of the partitions whose readers do not know their stored cursors. */
  async #align(partitions: readonly OwnedPartition[]): Promise<void> {
    const expected = partitions.map((owned) => this.#places.get(owned)?.cursor);
    const stored = await this.#table.load(partitions.map(({ partition }) => partition));
    const open = [...stored.keys()].find((partition) => stored.get(partition)!.startsWith(OPEN));
    if (open !== undefined) {
      throw fatalError(
        `Projection "${this.#options.group}" has stopped, because a COMMIT or ROLLBACK in its handler has separated ` +
          `the rows of partition ${open} from their cursor. Remove that statement. ${REBUILD}.`,
      );
    }
    const isAstray = (owned: OwnedPartition, at: number): boolean => {
      const { cursor, moves = 0 } = this.#places.get(owned) ?? {};
      // A reader that has committed meanwhile has had a later look at its row.
      return cursor === undefined || (moves === 0 && cursor === expected[at] && cursor !== stored.get(owned.partition));
    };
    if (!partitions.some(isAstray)) return;
    const starts = await this.#startsOf(stored);
    for (const owned of partitions.filter(isAstray)) {
      try {
        const start = starts(owned.partition);
        if (canSeek(owned)) this.#consumer.seek(start, owned.partition);
        this.#places.set(owned, { cursor: stored.get(owned.partition), moves: 0 });
      } catch (error) {
        this.#consumer.fail(error as LogError);
        throw error;
      }
    }
  }

  /** Returns a function that finds the start of a partition, and throws if the projection cannot continue. */
  async #startsOf(stored: StoredCursors): Promise<(partition: number) => StartAt | Cursor> {
    const describe = (): Promise<TopicInfo> =>
      this.#host.requests.run('describeTopic', { topic: this.#topic, linearizable: true });
    const topic = await describe();
    const isTrimmed = topic.partitions.some(({ earliest }) => earliest > 0);
    // Only a catalog that is newer than the trim tells whether the trim has removed live records.
    const isWhole = isTrimmed && keepsLiveRecords(topic) && keepsLiveRecords(await describe());
    return (partition) => {
      const missing = [...stored.keys()].find((each) => each >= topic.partitions.length && offsetIn(stored, each) > 0);
      if (missing !== undefined) {
        const details = { topic: topic.name, partition: missing };
        throw new LogError('STALE_TOKEN', `Topic "${topic.name}" has no partition ${missing}.`, { details });
      }
      const cursor = stored.get(partition)!;
      if (cursor !== '') return cursor;
      if (this.#options.from === 'earliest') return 'earliest';
      return { offset: isWhole ? topic.partitions[partition]!.earliest : 0 };
    };
  }

  /** Step 5. */
  async #checkPeriodically(): Promise<void> {
    const { ending } = this.#consumer;
    for (;;) {
      await sleep(this.#host.platform.timers, CHECK_MS, ending);
      if (ending.aborted) return;
      await this.#check().catch((error: unknown) => this.#report(error));
    }
  }

  async #check(): Promise<void> {
    const begun = this.#consumer.partitions
      .map((partition) => this.#consumer.ownedOf(partition)!)
      .filter((owned) => isActive(owned) && this.#places.has(owned));
    if (begun.length > 0) await this.#align(begun);
    for (const owned of begun) {
      const { cursor, moves } = this.#places.get(owned)!;
      const reached = owned.reader.cursor?.offset;
      if (!isActive(owned) || cursor === undefined || moves > 0 || reached === undefined) continue;
      if (reached <= (cursor === '' ? -1 : offsetOf(cursor, owned.partition))) continue;
      await this.#commit(owned, formatCursor([[owned.partition, owned.reader.cursor!]]), []);
    }
  }

  #report(thrown: unknown): void {
    if (isFatal(thrown)) this.#consumer.fail(thrown);
    if (this.#consumer.ending.aborted) return;
    const { group } = this.#options;
    this.#host.failures.report({ kind: 'projection-failed', group, topic: this.#topic, error: asError(thrown) });
  }
}

/** @throws LogError INVALID */
function checkArguments<T>(options: ProjectionOptions<T>, handler: unknown): void {
  checkOptions('project()', options, PROJECTION_OPTIONS);
  const { database, setup, from } = options;
  const refuse = (what: string, given: unknown): never => {
    throw new LogError('INVALID', `project() needs ${what}, not ${shown(given)}.`);
  };
  if (typeof database?.transaction !== 'function' || typeof database.query !== 'function') {
    refuse('a database such as postgres(pool) or sqlite(db)', database);
  }
  if (typeof handler !== 'function') refuse('a function as its handler', handler);
  if (setup !== undefined && typeof setup !== 'function') refuse('a function as its setup', setup);
  if ((from ?? 'earliest') !== 'earliest') refuse("'earliest' as its from", from);
  const isAsync = [handler, setup].some((callback) => kindOf(Object(callback)) === 'AsyncFunction');
  if (isAsync && database.isSynchronous === true) throw new LogError('INVALID', MUST_BE_SYNCHRONOUS);
}

function isActive({ signal, isClosing }: OwnedPartition): boolean {
  return !signal.aborted && !isClosing;
}

/** During a drain or handover, a seek only takes back the running batch. */
function canSeek(owned: OwnedPartition): boolean {
  return isActive(owned) || (!owned.signal.aborted && owned.hasRecordInFlight);
}

function offsetOf(cursor: string, partition: number): number {
  return parseCursor(cursor).get(partition)!.offset;
}

function offsetIn(stored: StoredCursors, partition: number): number {
  const cursor = stored.get(partition) ?? '';
  return cursor === '' ? 0 : offsetOf(cursor, partition);
}

/** Replaces the advice of a reader's error, because a projection cannot resume at another offset. */
function explained(error: unknown, group: string, topic: string): unknown {
  if (!LogError.is(error)) return error;
  const stopped = (why: string): LogError => {
    const details = { ...error.details, group };
    return new LogError(error.code, `Projection "${group}" has stopped, because ${why}`, { details, cause: error });
  };
  switch (error.code) {
    case 'TRIMMED':
      return stopped(
        `topic "${topic}" has lost records that the projection has not handled. Restore them from a backup. ` +
          `To go on without them, use a new group, new tables and from: 'earliest'.`,
      );
    case 'STALE_TOKEN':
    case 'OUT_OF_RANGE':
      return stopped(`its rows reflect records that topic "${topic}" does not have, as after a restore. ${REBUILD}.`);
    default:
      return error;
  }
}
