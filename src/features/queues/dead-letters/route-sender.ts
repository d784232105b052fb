/**
 * Moves records of one queue from the log of its partition into the log of another one, each exactly once.
 *
 * The sender is an idempotent producer whose epoch and sequence are replicated state of the source:
 *
 *   1. `lot` is committed in the source: these records, from this sequence on.
 *   2. They are appended to the other log as one batch under that sequence.
 *   3. `relayed` is committed in the source: they are settled, and the next lot follows.
 *
 * Whatever fails, the lot is sent again as it was committed, by this leader or the next one:
 *
 *   - Before 1 nothing was sent. The records are still rejected, and another lot takes them.
 *   - Between 1 and 2 the producer table of the other log has `sequence` as the next one, and takes the batch.
 *   - Between 2 and 3 it has a higher one, and acknowledges the batch without appending it. The same holds for the
 *     late request of an earlier leader. The table is judged with the log, so a new leader there decides alike.
 *   - After 3 nothing is left to send. `relayed` names the sequence, so applying it twice changes nothing.
 *
 * A record that cannot be read any more keeps its place in the batch, since sequences count records.
 *
 * One lot is under way at a time, so no batch can overtake another one. The table forgets a producer seven days after
 * its last append. So a route that was idle for a day begins a new epoch, which is safe because all before it is
 * acknowledged; and a lot of more than six days is not sent any more, because the table may have forgotten it. A person
 * decides about such a lot.
 */
import type { Env } from '../../../base/env.ts';
import type { AppendRequest, AppendResult } from '../../../broker/api.ts';
import { clusterProducerId } from '../../../broker/cluster-producers.ts';
import { expectAppended } from '../../../broker/leader-requests.ts';
import type { Catalog } from '../../../machines/index.ts';
import type { TopicLog } from '../../../node/index.ts';
import { crc32c } from '../../../partition/index.ts';
import {
  assert,
  BATCH_OVERHEAD_BYTES,
  type DecodedRecord,
  type ErrorCode,
  type ErrorDetails,
  encodeRecordBatch,
  LogError,
  type NewRecord,
  recordBytes,
} from '../../../protocol/index.ts';
import {
  type DeadLetterRef,
  type DeliveryState,
  encodeQueueCommand,
  JOBS_LEVEL,
  offsetsOf,
  type Queue,
  type QueueCommand,
  type QueueOutcome,
  type Queues,
  REDRIVE,
  rangesOf,
} from '../machine/index.ts';
import { type Found, readRecords } from './letters.ts';

export interface SenderParts {
  readonly env: Env;
  /** Of the source. */
  readonly groupId: number;
  readonly machine: Queues;
  readonly log: TopicLog;
  readonly batchBytesMax: number;
  catalog(): Pick<Catalog, 'topic' | 'topicOfGroup' | 'isDeleted' | 'level'>;
  append(request: AppendRequest): Promise<Pick<AppendResult, 'baseOffset'>>;
  /** A record that the source has lost, as its earlier dead letter has it. */
  readCopy(copy: DeadLetterRef): Promise<DecodedRecord | undefined>;
  /** This node leads the source no more. */
  isEnded(): boolean;
}

/** As the other log gets a record. */
export type LetterOf = (queue: Queue, offset: number, found: Found) => NewRecord;

const LOT_RECORDS_MAX = 5_000;
const LOT_BYTES_MAX = 1024 * 1024;
const APPEND_MS = 5_000;
const DAY_MS = 24 * 3_600_000;
const IDLE_MS_MAX = DAY_MS;
const LOT_MS_MAX = 6 * DAY_MS;
const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 30_000;

/** What a lot holds. */
interface Letters {
  readonly records: readonly NewRecord[];
  /** Offsets of those without key and value. */
  readonly missing: readonly number[];
}

/** Why a route stands still. */
export interface Trouble {
  readonly what: string;
  /** It does not end by itself: a person decides whether the lot is sent again. */
  readonly isUndecided: boolean;
  /** The other log will never take the lot, or does not know whether it had it. */
  readonly isFinal: boolean;
  /** The other log has seen this epoch. */
  readonly epoch: number;
}

/** The other log does not know the lot, and cannot know whether it had it. */
const UNDECIDED: ReadonlySet<ErrorCode> = new Set(['SEQUENCE_GAP', 'PRODUCER_FENCED']);

export class RouteSender {
  readonly #parts: SenderParts;
  readonly queue: string;
  readonly #target: number;
  readonly #letterOf: LetterOf;
  #trouble: Trouble | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #waiting = 0;
  #retryAtMs = 0;
  #retryMs = RETRY_MS_MIN;

  /** @param target The Raft group of the other log. */
  constructor(parts: SenderParts, queue: string, target: number, letterOf: LetterOf) {
    this.#parts = parts;
    this.queue = queue;
    this.#target = target;
    this.#letterOf = letterOf;
  }

  get trouble(): Trouble | undefined {
    return this.#trouble;
  }

  get isIdle(): boolean {
    return this.#waiting === 0;
  }

  /** It is idle, and has waited long enough after its last failure. */
  get isDue(): boolean {
    return this.isIdle && this.#parts.env.clock.monotonicMs() >= this.#retryAtMs;
  }

  /**
   * Sends the lot that is under way, and then others.
   * @param choose Offsets of records that are to follow, in order; none: that was all.
   * @throws LogError after a failure. What is under way stays so.
   */
  send(choose: () => readonly number[]): Promise<void> {
    return this.#inTurn(async () => {
      try {
        await this.#sendAll(choose);
        this.#trouble = undefined;
        this.#retryMs = RETRY_MS_MIN;
      } catch (error) {
        // Any other error is a broken invariant.
        if (!LogError.is(error)) throw error;
        this.#failed(error);
        throw error;
      }
    });
  }

  /** Gives back the lot that is under way, to be sent as a new one, or dropped. @returns its records. */
  recall(): Promise<number> {
    return this.#inTurn(async () => {
      const { epoch: own = 0, inFlight: lot = [] } = this.#route ?? {};
      const epoch = Math.max(own, this.#trouble?.epoch ?? 0) + 1;
      if (lot.length > 0) await this.#propose({ kind: 'abort', queue: this.queue, target: this.#target, epoch });
      this.#trouble = undefined;
      this.#retryAtMs = 0;
      return offsetsOf(lot).length;
    });
  }

  /** One after the other. */
  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    this.#waiting += 1;
    const done = this.#last.then(work, work).finally(() => {
      this.#waiting -= 1;
    });
    this.#last = done.catch(() => undefined);
    return done;
  }

  async #sendAll(choose: () => readonly number[]): Promise<void> {
    const { catalog, machine } = this.#parts;
    const [queue, target] = [this.queue, this.#target];
    while (!this.#parts.isEnded()) {
      // Nothing that it had received can be read any more, so the records may go to another topic.
      if (catalog().isDeleted(target)) {
        if (this.#route !== undefined) await this.#propose({ kind: 'abort', queue, target, epoch: 0 });
        return;
      }
      let letters: Letters | undefined;
      if (this.#route?.inFlight === undefined) {
        const state = machine.get(queue);
        const chosen = choose().slice(0, LOT_RECORDS_MAX);
        if (state === undefined || chosen.length === 0) return;
        letters = await this.#begin(state, chosen);
        if (letters === undefined) return;
      }
      await this.#deliver(letters);
    }
  }

  /** @returns the records of the new lot. Undefined: an earlier leader on this node has begun another one. */
  async #begin(queue: Queue, offsets: readonly number[]): Promise<Letters | undefined> {
    const letters = await this.#read(queue, offsets, Math.min(LOT_BYTES_MAX, this.#parts.batchBytesMax));
    const place = nextPlace(this.#route, this.#parts.env.clock.nowMs());
    const ranges = rangesOf(offsets.slice(0, letters.records.length));
    const outcome = await this.#propose({
      kind: 'begin-batch',
      queue: this.queue,
      target: this.#target,
      ...place,
      ranges,
    });
    return outcome.kind === 'done' ? letters : undefined;
  }

  /**
   * Appends the lot that is under way, and settles its records.
   * @param known What is in it. Undefined: it has to be read again.
   */
  async #deliver(known: Letters | undefined): Promise<void> {
    const { env, machine, catalog } = this.#parts;
    const [queue, target] = [this.queue, this.#target];
    const state = machine.get(queue);
    const route = state?.targets.get(target);
    // The queue was deleted just now.
    if (state === undefined || route?.inFlight === undefined) return;
    const { epoch, sequence, sinceMs } = route;
    const offsets = offsetsOf(route.inFlight);
    const topic = catalog().topicOfGroup(target);
    if (topic === undefined) throw new LogError('NOT_YET', 'This node does not know the topic yet.');
    const nowMs = env.clock.nowMs();
    if (nowMs - sinceMs > LOT_MS_MAX) {
      throw undecided(topic.name, offsets, `has not acknowledged them since ${new Date(sinceMs).toISOString()}`);
    }
    const letters = known ?? (await this.#read(state, offsets, Number.POSITIVE_INFINITY));
    assert(letters.records.length === offsets.length, 'a lot is sent whole, since all of it is settled');
    const { partition } = topic.partitions.find(({ groupId }) => groupId === target)!;
    // A queue that was deleted and created again is a new producer.
    const producer = { id: clusterProducerId(this.#parts.groupId, state.id), epoch, sequence };
    const batch = encodeRecordBatch(letters.records, { nowMs, crc32c, isStored: true });
    const where = { topic: { id: topic.id }, partition, isAnywhere: true, redirect: false } as const;
    const request = { ...where, batch, producer, timeoutMs: APPEND_MS };
    let baseOffset: number | undefined;
    try {
      ({ baseOffset } = await this.#parts.append(request));
    } catch (error) {
      if (!LogError.is(error) || !UNDECIDED.has(error.code)) throw error;
      throw undecided(topic.name, offsets, 'does not know any more what it got', error.details);
    }
    const missing = rangesOf(letters.missing);
    if (missing.length > 0) {
      const fields = { group: this.#parts.groupId, queue, to: topic.name, records: letters.missing.length, missing };
      env.logger.warn(fields, 'records could not be read any more, and were moved without key and value');
    }
    const place = { queue, target, epoch, sequence };
    const copies = baseOffset === undefined ? [] : [{ first: baseOffset, last: baseOffset + offsets.length - 1 }];
    const isDead = queue !== REDRIVE && catalog().level >= JOBS_LEVEL;
    await this.#propose(isDead ? { kind: 'dead-lettered', ...place, copies } : { kind: 'delivered', ...place });
  }

  /** @param bytesMax Of their batch, unless the first one is larger: the others are left out. */
  async #read(queue: Queue, offsets: readonly number[], bytesMax: number): Promise<Letters> {
    const stored = await readRecords(this.#parts.log.reads, offsets, bytesMax);
    const found = await Promise.all(
      stored.map(async (record, at): Promise<Found> => {
        const copy = record === 'trimmed' ? queue.open.get(offsets[at]!)?.copy : undefined;
        return (copy && (await this.#parts.readCopy(copy))) ?? record;
      }),
    );
    const { batchBytesMax } = this.#parts;
    const [records, missing]: [NewRecord[], number[]] = [[], []];
    let bytes = BATCH_OVERHEAD_BYTES;
    for (const [at, record] of found.entries()) {
      const offset = offsets[at]!;
      let letter = this.#letterOf(queue, offset, record);
      const isTooLarge = BATCH_OVERHEAD_BYTES + recordBytes(letter) > batchBytesMax;
      if (isTooLarge) letter = this.#letterOf(queue, offset, 'too large');
      bytes += recordBytes(letter);
      if (at > 0 && bytes > bytesMax) break;
      records.push(letter);
      if (isTooLarge || typeof record === 'string') missing.push(offset);
    }
    return { records, missing };
  }

  get #route(): DeliveryState | undefined {
    return this.#parts.machine.get(this.queue)?.targets.get(this.#target);
  }

  #failed(error: LogError): void {
    const { env, isEnded } = this.#parts;
    // Another node leads the source, and goes on.
    if (isEnded() || error.code === 'NOT_LEADER') return;
    const { message: what, code, details } = error;
    const isUndecided = UNDECIDED.has(code);
    const isFinal = isUndecided || (!error.retriable && error.outcome === 'none');
    const trouble = { what, isUndecided, isFinal, epoch: details.epoch ?? 0 };
    if (trouble.what !== this.#trouble?.what) {
      const records = offsetsOf(this.#route?.inFlight ?? []).length;
      const to = this.#parts.catalog().topicOfGroup(this.#target)?.name;
      const fields = { group: this.#parts.groupId, queue: this.queue, to, records, err: error };
      env.logger.warn(fields, 'records of a queue cannot be moved to another topic; retrying');
    }
    this.#trouble = trouble;
    this.#retryAtMs = env.clock.monotonicMs() + this.#retryMs;
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
  }

  async #propose(command: QueueCommand): Promise<QueueOutcome> {
    return expectAppended(await this.#parts.log.propose(encodeQueueCommand(command))).result as QueueOutcome;
  }
}

function undecided(topic: string, offsets: readonly number[], why: string, details: ErrorDetails = {}): LogError {
  const which = `The records at offsets ${offsets[0]} to ${offsets.at(-1)} (${offsets.length})`;
  const what = `${which} may be in topic "${topic}" or not: it ${why}.`;
  return new LogError('SEQUENCE_GAP', what, { outcome: 'unknown', details });
}

function nextPlace(
  route: DeliveryState | undefined,
  nowMs: number,
): { readonly epoch: number; readonly sequence: number } {
  if (route === undefined) return { epoch: 0, sequence: 0 };
  const { epoch, sequence, sinceMs } = route;
  return nowMs - sinceMs > IDLE_MS_MAX ? { epoch: epoch + 1, sequence: 0 } : { epoch, sequence };
}
