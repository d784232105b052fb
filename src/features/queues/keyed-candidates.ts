/**
 * Which records a queue could give out next when keys take turns. It reads the log ahead of what is given out, and so
 * knows the records of each key. All of it is memory of the leader: a new one reads the log again, from the first
 * record that was not given, and gives out what it has found so far.
 *
 * With an order, the next record of a key follows when the one before it is settled. With a limit, it follows while
 * fewer than that many of its key are with workers. Applying a take checks both again.
 */
import { Fifo } from '../../base/fifo.ts';
import type { TopicLog } from '../../node/index.ts';
import {
  type DecodedHeader,
  firstLeftBy,
  hasPlainRecords,
  LogError,
  markerIn,
  QUEUE_AHEAD_MAX,
  readBatchHeader,
  visitKeys,
} from '../../protocol/index.ts';
import { Candidates, type CandidatesParts } from './candidates.ts';
import { keyHashOf } from './key-hash.ts';
import { type OffsetRange, offsetsOf, type Queue, type WantedRange } from './machine/index.ts';

export interface KeyRules {
  readonly isOrdered: boolean;
  /** Records of a key that workers may have at a time; 0: any number. */
  readonly perKey: number;
  /** Records of a key that are given out in a second. */
  readonly ratePerKey?: number | undefined;
}

interface Turn {
  readonly keyHash: number;
  /** Records that were never given, in the order of the log, from `at` on. */
  offsets: number[];
  at: number;
  /** The newest one that was given out, or is on its way to a worker. -1: none that matters. */
  last: number;
  /** How many are on their way to a worker. */
  chosen: number;
  /** They wait for another delivery, and for no time. Undefined: there never were any. */
  retries: Fifo<number> | undefined;
  /** By the rate, none goes before. */
  restsUntilMs: number;
}

interface FoundRecord {
  readonly offset: number;
  readonly keyHash: number;
  /** Of a record without a value. */
  readonly headers: readonly DecodedHeader[];
}

export interface KeyedParts extends CandidatesParts {
  readonly rules: KeyRules;
  readonly reads: TopicLog['reads'];
}

const NO_HEADERS: readonly DecodedHeader[] = [];
const READ_BYTES = 256 * 1024;
/** Records that are learned, and keys that are looked at, in one piece of work. */
const RECORDS_AT_ONCE = 2_000;
const TURNS_AT_ONCE = 5_000;
/** Records that are known in advance. A key counts as many of them as it takes memory. */
const KNOWN_MAX = 4_000_000;
const RECORDS_PER_KEY = 32;
/** Keys whose records are due for another delivery. */
const RETRYING_MAX = 100_000;

export class KeyedCandidates extends Candidates {
  readonly #parts: KeyedParts;
  readonly #turns = new Map<number, Turn>();
  /** Those with a new record that could be given out, the next one first. */
  readonly #free = new Set<Turn>();
  /** The same, with one that was given out before. */
  readonly #retrying = new Set<Turn>();
  /** How many of those all keys have. */
  #retries = 0;
  /** Those that may have nothing left. */
  readonly #touched = new Set<Turn>();
  /** The log was trimmed: what held keys back may be gone. */
  #isSweepDue = false;
  #isSweeping = false;
  /** Which key has a record that was not given. */
  readonly #places = new Places();
  /** Records that are on their way to a worker. */
  readonly #chosen = new Map<number, Turn>();
  /** How many records were never given. */
  #known = 0;
  /** Those below it are known, or were given. */
  #seen = 0;
  #reading: Promise<void> | undefined;
  #isEnded = false;
  /** Too many gaps lie between given records, and nothing in the oldest gaps can go now. */
  #isHeldBack = false;
  /** Keys that have used up their rate, the first one to go on first. */
  #resting: Turn[] = [];
  #nowMs = 0;
  /** Records that were given out before a rule needed their keys, and then the shares of those. */
  readonly #unkeyed = new Set<number>();
  readonly #learned = new Map<number, number>();
  /** Postponed jobs from this offset on are not known yet. Undefined: all are, or no rule needs them. */
  #postponedFrom: number | undefined;

  constructor(parts: KeyedParts) {
    super(parts);
    this.#parts = parts;
    this.#postponedFrom = parts.rules.isOrdered ? 0 : undefined;
    for (const [offset, { keyHash }] of parts.queue()?.open ?? []) {
      if (parts.rules.isOrdered && keyHash === 0) this.#unkeyed.add(offset);
      const turn = this.#turn(keyHash);
      turn.last = Math.max(turn.last, offset);
    }
  }

  override look(): Promise<void> | undefined {
    const isFull = this.#known + this.#turns.size * RECORDS_PER_KEY >= KNOWN_MAX;
    if (this.#reading === undefined && !this.#isEnded && !isFull && this.#from() < this.#parts.reads.tail) {
      this.#reading = this.#read().then((isRead) => {
        this.#reading = undefined;
        // Otherwise the next request tries again.
        if (isRead) this.look();
      });
    }
    return this.#hasNew ? undefined : this.#reading;
  }

  /** There may be keys without records among the free ones. */
  get #hasNew(): boolean {
    return this.#known > 0 && this.#free.size > 0;
  }

  override get nextDueMs(): number | undefined {
    const times = [super.nextDueMs, this.#resting[0]?.restsUntilMs].filter((time) => time !== undefined);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  override has(_tail: number, nowMs: number, isFull: boolean): boolean {
    this.#goOn(nowMs);
    return this.isDue(nowMs) || (!isFull && !this.#isHeldBack && this.#hasNew);
  }

  override count(_tail: number, nowMs: number): number {
    this.#goOn(nowMs);
    return this.countDue(nowMs) + Math.min(this.#known, this.#free.size * this.#each);
  }

  /** Records of a key that may go at the same time. */
  get #each(): number {
    const { isOrdered, perKey } = this.#parts.rules;
    return isOrdered ? 1 : perKey || Number.MAX_SAFE_INTEGER;
  }

  override add(offset: number, dueMs = 0): void {
    super.add(offset, dueMs);
    // No worker has it: another one of its key may go.
    this.#release(this.#keyHashOf(offset));
  }

  override takeWaiting(...args: Parameters<Candidates['takeWaiting']>): number | undefined {
    const offset = super.takeWaiting(...args);
    if (offset !== undefined) this.#choose(offset, this.#turn(this.#keyHashOf(offset)));
    return offset;
  }

  protected override isHeldBack(offset: number): boolean {
    return !this.#hasPlace(this.#turn(this.#keyHashOf(offset)));
  }

  protected override addDue(offset: number): void {
    const turn = this.#turn(this.#keyHashOf(offset));
    turn.retries ??= new Fifo();
    turn.retries.push(offset);
    this.#retries += 1;
    this.#retrying.add(turn);
  }

  /** Keys take turns here too. */
  protected override takeDue(): number | undefined {
    for (const turn of this.#retrying) {
      this.#retrying.delete(turn);
      // It goes on when there is a place: see #release.
      const offset = this.#hasPlace(turn) ? turn.retries?.shift() : undefined;
      if (offset === undefined) continue;
      this.#retries -= 1;
      if (hasRetries(turn)) this.#retrying.add(turn);
      return offset;
    }
    return undefined;
  }

  protected override get dueCount(): number {
    return Math.min(this.#retries, this.#retrying.size * this.#each);
  }

  protected override get isCrowded(): boolean {
    return this.#retrying.size >= RETRYING_MAX;
  }

  override takeNew(max: number): readonly WantedRange[] {
    const queue = this.#parts.queue();
    if (queue === undefined || max <= 0) return [];
    const isLimited = queue.ahead.runCount >= QUEUE_AHEAD_MAX;
    const chosen: WantedRange[] = [];
    for (const turn of isLimited ? this.#oldest(queue, max) : this.#next()) {
      const offset = this.#firstOf(turn, queue);
      if (offset === undefined || !this.#mayGo(turn, queue)) continue;
      chosen.push({ first: offset, last: offset, ...this.#claim(turn) });
      turn.at += 1;
      turn.last = offset;
      this.#known -= 1;
      this.#choose(offset, turn);
      this.#free.add(turn);
      if (chosen.length === max) break;
    }
    this.#isHeldBack = isLimited && chosen.length === 0;
    return chosen;
  }

  /** Keys in turn: one that is free again after its turn goes to the end of the line. */
  *#next(): Generator<Turn> {
    let visits = 0;
    for (const turn of this.#free) {
      if (visits === TURNS_AT_ONCE) return;
      visits += 1;
      this.#free.delete(turn);
      this.#touched.add(turn);
      yield turn;
    }
  }

  /** The keys of the oldest records that were not given. */
  *#oldest(queue: Queue, count: number): Generator<Turn> {
    let [at, left] = [queue.next, count];
    for (const { first, last } of queue.ahead.runs) {
      for (; at < first; at += 1, left -= 1) {
        if (left === 0) return;
        const turn = this.#places.get(at);
        if (turn !== undefined && this.#firstOf(turn, queue) === at) yield turn;
      }
      at = last + 1;
    }
  }

  override chosen(ranges: readonly WantedRange[], isDispatched: (offset: number) => boolean): void {
    // The last one first, so that they stand in order again.
    for (const { first: offset, after } of ranges.toReversed()) {
      const turn = this.#chosen.get(offset);
      if (turn === undefined) {
        if (!isDispatched(offset)) this.add(offset);
        continue;
      }
      this.#chosen.delete(offset);
      turn.chosen -= 1;
      this.#touched.add(turn);
      if (isDispatched(offset)) continue;
      if (this.#parts.queue()?.isDispatched(offset) !== false) {
        // It was given out before.
        this.add(offset);
        continue;
      }
      turn.offsets.splice(turn.at, 0, offset);
      turn.last = after;
      this.#known += 1;
      this.#free.add(turn);
    }
  }

  override settling(ranges: readonly OffsetRange[]): () => void {
    const shares = new Set(offsetsOf(ranges).map((offset) => this.#keyHashOf(offset)));
    return () => {
      for (const keyHash of shares) this.#release(keyHash);
    };
  }

  override end(): void {
    this.#isEnded = true;
  }

  override tick(isTrimmed: boolean, nowMs: number): void {
    super.tick(isTrimmed, nowMs);
    this.#goOn(nowMs);
    const queue = this.#parts.queue();
    if (queue === undefined) return;
    const touched = [...this.#touched];
    this.#touched.clear();
    for (const turn of touched) this.#tidy(turn, queue);
    this.#isSweepDue ||= isTrimmed;
    if (this.#isSweepDue && !this.#isSweeping) void this.#sweep();
    this.#places.forgetBelow(queue.next);
  }

  async #sweep(): Promise<void> {
    this.#isSweepDue = false;
    this.#isSweeping = true;
    let visits = 0;
    for (const turn of this.#turns.values()) {
      if (visits % TURNS_AT_ONCE === 0) await this.#parts.nextTurn();
      visits += 1;
      const queue = this.#parts.queue();
      if (queue === undefined || this.#isEnded) break;
      this.#tidy(turn, queue);
    }
    this.#isSweeping = false;
  }

  #tidy(turn: Turn, queue: Queue): void {
    // What holds it back brings it here again when that is over: see #release.
    if (!this.#hasPlace(turn)) return;
    const mayGo = this.#mayGo(turn, queue);
    if (mayGo || hasRetries(turn)) this.#reopen(turn);
    const isIdle = turn.chosen === 0 && !hasRetries(turn) && this.#firstOf(turn, queue) === undefined;
    if (!isIdle || !mayGo) return;
    this.#turns.delete(turn.keyHash);
    this.#free.delete(turn);
  }

  #from(): number {
    return Math.max(this.#seen, this.#parts.queue()?.next ?? 0, this.#parts.reads.earliest);
  }

  /** @returns whether there may be more. */
  async #read(): Promise<boolean> {
    while (this.#postponedFrom !== undefined) await this.#learnPostponed(this.#postponedFrom);
    if (this.#unkeyed.size > 0) await this.#learnKeys();
    const from = this.#from();
    const outcome = await this.#parts.reads.read(from, READ_BYTES);
    if (outcome.kind !== 'batches') return outcome.kind === 'trimmed';
    const noWork: OffsetRange[] = [];
    let next = from;
    // Offsets without a record were erased.
    const goTo = (offset: number): void => {
      if (offset > next) noWork.push({ first: next, last: offset - 1 });
      next = Math.max(next, offset + 1);
    };
    for (const batch of outcome.batches) await this.#learn(batch, from, noWork, goTo);
    goTo(outcome.nextOffset);
    this.#seen = outcome.nextOffset;
    this.#parts.found(noWork);
    return true;
  }

  /** The next record of their keys waits for them. */
  async #learnPostponed(from: number): Promise<void> {
    await this.#parts.nextTurn();
    this.#postponedFrom = undefined;
    let visits = 0;
    for (const { offset, keyHash } of this.#parts.queue()?.postponed.from(from) ?? []) {
      if (visits === RECORDS_AT_ONCE) {
        this.#postponedFrom = offset;
        return;
      }
      visits += 1;
      if (keyHash === 0) this.#unkeyed.add(offset);
      const turn = this.#turn(keyHash);
      turn.last = Math.max(turn.last, offset);
    }
  }

  /** A new rule also holds for the records that workers have already. */
  async #learnKeys(): Promise<void> {
    for (const wanted of this.#unkeyed) {
      const outcome = this.#isEnded ? undefined : await this.#parts.reads.read(wanted, READ_BYTES);
      for (const batch of outcome?.kind === 'batches' ? outcome.batches : []) {
        await this.#parts.nextTurn();
        for (const { offset, keyHash } of this.#recordsOf(batch)) {
          if (!this.#unkeyed.delete(offset) || keyHash === 0) continue;
          this.#learned.set(offset, keyHash);
          const turn = this.#turn(keyHash);
          turn.last = Math.max(turn.last, offset);
        }
      }
    }
    // Those that are left were erased.
    this.#unkeyed.clear();
  }

  async #learn(batch: Uint8Array, from: number, noWork: OffsetRange[], goTo: (offset: number) => void): Promise<void> {
    await this.#parts.nextTurn();
    for (const [at, { offset, keyHash, headers }] of this.#recordsOf(batch).entries()) {
      if (at % RECORDS_AT_ONCE === RECORDS_AT_ONCE - 1) await this.#parts.nextTurn();
      goTo(offset);
      if (offset < from || this.#parts.queue()?.isDispatched(offset) !== false) continue;
      const turn = this.#turn(keyHash);
      const marker = offset >= this.#parts.reads.markersFrom ? markerIn(headers) : undefined;
      if (marker === undefined) {
        this.#put(turn, offset);
        continue;
      }
      noWork.push({ first: offset, last: offset });
      const end = marker === 'delete' ? offset : firstLeftBy({ headers });
      const waiting = turn.offsets.slice(turn.at);
      turn.offsets = waiting.filter((other) => other >= end);
      turn.at = 0;
      this.#known -= waiting.length - turn.offsets.length;
      for (const other of waiting) if (other < end) noWork.push({ first: other, last: other });
    }
  }

  /** Records that cannot be read have no key. */
  #recordsOf(batch: Uint8Array): readonly FoundRecord[] {
    try {
      if (hasPlainRecords(batch)) {
        const found: FoundRecord[] = [];
        visitKeys(batch, (record) => {
          const { offset, key } = record;
          const headers = record.isTombstone ? record.headers : NO_HEADERS;
          found.push({ offset, keyHash: keyHashOf(key), headers });
        });
        return found;
      }
    } catch (error) {
      if (!LogError.is(error)) throw error;
    }
    const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
    return offsetsOf([{ first: baseOffset, last: baseOffset + lastOffsetDelta }]).map((offset) => {
      return { offset, keyHash: 0, headers: NO_HEADERS };
    });
  }

  #put(turn: Turn, offset: number): void {
    turn.offsets.push(offset);
    this.#places.set(offset, turn);
    this.#known += 1;
    this.#free.add(turn);
  }

  #turn(keyHash: number): Turn {
    let turn = this.#turns.get(keyHash);
    if (turn === undefined) {
      turn = { keyHash, offsets: [], at: 0, last: -1, chosen: 0, retries: undefined, restsUntilMs: 0 };
      this.#turns.set(keyHash, turn);
    }
    return turn;
  }

  /** Of a record that is open; 0: it has none, or there is no rule that needs it. */
  #keyHashOf(offset: number): number {
    return this.#learned.get(offset) ?? this.#parts.queue()?.find(offset)?.keyHash ?? 0;
  }

  #claim({ keyHash, last }: Turn): Pick<WantedRange, 'keyHash' | 'after'> {
    return { keyHash, after: keyHash !== 0 && this.#parts.rules.isOrdered ? last : -1 };
  }

  /** The first record that was not given. */
  #firstOf(turn: Turn, queue: Queue): number | undefined {
    while (turn.at < turn.offsets.length && queue.isDispatched(turn.offsets[turn.at]!)) {
      turn.at += 1;
      this.#known -= 1;
    }
    // Moves the rest now and then, not each time.
    if (turn.at > 32 && turn.at * 2 > turn.offsets.length) {
      turn.offsets = turn.offsets.slice(turn.at);
      turn.at = 0;
    }
    return turn.offsets[turn.at];
  }

  #mayGo(turn: Turn, queue: Queue): boolean {
    if (turn.keyHash === 0) return true;
    const isNext = !this.#parts.rules.isOrdered || turn.last < 0 || queue.isDecided(turn.last);
    return isNext && this.#hasPlace(turn);
  }

  #hasPlace({ keyHash, chosen, restsUntilMs }: Turn): boolean {
    const { perKey } = this.#parts.rules;
    if (restsUntilMs > this.#nowMs) return false;
    return keyHash === 0 || perKey === 0 || (this.#parts.queue()?.leasedOfKey(keyHash) ?? 0) + chosen < perKey;
  }

  /** A record of the key goes to a worker. */
  #choose(offset: number, turn: Turn): void {
    // It may be chosen twice: one that was woken before its time is in two lists.
    if (!this.#chosen.has(offset)) turn.chosen += 1;
    this.#chosen.set(offset, turn);
    const { ratePerKey } = this.#parts.rules;
    if (ratePerKey === undefined || turn.keyHash === 0) return;
    turn.restsUntilMs = this.#nowMs + 1_000 / ratePerKey;
    this.#resting.push(turn);
  }

  #goOn(nowMs: number): void {
    this.#nowMs = nowMs;
    const restMs = 1_000 / (this.#parts.rules.ratePerKey ?? 1);
    // All rest for the same time, so they are in order. The clock may have gone back.
    const end = this.#resting.findIndex(({ restsUntilMs: ms }) => nowMs < ms && ms <= nowMs + restMs);
    for (const turn of this.#resting.splice(0, end < 0 ? this.#resting.length : end)) {
      turn.restsUntilMs = 0;
      this.#touched.add(turn);
      this.#reopen(turn);
    }
  }

  /** A record of the key was settled, or lost its worker. */
  #release(keyHash: number): void {
    const turn = this.#turns.get(keyHash);
    if (turn === undefined) return;
    this.#touched.add(turn);
    this.#reopen(turn);
  }

  #reopen(turn: Turn): void {
    this.#isHeldBack = false;
    if (hasRetries(turn)) this.#retrying.add(turn);
    if (turn.at < turn.offsets.length) this.#free.add(turn);
  }
}

function hasRetries({ retries }: Turn): boolean {
  return retries !== undefined && retries.length > 0;
}

/** Offsets of one array. */
const PLACES = 4_096;

class Places {
  readonly #chunks = new Map<number, (Turn | undefined)[]>();

  get(offset: number): Turn | undefined {
    return this.#chunks.get(Math.floor(offset / PLACES))?.[offset % PLACES];
  }

  set(offset: number, turn: Turn): void {
    const number = Math.floor(offset / PLACES);
    let chunk = this.#chunks.get(number);
    if (chunk === undefined) {
      chunk = new Array<Turn | undefined>(PLACES).fill(undefined);
      this.#chunks.set(number, chunk);
    }
    chunk[offset % PLACES] = turn;
  }

  forgetBelow(offset: number): void {
    for (const number of this.#chunks.keys()) {
      if ((number + 1) * PLACES > offset) return;
      this.#chunks.delete(number);
    }
  }
}
