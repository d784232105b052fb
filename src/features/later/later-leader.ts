/**
 * The leader's side of one partition of `.later`. It accepts what is to wait, and reads it again when it is due.
 *
 * The leader has a time that is *closed*: nothing is accepted any more that is due until then. So the place of the last
 * record that was sent to a target says of all others whether they were sent, also to the next leader. One round:
 *
 *   1. The present is closed.
 *   2. Appends that began before are awaited. Now the log has everything that is due until then.
 *   3. It is read, minute by minute, and each target is sent its part (target-sender.ts).
 *   4. Minutes that are over and of which every target has its part are deleted.
 *
 * A new leader begins where the last one has sent something, if its clock is behind. When a clock went back by more
 * than a moment, new records would wait until it is where it was. Then the log gets a mark: records behind it may be
 * due earlier than what was sent.
 */
import type { TimerHandle } from '../../base/env.ts';
import type { When } from '../../broker/api.ts';
import { expectAppended } from '../../broker/leader-requests.ts';
import { answerOf } from '../../broker/produce.ts';
import type { StreamLog } from '../../node/index.ts';
import { type AppendOutcome, crc32c } from '../../partition/index.ts';
import {
  encodeRecordBatch,
  LATER_MS_MAX,
  LogError,
  type NewRecord,
  type ProducerTuple,
  readBatchHeader,
} from '../../protocol/index.ts';
import { Backlog } from './backlog.ts';
import { BucketIndex } from './bucket-index.ts';
import { Deliveries, type Delivery } from './deliveries.ts';
import { ROUTING_LEVEL } from './later-topic.ts';
import {
  type Due,
  encodeLaterCommand,
  isAfter,
  isSent,
  type LaterCommand,
  MINUTE_MS,
  minuteOf,
} from './machine/index.ts';
import type { Held, Item } from './minute.ts';
import { Minutes } from './minutes.ts';
import { Mover } from './mover.ts';
import { type Revision, recordsOfRevisions } from './revisions.ts';
import { splitByKey } from './routing.ts';
import { producerFor } from './sequences.ts';
import { TargetSender, type TargetSenderParts } from './target-sender.ts';
import { cancellationOf, deletionOf, nameOf, type Part, recordOf, type Waiting } from './waiting.ts';

export interface LaterLeaderParts
  extends Omit<TargetSenderParts, 'minutes' | 'deliveries' | 'revise' | 'readyMs' | 'isEnded' | 'log'> {
  readonly log: StreamLog;
  /** The log is needed from this offset on, also if nothing is due there. */
  keptFrom(): number;
  /** Limit of the bytes that wait for one target. Undefined: there is none. */
  readonly waitingBytesMax?: number | undefined;
  /** A batch was refused because of that limit. */
  onFull(): void;
}

/** When a batch is due, and how it was routed. */
type Wanted = Pick<When, 'delayMs' | 'atMs'> & Pick<Waiting, 'isByKey'>;

export interface Accepted {
  readonly id: number;
  readonly dueMs: number;
  readonly appendTimeMs: number;
  readonly term: number;
  readonly isDuplicate: boolean;
}

export interface LaterPage {
  readonly listed: readonly Waiting[];
  /** There may be more behind it. Absent: that was all. */
  readonly until?: Due | undefined;
}

/** Of one request for a list. */
const LIST_MS = 2_000;
/** So long what was read for a page is kept for the next one. */
const LISTING_MS = 10_000;
/** Lists keep no batches in memory. */
const NO_BATCHES: Held = { bytes: Number.POSITIVE_INFINITY };
/** A clock that goes back by less makes new records late by as much. */
const BACK_MS_MAX = 1_000;
/** Minutes that are over are kept for a while: a cancellation that is repeated gets the answer that it had. */
const KEPT_MINUTES = 5;
const TRIM_MINUTES = 60;
const DAY_MINUTES = 24 * 60;
/** What is due so soon is not copied. */
const NEAR_MINUTES = 2;
/** The next minute is read before it begins. */
const AHEAD_MS = 20_000;
/** After a pause: so far is read before the targets have their parts. */
const AHEAD_MINUTES = 3;
/** Between two looks, if nothing is known to be due. */
const LOOK_MS_MAX = 1_000;
const RETRY_MS = 250;
/** Minutes that are looked for in one turn of the event loop, after a long pause. */
const MINUTES_AT_ONCE = 5_000;
const DELETED_AT_ONCE = 1_000;

export class LaterLeader {
  readonly #parts: LaterLeaderParts;
  readonly #minutes: Minutes;
  readonly #mover: Mover;
  readonly #deliveries: Deliveries;
  readonly #index: BucketIndex;
  readonly #backlog: Backlog | undefined;
  /** For lists and cancellations. Undefined: there were none for a while. */
  #listing: { readonly minutes: Minutes; readonly timer: TimerHandle } | undefined;
  readonly #senders = new Map<number, TargetSender>();
  /** Appends without an outcome, and when their records are due. */
  readonly #appends = new Map<Promise<unknown>, number>();
  /** Minutes with records that were read to their end. */
  readonly #over = new Set<number>();
  /** Minutes before it were read to their end. */
  #nextMinute: number;
  /** The minute in which it was last looked for some that can be deleted. */
  #deletedAt = 0;
  #trimmedAt = 0;
  readonly #beganMs: number;
  /** Of the last record that this leader has appended. */
  #appendTimeMs = 0;
  #closedMs = 0;
  #readyMs = 0;
  #timer: TimerHandle | undefined;
  #timerMs = Number.POSITIVE_INFINITY;
  /** When the next round is wanted. */
  #wantedMs = Number.POSITIVE_INFINITY;
  #isLooking = false;
  #isEnded = false;
  #trouble: string | undefined;
  /** Resolves once records can be accepted again. Undefined: they can. */
  #opened: Promise<void> | undefined;
  #open: () => void = () => undefined;

  constructor(parts: LaterLeaderParts) {
    this.#parts = parts;
    this.#beganMs = parts.env.clock.nowMs();
    this.#minutes = new Minutes(parts.log.reads, parts.env.timers);
    this.#deliveries = new Deliveries(parts.env.timers);
    this.#index = new BucketIndex(parts.env.timers, (minute) => this.#minutes.isUsed(minute));
    this.#backlog = parts.waitingBytesMax === undefined ? undefined : this.#newBacklog(parts.waitingBytesMax);
    this.#mover = new Mover({
      env: parts.env,
      log: parts.log,
      isUsed: (minute) => this.#minutes.isUsed(minute),
      hasMoved: (minute) => this.#minutes.hasMoved(minute),
      isDeleted: (target) => parts.catalog().isDeleted(target),
      onDropped: parts.onDropped,
      nearMinute: () => minuteOf(this.#closedMs) + NEAR_MINUTES,
      append: async (dueMs, batch) => void expectAppended(await this.#append(dueMs, batch, undefined)),
      isEnded: () => this.#isEnded,
    });
    this.#nextMinute = parts.machine.firstMinute;
    // They may have a lot under way.
    for (const target of parts.machine.targets) this.#senderOf(target);
    void this.#look();
  }

  #newBacklog(bytesMax: number): Backlog {
    const { env, machine } = this.#parts;
    return new Backlog({
      clock: env.clock,
      bytesMax,
      buckets: () => this.#usedMinutes(),
      count: async (minute) => {
        await Promise.allSettled(this.#appends.keys());
        const bytes = new Map<number, number>();
        if (this.#isEnded || !this.#minutes.isUsed(minute)) return bytes;
        const loaded = await this.#forPeople().load(minute, Number.POSITIVE_INFINITY);
        for (const target of loaded.targets) {
          let sum = 0;
          for (const item of loaded.left(target, machine.way(target))) sum += item.bytes;
          bytes.set(target, sum);
        }
        return bytes;
      },
      presentMinute: () => minuteOf(this.#closedMs),
      isEnded: () => this.#isEnded,
    });
  }

  /** Another node leads, or this one stops. */
  end(): void {
    this.#isEnded = true;
    this.#timer?.cancel();
    this.#listing?.timer.cancel();
    this.#deliveries.end();
    this.#open();
  }

  /** Why records for a target are late. */
  troubleOf(target: number): string | undefined {
    return this.#senders.get(target)?.trouble?.what ?? this.#trouble;
  }

  get stopped(): number {
    let stopped = 0;
    for (const { trouble } of this.#senders.values()) if (trouble !== undefined) stopped += 1;
    return stopped;
  }

  /** Those of them about which a person has to decide. */
  get undecided(): number {
    return [...this.#senders.values()].filter(({ trouble }) => trouble?.needsOperator === true).length;
  }

  /** How long the oldest record that is due has waited since. */
  get overdueMs(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const { oldestMs = Number.POSITIVE_INFINITY } of this.#senders.values()) oldest = Math.min(oldest, oldestMs);
    return Math.max(0, this.#nowMs - oldest);
  }

  get #nowMs(): number {
    return this.#parts.env.clock.nowMs();
  }

  // Accepting.

  /** @throws LogError INVALID when it is too far away or its producer id collides, STORAGE_FULL when too much waits. */
  async accept(target: number, wanted: Wanted, batch: Uint8Array, given?: ProducerTuple): Promise<Accepted> {
    const { delayMs, atMs, isByKey } = wanted;
    const { log } = this.#parts;
    if (this.#backlog !== undefined) await this.#backlog.makeRoom(target, batch.length);
    const producer = given && (await this.#producerFor(given, target));
    while (this.#opened !== undefined) await this.#opened;
    if (this.#isEnded) throw new LogError('NOT_LEADER');
    const nowMs = this.#nowMs;
    const wantedMs = atMs ?? nowMs + delayMs;
    if (wantedMs - nowMs > LATER_MS_MAX) {
      throw new LogError('INVALID', `A record can wait for ${LATER_MS_MAX / 86_400_000} days at most.`);
    }
    const dueMs = Math.max(wantedMs, this.#closedMs + 1);
    // A retry takes no room, and must get the answer of the first attempt.
    const isRetry = producer !== undefined && log.checkProducer(producer).kind === 'known';
    if (!isRetry && this.#backlog?.reserve(target, minuteOf(dueMs), batch.length) === false) throw this.#full(target);
    const waiting = recordOf({ target, dueMs, batch, isCommitted: false, isByKey });
    const record = encodeRecordBatch([waiting], { nowMs, crc32c });
    const outcome = await this.#append(dueMs, record, producer);
    if (outcome.kind !== 'appended' || outcome.isDuplicate) this.#backlog?.shrunk(target, minuteOf(dueMs));
    const { baseOffset: id, appendTimeMs, term, isDuplicate } = answerOf(outcome, producer, record);
    if (id === undefined) {
      throw new LogError('SEQUENCE_GAP', 'These records were accepted before, too long ago to say where they wait.', {
        outcome: 'unknown',
      });
    }
    this.#lookAt(dueMs);
    // What waits is the first one, with its own time.
    const first = isDuplicate ? (await this.#minutes.read([id]))[0] : undefined;
    if (first !== undefined && first.target !== target) {
      // A batch for another target took the sequence number meanwhile. The next attempt sees it, and scopes the id.
      if (producer?.id === given?.id) return await this.accept(target, wanted, batch, given);
      throw new LogError('INVALID', 'This producer id collides with that of another producer. Use another id.');
    }
    return { id, dueMs: first?.dueMs ?? dueMs, appendTimeMs, term, isDuplicate };
  }

  #producerFor(given: ProducerTuple, target: number): Promise<ProducerTuple> {
    const { log, catalog } = this.#parts;
    const targetAt = async (offset: number): Promise<number | undefined> =>
      offset < log.reads.tail ? (await this.#minutes.read([offset]))[0]?.target : undefined;
    return producerFor({ log, isScoped: catalog().level >= ROUTING_LEVEL, targetAt }, given, target);
  }

  #full(target: number): LogError {
    const { catalog, waitingBytesMax: limitBytes, onFull } = this.#parts;
    onFull();
    const topic = catalog().topicOfGroup(target)?.name;
    const what = `The delayed records for this partition of topic "${topic}" would exceed ${limitBytes} bytes.`;
    const advice = 'Cancel some, wait until they are due, or raise limits.delayedBytesMax.';
    return new LogError('STORAGE_FULL', `${what} ${advice}`, { details: { limitBytes: limitBytes! } });
  }

  /**
   * Appends the records of a transaction, which are due at once, together with its verdict. Resolves once both are
   * durable.
   * @param waitMs How long `delivery` waits for the records to reach their topics. It never rejects.
   */
  async commit(
    prepared: readonly Part[],
    verdict: readonly NewRecord[],
    waitMs = 0,
  ): Promise<{ readonly delivery: Promise<Delivery> }> {
    while (this.#opened !== undefined) await this.#opened;
    if (this.#isEnded) throw new LogError('NOT_LEADER');
    const dueMs = Math.max(this.#nowMs, this.#closedMs + 1);
    // Partitions may have been added since the prepare. Routing now keeps the order of commits for each key.
    const parts = prepared.flatMap((part) => {
      const topic = this.#parts.catalog().topicOfGroup(part.target);
      return topic === undefined ? [part] : splitByKey(topic, part);
    });
    const waiting = parts.map((part) => recordOf({ ...part, dueMs, isCommitted: true }));
    const batch = encodeRecordBatch([...waiting, ...verdict], { nowMs: this.#nowMs, crc32c });
    const { baseOffset } = answerOf(await this.#append(dueMs, batch, undefined), undefined, batch);
    this.#lookAt(dueMs);
    const tracked = parts.map(({ target }, at) => ({ id: baseOffset! + at, target }));
    return { delivery: this.#deliveries.wait(tracked, this.#isEnded ? 0 : waitMs) };
  }

  /** See TargetSenderParts.revise. */
  async #revise(revisions: readonly Revision[], rewinds: number): Promise<boolean> {
    while (this.#opened !== undefined) await this.#opened;
    if (this.#isEnded) throw new LogError('NOT_LEADER');
    // Batches that were due can be canceled again once the clock has gone back.
    if (rewinds !== this.#parts.machine.rewinds) return false;
    const dueMs = Math.max(this.#nowMs, this.#closedMs + 1);
    const batch = encodeRecordBatch(recordsOfRevisions(revisions, dueMs), { nowMs: this.#nowMs, crc32c });
    let next = answerOf(await this.#append(dueMs, batch, undefined), undefined, batch).baseOffset!;
    this.#lookAt(dueMs);
    for (const { waiting, kept, moved, dropped } of revisions) {
      const tracked = moved.map(({ target }) => ({ id: next++, target }));
      this.#deliveries.revised(waiting.id, tracked, dropped > 0);
      if (kept === undefined) this.#deliveries.settled(waiting.id);
    }
    return true;
  }

  /**
   * @param isAllowed Whether the caller may cancel a batch. Absent: it may cancel all of the target.
   * @returns false: it is too late, or there is no such record for this caller.
   */
  async cancel(
    target: number,
    id: number,
    minute: number,
    isAllowed?: (batch: Uint8Array) => boolean,
  ): Promise<boolean> {
    const { log, machine } = this.#parts;
    if (id >= log.reads.tail) return false;
    const { rewinds } = machine;
    const [first] = await this.#minutes.read([id]);
    const waiting = first ?? (await this.#copyOf(target, id, minute));
    // A new leader's clock may be behind the time at which the batch was due and moved.
    if (await this.#minutes.isMoved(minute, id)) return false;
    if (typeof waiting === 'boolean') return waiting;
    if (waiting.target !== target || waiting.id !== id || waiting.isCommitted) return false;
    // The id may be one of an earlier topic with the same name, whose records waited in another partition of `.later`.
    if (minuteOf(waiting.dueMs) !== minute) return false;
    if (isAllowed?.(waiting.batch) === false) return false;
    while (this.#opened !== undefined) await this.#opened;
    if (this.#isEnded) throw new LogError('NOT_LEADER');
    if (rewinds !== machine.rewinds) return await this.cancel(target, id, minute, isAllowed);
    const { dueMs } = waiting;
    const way = machine.way(target);
    // It may have been sent before the clock went back. A lot may hold a newer copy of it.
    if (dueMs <= this.#closedMs || isSent({ sent: way.lot ? [...way.sent, way.lot] : way.sent }, waiting)) {
      await Promise.allSettled(this.#appends.keys());
      // Sent records stay for a while, and so does what cancelled others.
      const loaded = await this.#minutes.load(minute, Number.POSITIVE_INFINITY);
      return loaded.isCancelled(id) && !(await this.#minutes.isMoved(minute, id));
    }
    const record = encodeRecordBatch([cancellationOf(waiting)], { nowMs: this.#nowMs, crc32c });
    answerOf(await this.#append(dueMs, record, undefined), undefined, record);
    this.#backlog?.shrunk(target, minute);
    return true;
  }

  /** As it is in its minute. True: it was cancelled. False: it is not there. */
  async #copyOf(target: number, id: number, minute: number): Promise<Waiting | boolean> {
    const minutes = this.#forPeople();
    if (!minutes.isUsed(minute)) return false;
    const loaded = await minutes.load(minute, Number.POSITIVE_INFINITY);
    if (loaded.isCancelled(id)) return true;
    for (const item of loaded.left(target, this.#parts.machine.way(target))) {
      if (item.id === id) return (await minutes.read([item.place]))[0] ?? false;
    }
    return false;
  }

  /** Not the minutes of the senders, which would lose theirs. The next page reads only what came since. */
  #forPeople(): Minutes {
    const { env, log } = this.#parts;
    this.#listing?.timer.cancel();
    const { minutes } = this.#listing ?? { minutes: new Minutes(log.reads, env.timers, NO_BATCHES) };
    const timer = env.timers.after(LISTING_MS, () => {
      this.#listing = undefined;
    });
    this.#listing = { minutes, timer };
    return minutes;
  }

  /**
   * An operator has decided about records that were refused or may have arrived.
   * @returns how many that were.
   */
  async resolve(targets: readonly number[], isDropped: boolean): Promise<number> {
    let records = 0;
    for (const target of targets) records += (await this.#senders.get(target)?.resolve(isDropped)) ?? 0;
    return records;
  }

  /** What waits for these targets, in due order: at most `max`, and few more bytes than these. */
  async list(
    targets: readonly number[],
    after: Due,
    { max, bytesMax }: { readonly max: number; readonly bytesMax: number },
  ): Promise<LaterPage> {
    const { env, machine } = this.#parts;
    const minutes = this.#forPeople();
    const byMs = env.clock.monotonicMs() + LIST_MS;
    const places: number[] = [];
    const page = async (until?: Due): Promise<LaterPage> => ({ listed: await minutes.read(places), until });
    const first = Math.max(machine.firstMinute, minuteOf(after.dueMs));
    let bytes = 0;
    for (const minute of await this.#usedMinutes()) {
      if (minute < first || !minutes.isUsed(minute)) continue;
      const loaded = await minutes.load(minute, Number.POSITIVE_INFINITY);
      const items = targets.flatMap((target) => firstOf(loaded.left(target, machine.way(target), after), max));
      for (const { id, dueMs, place, bytes: length } of items.sort((a, b) => (isAfter(a, b) ? 1 : -1))) {
        places.push(place);
        bytes += length;
        if (places.length >= max || bytes >= bytesMax) return await page({ dueMs, id });
      }
      const until = { dueMs: (minute + 1) * MINUTE_MS - 1, id: Number.MAX_SAFE_INTEGER };
      if (env.clock.monotonicMs() >= byMs) return await page(until);
    }
    return await page();
  }

  #usedMinutes(): Promise<readonly number[]> {
    const { firstMinute } = this.#parts.machine;
    // Before the first round of all, nothing was accepted.
    return firstMinute === 0 ? Promise.resolve([]) : this.#index.used(firstMinute, this.#lastMinute);
  }

  /**
   * Nothing is due behind it. The clock of an earlier leader may have been ahead, but append times never go back. A day
   * more does no harm.
   */
  get #lastMinute(): number {
    return minuteOf(Math.max(this.#nowMs, this.#appendTimeMs) + LATER_MS_MAX) + DAY_MINUTES;
  }

  /** Before the caller can give up the turn, so that no round passes the record. */
  #append(dueMs: number, record: Uint8Array, producer: ProducerTuple | undefined): Promise<AppendOutcome> {
    const appended = this.#parts.log.append(record, readBatchHeader(record), producer);
    this.#appends.set(appended, dueMs);
    this.#index.add(minuteOf(dueMs));
    void appended.then((outcome) => {
      this.#appends.delete(appended);
      if (outcome.kind === 'appended' && !outcome.isDuplicate) this.#appendTimeMs = outcome.appendTimeMs;
    });
    return appended;
  }

  // Sending.

  /** Begins the next round at this time. */
  #lookAt(dueMs: number): void {
    this.#wantedMs = Math.min(this.#wantedMs, dueMs);
    if (this.#isLooking || this.#isEnded || this.#timerMs <= this.#wantedMs) return;
    this.#timer?.cancel();
    this.#timerMs = this.#wantedMs;
    const delayMs = Math.min(Math.max(1, this.#wantedMs - this.#nowMs), LOOK_MS_MAX);
    this.#timer = this.#parts.env.timers.after(delayMs, () => void this.#look());
  }

  async #look(): Promise<void> {
    this.#isLooking = true;
    this.#wantedMs = Number.POSITIVE_INFINITY;
    this.#timerMs = Number.POSITIVE_INFINITY;
    let nextMs: number;
    try {
      nextMs = await this.#round();
      this.#trouble = undefined;
    } catch (error) {
      // Any other error is a broken invariant.
      if (!LogError.is(error)) throw error;
      nextMs = this.#nowMs + RETRY_MS;
      if (error.message !== this.#trouble && !this.#isEnded) {
        this.#parts.env.logger.warn({ err: error }, 'records for later cannot be read; retrying');
      }
      this.#trouble = error.message;
    }
    this.#isLooking = false;
    this.#lookAt(nextMs);
  }

  /** @returns when the next one is due. */
  async #round(): Promise<number> {
    const { machine } = this.#parts;
    const nowMs = this.#nowMs;
    const latestMs = Math.max(this.#closedMs, machine.latestMs);
    this.#closedMs = Math.max(nowMs, latestMs);
    const isBack = nowMs < latestMs - BACK_MS_MAX || minuteOf(nowMs) < machine.firstMinute;
    if (isBack || machine.firstMinute === 0) await this.#rewind(nowMs);
    // The clock may be right again before an attempt to follow it has succeeded.
    else this.#open();
    const closedMs = this.#closedMs;
    await Promise.allSettled([...this.#appends].filter(([, dueMs]) => dueMs <= closedMs).map(([append]) => append));
    const present = minuteOf(closedMs);
    await this.#readOver(present);
    const loaded = this.#minutes.isUsed(present) ? await this.#minutes.load(present, closedMs) : undefined;
    for (const target of loaded?.targets ?? []) this.#senderOf(target).add(present);
    this.#send(closedMs);
    await this.#deleteOver(present);
    this.#readAhead(present + 1);
    return loaded?.nextBehind(closedMs) ?? (present + 1) * MINUTE_MS;
  }

  /** Minutes that ended since the last round, of which there are many after a pause. */
  async #readOver(present: number): Promise<void> {
    const { timers } = this.#parts.env;
    for (let looked = 1; this.#nextMinute < present && !this.#isEnded; looked += 1) {
      const minute = this.#nextMinute;
      if (looked % MINUTES_AT_ONCE === 0) await new Promise<void>((resolve) => timers.soon(resolve));
      if (this.#minutes.isUsed(minute)) {
        const { targets } = await this.#minutes.load(minute, this.#closedMs);
        for (const target of targets) this.#senderOf(target).add(minute);
        this.#over.add(minute);
        this.#send((minute + 1) * MINUTE_MS - 1);
        // Otherwise they would have to read it again.
        while ([...this.#senders.values()].some((sender) => sender.isBehind(minute - AHEAD_MINUTES))) {
          await new Promise<void>((resolve) => timers.after(1, resolve));
        }
      }
      this.#nextMinute = minute + 1;
    }
  }

  #send(readyMs: number): void {
    this.#readyMs = readyMs;
    for (const [target, sender] of this.#senders) {
      if (sender.isOver) this.#senders.delete(target);
      else sender.send();
    }
  }

  #senderOf(target: number): TargetSender {
    let sender = this.#senders.get(target);
    if (sender === undefined) {
      const parts: TargetSenderParts = {
        ...this.#parts,
        minutes: this.#minutes,
        deliveries: this.#deliveries,
        revise: (revisions, rewinds) => this.#revise(revisions, rewinds),
        readyMs: () => this.#readyMs,
        isEnded: () => this.#isEnded,
      };
      sender = new TargetSender(parts, target);
      this.#senders.set(target, sender);
    }
    return sender;
  }

  /** Once a minute. */
  async #deleteOver(present: number): Promise<void> {
    if (present === this.#deletedAt) return;
    const { log } = this.#parts;
    const senders = [...this.#senders.values()];
    const isDone = (minute: number): boolean => !senders.some((sender) => sender.needs(minute));
    const done = [...this.#over].filter((minute) => minute < present - KEPT_MINUTES && isDone(minute));
    for (let at = 0; at < done.length; at += DELETED_AT_ONCE) {
      const minutes = done.slice(at, at + DELETED_AT_ONCE);
      const records = minutes.map((minute) => deletionOf(nameOf(minute)));
      const record = encodeRecordBatch(records, { nowMs: this.#nowMs, crc32c });
      expectAppended(await log.append(record, readBatchHeader(record), undefined));
      for (const minute of minutes) {
        this.#over.delete(minute);
        this.#minutes.drop(minute);
        this.#backlog?.forget(minute);
      }
    }
    let first = this.#nextMinute;
    for (const minute of this.#over) first = Math.min(first, minute);
    this.#index.deleteBefore(first);
    if (done.length > 0) await this.#propose({ kind: 'pass', minute: first });
    if (this.#mover.copied !== undefined && first > this.#mover.copied.minute) {
      await this.#trimTo(this.#mover.copied.before);
      this.#mover.copied = undefined;
    }
    if (present >= this.#trimmedAt + TRIM_MINUTES && (await this.#knowsLastMinute())) {
      await this.#trim(first);
      this.#trimmedAt = present;
    }
    this.#deletedAt = present;
  }

  /** Whether no earlier leader, with a clock far ahead, can have accepted a record after `#lastMinute`. */
  async #knowsLastMinute(): Promise<boolean> {
    if (this.#appendTimeMs > 0) return true;
    // Without appends the log does not grow, so there is no hurry.
    if (this.#nowMs < this.#beganMs + TRIM_MINUTES * MINUTE_MS) return false;
    const { reads } = this.#parts.log;
    const found = await reads.offsetOfTime(this.#nowMs + TRIM_MINUTES * MINUTE_MS);
    return found.kind === 'offset' && found.offset >= reads.tail;
  }

  /** Erased records leave a trace each. All that is in front of the first one that waits can go. */
  async #trim(first: number): Promise<void> {
    let before = this.#parts.log.reads.tail;
    for (const minute of await this.#usedMinutes()) {
      if (minute >= first) before = Math.min(before, this.#minutes.firstOf(minute) ?? before);
    }
    await this.#trimTo(before);
    // A leader that is new, and perhaps not for long, copies nothing.
    if (this.#trimmedAt > 0) this.#mover.begin(before);
  }

  async #trimTo(wanted: number): Promise<void> {
    const { log, keptFrom, machine } = this.#parts;
    let before = Math.min(wanted, keptFrom());
    for (const target of machine.targets) {
      for (const place of machine.way(target).lot?.places ?? []) before = Math.min(before, place);
    }
    if (before > log.reads.earliest) expectAppended(await log.trim(before));
  }

  #readAhead(minute: number): void {
    if (minute * MINUTE_MS - this.#closedMs > AHEAD_MS || !this.#minutes.isUsed(minute)) return;
    this.#minutes.load(minute, minute * MINUTE_MS - 1).catch((error: unknown) => {
      // The round that needs it reports why.
      if (!LogError.is(error)) throw error;
    });
  }

  /** Has new records follow the clock, which is behind, or was never looked at. Nothing is accepted meanwhile. */
  async #rewind(nowMs: number): Promise<void> {
    const { env, log, machine } = this.#parts;
    const isFirst = machine.firstMinute === 0;
    if (!isFirst) {
      env.logger.warn({ backMs: this.#closedMs - nowMs }, 'the clock went back: records for later follow it');
    }
    this.#opened ??= new Promise<void>((resolve) => {
      this.#open = () => {
        this.#opened = undefined;
        resolve();
      };
    });
    await Promise.allSettled(this.#appends.keys());
    this.#readyMs = Math.min(this.#readyMs, nowMs);
    const minute = minuteOf(nowMs);
    await this.#propose({ kind: 'rewind', before: log.reads.tail, minute });
    this.#closedMs = nowMs;
    this.#nextMinute = isFirst ? minute : Math.min(this.#nextMinute, minute);
    this.#minutes.clear();
    for (const over of this.#over) if (over >= minute) this.#over.delete(over);
    this.#open();
  }

  async #propose(command: LaterCommand): Promise<void> {
    expectAppended(await this.#parts.log.propose(encodeLaterCommand(command)));
  }
}

function firstOf(items: Iterable<Item>, max: number): readonly Item[] {
  const first: Item[] = [];
  for (const item of items) if (first.push(item) >= max) break;
  return first;
}
