/**
 * Which records a queue could give out next: those that wait for another delivery, once they are due, and new ones in
 * the order of the log. It is memory of the leader, and only a hint: applying a take gives what is really free.
 */
import { type Due, DueQueue } from '../../base/due-queue.ts';
import { Fifo } from '../../base/fifo.ts';
import { isFree, type OffsetRange, type OpenRecord, offsetsOf, type Queue, type WantedRange } from './machine/index.ts';

export interface CandidatesParts {
  /** See oneATurn(): many queues may read at the same time. */
  nextTurn(): Promise<void>;
  queue(): Queue | undefined;
  /** Something can be given out. These records are no work: markers, and what was deleted. */
  found(noWork: readonly OffsetRange[]): void;
}

/** Postponed jobs are looked up so long before their time: a million of them may be due next month. */
const WINDOW_MS = 10_000;
/** Jobs that are looked up, or become free, in one piece of work. */
const JOBS_AT_ONCE = 2_000;

export class Candidates {
  readonly #parts: CandidatesParts;
  /** Free now, since a worker returned or lost them. */
  readonly #returned = new Fifo<number>();
  /** Free now, since their time has come. */
  readonly #due = new Fifo<number>();
  #isTurnOfDue = false;
  /** They wait for their time. `order` is their offset. */
  readonly #later = new DueQueue<Due>();
  /** Postponed jobs that are due before are in the lists above. */
  #knownUntilMs = 0;
  /** Those below `offset` are there already if they are due before `untilMs`. */
  #lookup: { readonly offset: number; readonly untilMs: number } | undefined;
  /** New records below it are on their way to a worker, or were given. */
  #cursor = 0;

  constructor(parts: CandidatesParts) {
    this.#parts = parts;
    for (const [order, { worker, dueMs }] of parts.queue()?.open ?? []) {
      if (worker === undefined) this.#later.push({ dueMs, order });
    }
  }

  /** A record that waits for another delivery, or was not given after all. */
  add(offset: number, dueMs = 0): void {
    const { offset: seen = 0, untilMs = 0 } = this.#lookup ?? {};
    const knownUntilMs = offset < seen ? untilMs : this.#knownUntilMs;
    if (dueMs >= knownUntilMs && this.#parts.queue()?.postponed.has(offset) === true) return;
    if (dueMs === 0) this.#returned.push(offset);
    else this.#later.push({ dueMs, order: offset });
  }

  /** When the next record that waits is due, in ms since the epoch. */
  get nextDueMs(): number | undefined {
    return this.freeCount > 0 ? 0 : this.#later.first?.dueMs;
  }

  /** Looks for more. Resolves when something may have been found; undefined: there is nothing to wait for. */
  look(): Promise<void> | undefined {
    return undefined;
  }

  /** Whether there is something to give out. */
  has(tail: number, nowMs: number, isFull: boolean): boolean {
    return this.isDue(nowMs) || (!isFull && this.#from() < tail);
  }

  /** How many there are, without those that wait for their time. */
  count(tail: number, nowMs: number): number {
    return this.countDue(nowMs) + Math.max(0, tail - this.#from());
  }

  protected isDue(nowMs: number): boolean {
    const { nextDueMs } = this;
    return nextDueMs !== undefined && nextDueMs <= nowMs;
  }

  /** About: a part of many that are due at once. */
  protected countDue(nowMs: number): number {
    this.#ripen(nowMs);
    return this.freeCount;
  }

  protected get freeCount(): number {
    return this.#returned.length + this.dueCount;
  }

  protected get dueCount(): number {
    return this.#due.length;
  }

  protected addDue(offset: number): void {
    this.#due.push(offset);
  }

  protected takeDue(): number | undefined {
    return this.#due.shift();
  }

  /** Whether others of its key have to be settled first. */
  protected isHeldBack(_offset: number): boolean {
    return false;
  }

  /** In turn, so that what comes back does not wait for a hundred thousand that are due. */
  #takeFree(): number | undefined {
    this.#isTurnOfDue = !this.#isTurnOfDue;
    if (this.#isTurnOfDue) return this.takeDue() ?? this.#takeReturned();
    return this.#takeReturned() ?? this.takeDue();
  }

  #takeReturned(): number | undefined {
    for (let offset = this.#returned.shift(); offset !== undefined; offset = this.#returned.shift()) {
      if (!this.isHeldBack(offset)) return offset;
      this.addDue(offset);
    }
    return undefined;
  }

  /** Whether more of them take too much memory. */
  protected get isCrowded(): boolean {
    return false;
  }

  /**
   * A record that was given out before, and waits.
   * @param isWanted If not, the caller has made sure that it comes again, or never.
   * @returns undefined: there is none among those that were looked at.
   */
  takeWaiting(nowMs: number, isWanted: (offset: number, record: OpenRecord) => boolean): number | undefined {
    for (let left = JOBS_AT_ONCE; left > 0; left -= 1) {
      const offset = this.#takeFree();
      if (offset === undefined) return undefined;
      const queue = this.#parts.queue();
      const record = queue?.find(offset);
      if (record === undefined ? queue?.isDispatched(offset) !== false : !isFree(record)) continue;
      // It was postponed meanwhile.
      if (record !== undefined && record.dueMs > nowMs) this.add(offset, record.dueMs);
      else if (record === undefined || isWanted(offset, record)) return offset;
    }
    return undefined;
  }

  /** New records, at most `max`. */
  takeNew(max: number, tail: number): readonly WantedRange[] {
    const ranges: { first: number; last: number; keyHash: 0; after: -1 }[] = [];
    const { ahead } = this.#parts.queue() ?? {};
    const next = (offset: number): number => ahead?.nextOutside(offset) ?? offset;
    let offset = next(this.#from());
    for (let left = max; left > 0 && offset < tail; left -= 1, offset = next(offset + 1)) {
      const range = ranges.at(-1);
      if (range?.last === offset - 1) range.last = offset;
      else ranges.push({ first: offset, last: offset, keyHash: 0, after: -1 });
    }
    this.#cursor = offset;
    return ranges;
  }

  /** What became of records that were taken from here. */
  chosen(ranges: readonly WantedRange[], isDispatched: (offset: number) => boolean): void {
    for (const offset of offsetsOf(ranges)) if (!isDispatched(offset)) this.add(offset);
  }

  /** To be called before records are settled. @returns what to call after that. */
  settling(_ranges: readonly OffsetRange[]): () => void {
    return () => undefined;
  }

  /** This node leads no more. */
  end(): void {}

  /** To be called at first, and every TICK_MS. @param _isTrimmed Records were removed before they were settled. */
  tick(_isTrimmed: boolean, nowMs: number): void {
    if (this.#lookup === undefined && nowMs + WINDOW_MS / 2 >= this.#knownUntilMs) void this.#lookUp(nowMs + WINDOW_MS);
  }

  /** Finds the postponed jobs that are due soon. A million of them may be due at once. */
  async #lookUp(untilMs: number): Promise<void> {
    let next: number | undefined = this.#lookUpSome(0, untilMs);
    while (next !== undefined) {
      this.#lookup = { offset: next, untilMs };
      await this.#parts.nextTurn();
      next = this.#lookUpSome(next, untilMs);
      this.#parts.found([]);
    }
    this.#lookup = undefined;
    this.#knownUntilMs = untilMs;
  }

  /** @returns the offset with which to go on. */
  #lookUpSome(from: number, untilMs: number): number | undefined {
    let left = JOBS_AT_ONCE;
    for (const { offset, timeMs } of this.#parts.queue()?.postponed.within(this.#knownUntilMs, untilMs, from) ?? []) {
      if (left === 0) return offset;
      left -= 1;
      this.#later.push({ dueMs: timeMs, order: offset });
    }
    return undefined;
  }

  #from(): number {
    return Math.max(this.#cursor, this.#parts.queue()?.next ?? 0);
  }

  /** Records whose time has come are free now. */
  #ripen(nowMs: number): void {
    for (let left = JOBS_AT_ONCE; left > 0 && !this.isCrowded; left -= 1) {
      const { first } = this.#later;
      if (first === undefined || first.dueMs > nowMs) return;
      this.#later.pop();
      this.addDue(first.order);
    }
  }
}
