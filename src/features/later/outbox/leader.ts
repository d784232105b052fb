/**
 * The leader's side of the outboxes whose transactions one partition of `.later` has. The records of a transaction wait
 * there until somebody says what became of it elsewhere, such as in a database. Each step is one batch, which the log
 * has whole or not at all:
 *
 *   prepare    the records, in a stream of their own, and a row in one of the lists of open transactions
 *   commit     the records as what is due now (later-leader.ts), and the deletion of their stream, with the verdict
 *   rollback   the deletion alone
 *
 * So, wherever a process ends:
 *
 *   - Before `prepare` is committed there is nothing. The sender repeats it under the same id, and finds its stream.
 *   - From then on the transaction is open, for every next leader. Nobody ever drops it. If the sender says nothing,
 *     the processes of the outbox are asked what its database has, again and again.
 *   - After the verdict its stream is deleted. A second verdict finds that, and changes nothing. Each topic gets its
 *     part once, as all that is due.
 *
 * One step of a transaction runs at a time, so that each one finds in the log what the last one left there.
 *
 * A ref identifies a transaction: of all attempts with one ref, only the first that is committed appends its records.
 * Prepares and commits with one ref run one at a time. The batch of a commit stores the ref (outbox-verdicts.ts) and
 * marks the other open attempts as repeats; an attempt that is prepared while the ref is remembered is marked from the
 * start. The mark is in the attempt's row, so it lasts as long as the attempt. The commit of a repeat appends nothing,
 * and needs no check if its sender is silent. Of unmarked attempts with one ref, only the oldest is checked.
 *
 * A leader of version 0.3.0 knows verdicts and refs only as deleted streams, until its index forgets them. These
 * deletions are still written for such a leader, and read for what it has decided.
 */
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Env } from '../../../base/env.ts';
import { oneATurn } from '../../../base/pieces.ts';
import { answerOf } from '../../../broker/produce.ts';
import type { StreamLog } from '../../../node/index.ts';
import { crc32c } from '../../../partition/index.ts';
import {
  type DecodedRecord,
  type Delivery,
  encodeRecordBatch,
  LogError,
  type NewRecord,
  PREPARED_MAX,
  type PreparedInfo,
  readBatchHeader,
  type Verdict,
} from '../../../protocol/index.ts';
import { unreadable } from '../../queues/dead-letters/letters.ts';
import type { LaterLeader } from '../later-leader.ts';
import { offsetsBehind, readAt, withoutIndex } from '../minute.ts';
import { deletionOf, type Waiting } from '../waiting.ts';
import { type Outcome, Verdicts } from './verdicts.ts';

export interface OutboxLeaderParts {
  readonly env: Env;
  readonly log: StreamLog;
  readonly later: Pick<LaterLeader, 'commit'>;
}

export interface OutboxEvents {
  /** A commit appended nothing, because its ref was committed before. */
  onRepeated(): void;
  onEnd(): void;
}

export type PreparedPart = Pick<Waiting, 'target' | 'batch'>;

/** A row in a list of open transactions. */
interface Open extends Omit<PreparedInfo, 'checkMs' | 'checks'> {
  readonly checkAfterMs: number;
  /** Another one with its ref was committed. */
  readonly isRepeated?: boolean;
}

interface Known {
  readonly open: Open;
  /** The number of its list. */
  readonly list: number;
  /** By the monotonic clock: if the other one leaps, a transaction that runs must not be taken for a silent one. */
  checkMs: number;
  checks: number;
}

/** Each is written anew in one batch, so that none may be long. */
const LISTS: readonly Uint8Array[] = Array.from({ length: 64 }, (_, at) => Buffer.from(`open-${at}`));
const LISTS_STEP = 'lists';
const LIST_RECORDS_MIN = 100;
const VERDICT_HEADER = 'verdict';
const CHECKED_AT_ONCE = 100;
/** Maximum number of attempts that one batch marks as repeats. */
const MARKED_MAX = 1_000;
/** How long the delivery of a commit is followed, and of how many commits the result is kept. */
const TRACKED_MS = 10_000;
const TRACKED_MAX = 10_000;
const LISTED_MAX = 1_000;
/** That are looked at in one turn of the event loop. */
const KNOWN_AT_ONCE = 5_000;
/** How long the number of silent ones counts. */
const COUNTED_MS = 5_000;
const CHECK_AGAIN_MS_MIN = 5_000;
const CHECK_AGAIN_MS_MAX = 600_000;
const RETRY_MS = 250;
const TIDY_MS = 3_600_000;
/** How long verdicts and committed refs are remembered: a day, and an hour for leaders whose clocks differ. */
const REMEMBERED_MS = 25 * 3_600_000;

export class OutboxLeader {
  readonly #parts: OutboxLeaderParts;
  readonly #events: OutboxEvents;
  /** Transactions without a verdict, by the name of their stream. The oldest is the first one that is not marked. */
  readonly #known = new Map<string, Known>();
  /** The same by outbox and ref. */
  readonly #refs = new Map<string, Set<Known>>();
  /** The same by list. */
  readonly #lists: readonly Set<Known>[] = LISTS.map(() => new Set());
  /** Records of each list, also of those that were decided. */
  readonly #written: number[] = [];
  /** The last step of each transaction. */
  readonly #steps = new Map<string, Promise<unknown>>();
  /** The results of the latest commits, by the name of their stream. */
  readonly #deliveries = new Map<string, Promise<Delivery>>();
  readonly #verdicts: Verdicts;
  readonly #loaded: Promise<void>;
  readonly #nextTurn: () => Promise<void>;
  #unanswered = { count: 0, untilMs: 0 };
  /** See keptFrom. */
  #keptFrom = 0;
  #isTidying = false;
  #tidyMs = 0;
  #isEnded = false;

  constructor(parts: OutboxLeaderParts, events: OutboxEvents) {
    this.#parts = parts;
    this.#events = events;
    this.#nextTurn = oneATurn(parts.env.timers);
    this.#verdicts = new Verdicts(parts.log.reads, (records) => this.#write(records));
    this.#loaded = this.#load();
    this.tick();
  }

  /** Another node leads, or this one stops. */
  end(): void {
    this.#isEnded = true;
    this.#events.onEnd();
  }

  get open(): number {
    return this.#known.size;
  }

  /** Transactions whose check is due, and that nobody has decided. */
  get unanswered(): number {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#unanswered.untilMs) return this.#unanswered.count;
    let count = 0;
    for (const { open, checks, checkMs } of this.#known.values()) {
      if (open.isRepeated !== true && (checks > 0 || checkMs <= nowMs)) count += 1;
    }
    this.#unanswered = { count, untilMs: nowMs + COUNTED_MS };
    return count;
  }

  get #nowMs(): number {
    return this.#parts.env.clock.nowMs();
  }

  /** @throws LogError DECIDED */
  prepare(transaction: Omit<Open, 'preparedMs' | 'isRepeated'>, parts: readonly PreparedPart[]): Promise<PreparedInfo> {
    const name = nameOf(transaction);
    return this.#step(name, async () => {
      const known = this.#known.get(name);
      if (known !== undefined) {
        // The sender had no answer, and has not begun its transaction.
        known.checkMs = this.#parts.env.clock.monotonicMs() + known.open.checkAfterMs;
        return this.#infoOf(known);
      }
      const before = await this.#verdictOf(name);
      if (before !== undefined) throw decided(before);
      return await this.#step(refOf(transaction), () => this.#open({ ...transaction, preparedMs: this.#nowMs }, parts));
    });
  }

  async #open(attempt: Open, parts: readonly PreparedPart[]): Promise<PreparedInfo> {
    const name = nameOf(attempt);
    const open = (await this.#isRefCommitted(attempt)) ? { ...attempt, isRepeated: true } : attempt;
    if (this.#known.size >= PREPARED_MAX) {
      throw new LogError('OVERLOADED', `${PREPARED_MAX} transactions wait for a verdict: see \`logdrive outbox ls\`.`);
    }
    this.#keptFrom = Math.min(this.#keptFrom, this.#parts.log.reads.tail);
    const added = this.#add(open);
    try {
      await this.#write([{ key: Buffer.from(name), value: encodeParts(parts) }, this.#rowOf(open)]);
    } catch (error) {
      // If it may be in the log, another node leads now.
      this.#remove(name);
      throw error;
    }
    return this.#infoOf(added);
  }

  /** @throws LogError DECIDED when it has the other verdict, NOT_FOUND */
  decide({ outbox, id }: Pick<Open, 'outbox' | 'id'>, verdict: Verdict): Promise<void> {
    const name = nameOf({ outbox, id });
    return this.#step(name, async () => {
      const known = this.#known.get(name);
      if (known === undefined) {
        const first = await this.#verdictOf(name);
        if (first === verdict) return;
        if (first !== undefined) throw decided(first);
        const what = `Outbox "${outbox}" has no transaction ${JSON.stringify(id)}, or it was decided over a day ago.`;
        throw new LogError('NOT_FOUND', what);
      }
      await this.#step(refOf(known.open), async () => {
        if (verdict === 'commit') await this.#commit(name);
        else await this.#discard(name, 'rollback');
        this.#remove(name);
      });
    });
  }

  /** What became of the records of a committed transaction. The wait is no step, so it holds up nothing. */
  async delivery(transaction: Pick<Open, 'outbox' | 'id'>, waitMs: number): Promise<Delivery> {
    const name = nameOf(transaction);
    const delivery = this.#deliveries.get(name);
    // Of a commit by an earlier leader, the log only tells whether it was a repeat.
    if (delivery === undefined)
      return (await this.#verdicts.find(name))?.outcome === 'repeated' ? 'repeated' : 'pending';
    return await new Promise((resolve) => {
      const timer = this.#parts.env.timers.after(waitMs, () => resolve('pending'));
      void delivery.then((result) => {
        timer.cancel();
        resolve(result);
      });
    });
  }

  #track(name: string, delivery: Promise<Delivery>): void {
    this.#deliveries.set(name, delivery);
    if (this.#deliveries.size > TRACKED_MAX) this.#deliveries.delete(this.#deliveries.keys().next().value!);
  }

  async #commit(name: string): Promise<void> {
    const { env, log, later } = this.#parts;
    // The attempt may have been marked while it waited for its turn.
    const { open } = this.#known.get(name)!;
    // A mark is missing if an older version prepared the attempt, or a leader died between two batches of marks.
    if (open.isRepeated === true || (await this.#isRefCommitted(open))) {
      await this.#discard(name, 'repeated');
      const { outbox, ref, id } = open;
      env.logger.warn({ outbox, ref, id }, 'a commit appended nothing: its ref was committed before');
      this.#events.onRepeated();
      this.#track(name, Promise.resolve('repeated'));
      return;
    }
    const row = log.reads.streamRow(Buffer.from(name));
    if (row === undefined) throw withoutIndex();
    const parts = decodeParts((await this.#recordAt(row.last)).value);
    const verdict = [...this.#verdictRecords(name, 'commit'), this.#verdicts.recordOf(refOf(open), 'commit')];
    if (open.ref !== open.id) verdict.push(deletionOf(Buffer.from(refOf(open))));
    const commit = async (marks: readonly NewRecord[]): Promise<void> => {
      const { delivery } = await later.commit(parts, [...verdict, ...marks], TRACKED_MS);
      this.#track(name, delivery);
    };
    const others = [...this.#refs.get(refOf(open))!].filter((other) => other.open !== open && !other.open.isRepeated);
    if (others.length === 0) return await commit([]);
    // A list that is rewritten at the same time would lose the marks.
    await this.#step(LISTS_STEP, async () => {
      for (let at = 0; at < others.length; at += MARKED_MAX) {
        const marked = others.slice(at, at + MARKED_MAX).map((other) => ({ ...other.open, isRepeated: true }));
        const marks = marked.map((repeat) => this.#rowOf(repeat));
        await (at === 0 ? commit(marks) : this.#write(marks));
        // The verdict is durable, also if a further batch fails.
        this.#remove(name);
        for (const repeat of marked) this.#add(repeat);
      }
    });
  }

  /**
   * Writes a verdict that appends nothing. A node without disk space or memory for streams accepts only the deletion,
   * which frees both. The verdict is then remembered for as long as the deleted stream.
   */
  async #discard(name: string, outcome: Exclude<Outcome, 'commit'>): Promise<void> {
    const [deletion, entry] = this.#verdictRecords(name, outcome);
    try {
      await this.#write([deletion, entry]);
    } catch (error) {
      if (!LogError.is(error) || (error.code !== 'STORAGE_FULL' && error.code !== 'STREAMS_FULL')) throw error;
      await this.#write([deletion]);
    }
  }

  #verdictRecords(name: string, outcome: Outcome): readonly [deletion: NewRecord, entry: NewRecord] {
    const headers = [{ key: VERDICT_HEADER, value: Buffer.from(verdictOf(outcome)) }];
    return [deletionOf(Buffer.from(name), headers), this.#verdicts.recordOf(name, outcome)];
  }

  /** The verdict of a transaction that is not open. Undefined: there was none, or it is forgotten. */
  async #verdictOf(name: string): Promise<Verdict | undefined> {
    const remembered = await this.#verdicts.find(name);
    const row = this.#parts.log.reads.streamRow(Buffer.from(name));
    // Only a node that has lost the leadership does not know a transaction that is open in its log.
    if (row?.isDeleted === false) throw new LogError('NOT_LEADER');
    if (row !== undefined && row.last > (remembered?.offset ?? -1)) return await this.#verdictAt(row.last);
    return remembered && verdictOf(remembered.outcome);
  }

  /** Whether the ref was committed after the attempt was prepared, or within the remembered time before that. */
  async #isRefCommitted(open: Open): Promise<boolean> {
    const { reads } = this.#parts.log;
    const remembered = await this.#verdicts.find(refOf(open));
    const offset = Math.max(remembered?.offset ?? -1, reads.streamRow(Buffer.from(refOf(open)))?.last ?? -1);
    if (offset < 0) return false;
    const oldest = await reads.offsetOfTime(open.preparedMs - REMEMBERED_MS);
    if (oldest.kind !== 'offset') throw unreadable(offset, oldest.kind);
    return offset >= oldest.offset;
  }

  /** Those of an outbox whose senders are silent for too long. They are given out again if no verdict comes. */
  async takeChecks(outbox: string): Promise<readonly PreparedInfo[]> {
    await this.#loaded;
    const nowMs = this.#parts.env.clock.monotonicMs();
    const due: PreparedInfo[] = [];
    for (const known of this.#known.values()) {
      const { open, checkMs, checks } = known;
      if (checkMs > nowMs || open.outbox !== outbox) continue;
      if (open.isRepeated !== true && known !== this.#oldestWith(open)) continue;
      if (due.length === CHECKED_AT_ONCE) break;
      known.checks += 1;
      const againMs = Math.min(open.checkAfterMs, CHECK_AGAIN_MS_MIN) * 2 ** Math.min(checks, 20);
      known.checkMs = nowMs + Math.min(againMs, CHECK_AGAIN_MS_MAX);
      // As the database would say, which has its ref. Its sender may still be there, and commit it.
      if (open.isRepeated === true) this.#commitRepeat(open);
      else due.push(this.#infoOf(known));
    }
    return due;
  }

  /** The first one with its ref that is not marked. */
  #oldestWith(open: Open): Known | undefined {
    for (const known of this.#refs.get(refOf(open)) ?? []) if (known.open.isRepeated !== true) return known;
    return undefined;
  }

  #commitRepeat(open: Open): void {
    this.decide(open, 'commit').catch((error: unknown) => {
      // It is tried again with the next check.
      if (!LogError.is(error)) throw error;
    });
  }

  /** @param outbox Empty: all. */
  async list(outbox: string): Promise<readonly PreparedInfo[]> {
    await this.#loaded;
    const listed: PreparedInfo[] = [];
    for (const known of this.#known.values()) {
      if (outbox !== '' && known.open.outbox !== outbox) continue;
      if (listed.push(this.#infoOf(known)) === LISTED_MAX) break;
    }
    return listed.sort((a, b) => a.preparedMs - b.preparedMs);
  }

  /** Nothing below this offset of the log is needed any more. */
  get keptFrom(): number {
    return this.#keptFrom;
  }

  /** Once an hour. */
  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (this.#isTidying || this.#isEnded || nowMs < this.#tidyMs) return;
    this.#isTidying = true;
    this.#loaded
      .then(() => this.#tidy())
      .then(
        () => {
          this.#tidyMs = nowMs + TIDY_MS;
        },
        (error: unknown) => {
          // Any other error is a broken invariant.
          if (!LogError.is(error)) throw error;
        },
      )
      .finally(() => {
        this.#isTidying = false;
      });
  }

  /** Writes again what is open for over a day, so that the log need not keep all that came since. */
  async #tidy(): Promise<void> {
    const { reads } = this.#parts.log;
    const hasLists = LISTS.some((list) => reads.streamRow(list) !== undefined);
    if (this.#known.size === 0 && !hasLists && this.#verdicts.isEmpty) {
      this.#keptFrom = Number.POSITIVE_INFINITY;
      return;
    }
    const found = await reads.offsetOfTime(this.#nowMs - REMEMBERED_MS);
    if (found.kind !== 'offset') return;
    const { offset: from } = found;
    for (const [at, name] of [...this.#known.keys()].entries()) {
      if (at % KNOWN_AT_ONCE === 0) await this.#nextTurn();
      const row = reads.streamRow(Buffer.from(name));
      if (row !== undefined && row.last < from) await this.#step(name, () => this.#writeAgain(name, from));
    }
    for (const [at, list] of LISTS.entries()) {
      const row = reads.streamRow(list);
      if (row?.isDeleted === false && row.first < from) await this.#writeList(at);
    }
    this.#keptFrom = from;
  }

  async #writeAgain(name: string, from: number): Promise<void> {
    const row = this.#parts.log.reads.streamRow(Buffer.from(name));
    if (row === undefined || row.isDeleted || row.last >= from) return;
    const { key, value } = await this.#recordAt(row.last);
    await this.#write([{ key, value }]);
  }

  /** One after the other, and none before the open ones are known. */
  #step<T>(name: string, run: () => Promise<T>): Promise<T> {
    const before = this.#steps.get(name) ?? this.#loaded;
    const step = before.then(() => {
      if (this.#isEnded) throw new LogError('NOT_LEADER');
      return run();
    });
    const settled = step.then(
      () => undefined,
      () => undefined,
    );
    this.#steps.set(name, settled);
    void settled.then(() => {
      if (this.#steps.get(name) === settled) this.#steps.delete(name);
    });
    return step;
  }

  #add(open: Open): Known {
    const name = nameOf(open);
    this.#remove(name);
    const { clock } = this.#parts.env;
    // Of what an earlier leader has prepared, only the other clock knows the age. It may have gone back.
    const waitMs = Math.min(open.preparedMs + open.checkAfterMs - clock.nowMs(), open.checkAfterMs);
    const known: Known = { open, list: listNumber(name), checkMs: clock.monotonicMs() + waitMs, checks: 0 };
    this.#known.set(name, known);
    this.#lists[known.list]!.add(known);
    const alike = this.#refs.get(refOf(open)) ?? new Set();
    this.#refs.set(refOf(open), alike.add(known));
    return known;
  }

  #infoOf({ open, checkMs, checks }: Known): PreparedInfo {
    const { outbox, id, ref, records, preparedMs } = open;
    const waitMs = Math.round(checkMs - this.#parts.env.clock.monotonicMs());
    return { outbox, id, ref, records, preparedMs, checkMs: this.#nowMs + waitMs, checks };
  }

  #remove(name: string): void {
    const known = this.#known.get(name);
    if (known === undefined) return;
    this.#known.delete(name);
    this.#lists[known.list]!.delete(known);
    const alike = this.#refs.get(refOf(known.open));
    alike?.delete(known);
    if (alike?.size === 0) this.#refs.delete(refOf(known.open));
  }

  // The lists of open transactions.

  #rowOf(open: Open): NewRecord {
    const at = listNumber(nameOf(open));
    const written = (this.#written[at] ?? 0) + 1;
    this.#written[at] = written;
    if (written > LIST_RECORDS_MIN + (3 * this.#known.size) / LISTS.length) {
      this.#writeList(at).catch((error: unknown) => {
        // It is only longer than it has to be.
        if (!LogError.is(error)) throw error;
      });
    }
    return { key: LISTS[at]!, value: Buffer.from(JSON.stringify(open)) };
  }

  /** Writes a list anew, without those that were decided, and with those on their way to the log. */
  #writeList(at: number): Promise<void> {
    const key = LISTS[at]!;
    this.#written[at] = 0;
    return this.#step(LISTS_STEP, async () => {
      const rows = Array.from(this.#lists[at]!, ({ open }): NewRecord => {
        return { key, value: Buffer.from(JSON.stringify(open)) };
      });
      this.#written[at] = rows.length;
      await this.#write([deletionOf(key), ...rows]);
    });
  }

  async #load(): Promise<void> {
    const { env } = this.#parts;
    for (let at = 0; at < LISTS.length && !this.#isEnded; ) {
      try {
        await this.#nextTurn();
        await this.#loadList(at);
        at += 1;
      } catch (error) {
        if (!LogError.is(error)) throw error;
        env.logger.warn({ err: error }, 'the open transactions of outboxes cannot be read; retrying');
        await new Promise<void>((resolve) => env.timers.after(RETRY_MS, resolve));
      }
    }
    const byAge = [...this.#known].sort(([a, { open }], [b, { open: other }]) => {
      return open.preparedMs - other.preparedMs || (a < b ? -1 : 1);
    });
    for (const [at, [name, known]] of byAge.entries()) {
      if (at % KNOWN_AT_ONCE === 0) await this.#nextTurn();
      const alike = this.#refs.get(refOf(known.open))!;
      // To the end of both.
      this.#known.delete(name);
      this.#known.set(name, known);
      alike.delete(known);
      alike.add(known);
    }
  }

  async #loadList(at: number): Promise<void> {
    const { reads } = this.#parts.log;
    const list = LISTS[at]!;
    if (!reads.hasStreams) throw withoutIndex();
    const row = reads.streamRow(list);
    if (row === undefined || row.isDeleted) return;
    let written = 0;
    for (let behind = row.first - 1; behind < row.last; ) {
      const offsets = await offsetsBehind(reads, list, behind);
      await readAt(reads, offsets, ({ value }) => {
        written += 1;
        const open = JSON.parse(Buffer.from(value).toString()) as Open;
        if (reads.streamRow(Buffer.from(nameOf(open)))?.isDeleted === false) this.#add(open);
      });
      behind = offsets.at(-1) ?? row.last;
    }
    this.#written[at] = written;
  }

  async #verdictAt(offset: number): Promise<Verdict> {
    const { headers } = await this.#recordAt(offset);
    const verdict = headers.find(({ key }) => key === VERDICT_HEADER);
    return Buffer.from(verdict!.value).toString() as Verdict;
  }

  async #recordAt(offset: number): Promise<DecodedRecord> {
    const found: DecodedRecord[] = [];
    await readAt(this.#parts.log.reads, [offset], (record) => found.push(record));
    return found[0]!;
  }

  async #write(records: readonly NewRecord[]): Promise<void> {
    const batch = encodeRecordBatch(records, { nowMs: this.#nowMs, crc32c });
    answerOf(await this.#parts.log.append(batch, readBatchHeader(batch), undefined), undefined, batch);
  }
}

function decided(verdict: Verdict): LogError {
  const what = verdict === 'commit' ? 'was committed: its records are in their topics, or will be' : 'was rolled back';
  return new LogError('DECIDED', `The transaction ${what}.`);
}

/** Minutes and lists have no slash in their names. */
function nameOf({ outbox, id }: Pick<Open, 'outbox' | 'id'>): string {
  return `${outbox}/${id}`;
}

/** No transaction has such a name, because an id has no equals sign. */
function refOf({ outbox, ref }: Pick<Open, 'outbox' | 'ref'>): string {
  return `${outbox}/=${ref}`;
}

function verdictOf(outcome: Outcome): Verdict {
  return outcome === 'rollback' ? 'rollback' : 'commit';
}

function listNumber(name: string): number {
  return crc32c(Buffer.from(name)) % LISTS.length;
}

export function encodeParts(parts: readonly PreparedPart[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { target, batch } of parts) {
    writer.varint(target);
    writer.blob(batch);
  }
  return writer.finish();
}

export function decodeParts(bytes: Uint8Array): readonly PreparedPart[] {
  const reader = new ByteReader(bytes);
  const parts: PreparedPart[] = [];
  while (!reader.isAtEnd) parts.push({ target: reader.varint(), batch: reader.blob() });
  return parts;
}
