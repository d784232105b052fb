/** What one reader must get from one partition, from a start or seek on. */
import type { LogRecord, StartAt, SubscribeOptions } from '../../../src/client/index.ts';
import type { Entry } from './topic-model.ts';
import type { World } from './world.ts';

/** An offset that the manual determines only within bounds, both inclusive. */
export interface Range {
  readonly low: number;
  readonly high: number;
}

export function hull(...ranges: readonly (Range | undefined)[]): Range {
  const known = ranges.filter((range) => range !== undefined);
  return { low: Math.min(...known.map(({ low }) => low)), high: Math.max(...known.map(({ high }) => high)) };
}

export function exactly(offset: number): Range {
  return { low: offset, high: offset };
}

export function isWithin(offset: number, range: Range | undefined): boolean {
  return range !== undefined && offset >= range.low && offset <= range.high;
}

export interface Rules extends Pick<SubscribeOptions, 'onTrimmed' | 'onUndecodable' | 'markers'> {
  readonly name: string;
  /** False if several loops share the subscription. */
  readonly isOrdered: boolean;
}

export class Track {
  readonly partition: number;
  readonly delivered: Set<number> = new Set();
  readonly handled: Set<number> = new Set();
  readonly #world: World;
  readonly #rules: Rules;
  readonly #low: number;
  readonly #highest: () => number;
  #high: number | undefined;
  #last = -1;

  /** It begins within `known`, or at `start` if that is given. */
  constructor(world: World, rules: Rules, partition: number, start: StartAt | undefined, known?: Range) {
    const { topic } = world;
    this.#world = world;
    this.#rules = rules;
    this.partition = partition;
    this.#low = hull(known, start && exactly(topic.lowestStart(start, partition))).low;
    this.#highest = () => hull(known, start && exactly(topic.highestStart(start, partition))).high;
  }

  get start(): Range {
    return { low: this.#low, high: this.#high ?? this.#highest() };
  }

  get hasStarted(): boolean {
    return this.#high !== undefined;
  }

  /** Called when the client knows its start, which later appends therefore do not move. */
  onStarted(): void {
    this.#high ??= this.#highest();
  }

  /** Whether the reader may pass this offset without a delivery. */
  #mayPass(offset: number): boolean {
    const { topic } = this.#world;
    const { entries, oldBelow } = topic.partitions[this.partition]!;
    const { text, marker, isUndecodable, isObsolete } = entries[offset]!;
    const { markers, onUndecodable = 'error', onTrimmed } = this.#rules;
    if (!isDelivered(marker, markers)) return true;
    if (isUndecodable === true && onUndecodable !== 'error') return true;
    if (isObsolete === true && (topic.kind === 'compacted' || offset < oldBelow)) return true;
    if (topic.kind === 'compacted' && text === '' && offset < oldBelow) return true;
    return onTrimmed === 'earliest' && offset < topic.trimmedBelow(this.partition);
  }

  /** The first offset from `from` on that the reader must get and `passed` lacks, or else the tail. */
  firstDue(from: number, passed: ReadonlySet<number> = new Set()): number {
    const tail = this.#world.topic.partitions[this.partition]!.entries.length;
    let offset = from;
    while (offset < tail && (passed.has(offset) || this.#mayPass(offset))) offset++;
    return offset;
  }

  /** Like firstDue(), but it also stops at a record that the reader skips or parks. */
  firstShown(from: number): number {
    const { entries, oldBelow } = this.#world.topic.partitions[this.partition]!;
    const due = this.firstDue(from);
    const isSkipped = ({ isUndecodable, isObsolete }: Entry, offset: number) =>
      offset >= Math.max(from, oldBelow) && offset < due && isUndecodable === true && isObsolete !== true;
    return entries.some(isSkipped) ? entries.findIndex(isSkipped) : due;
  }

  /** The position of a reader that has passed these records. */
  positionAfter(passed: ReadonlySet<number>): Range {
    const { start } = this;
    const high = this.firstDue(start.high, passed);
    let low = start.low;
    // With several loops, a record that may be passed can still wait in the batch of a slower one.
    if (!this.#rules.isOrdered) while (passed.has(low)) low++;
    else for (const offset of passed) if (offset < high) low = Math.max(low, offset + 1);
    return { low, high };
  }

  receive({ offset, key, value, marker }: LogRecord<unknown, unknown>): void {
    const { check, topic } = this.#world;
    const { name, isOrdered, markers } = this.#rules;
    const got = `${name} got ${this.partition}/${offset}`;
    const entry = topic.partitions[this.partition]!.entries[offset];
    this.onStarted();
    const text = JSON.stringify(value) ?? '';
    const isSame = entry !== undefined && key === entry.key && text === entry.text && marker === entry.marker;
    check(isSame, () => `${got} with other contents`);
    check(isDelivered(marker, markers), () => `${got}, a marker`);
    check(offset >= this.#low, () => `${got}, before its start ${this.#low}`);
    check(!this.delivered.has(offset), () => `${got} twice`);
    if (isOrdered) {
      const due = this.firstDue(Math.max(this.start.high, this.#last + 1));
      check(offset > this.#last && offset <= due, () => `${got} instead of ${due}`);
    }
    this.#last = offset;
    this.delivered.add(offset);
  }

  /** Expects the records from this offset on again. */
  repeatFrom(offset: number): void {
    for (const each of this.delivered) if (each >= offset) this.delivered.delete(each);
    this.#last = offset - 1;
  }

  /** Checks an error that has ended the iteration at this partition. */
  checkFailure(code: string, offset: number | undefined): void {
    const { check, topic } = this.#world;
    const { name, isOrdered, onTrimmed = 'error', onUndecodable = 'error' } = this.#rules;
    const position = this.positionAfter(this.delivered);
    const failed = `${name} failed with ${code} in partition ${this.partition} at ${offset}`;
    if (code === 'TRIMMED') {
      const isBelowTrim = onTrimmed === 'error' && position.low < topic.trimmedBelow(this.partition);
      check(isBelowTrim || topic.mayLackTombstone(this.partition, position.low), () => failed);
      return;
    }
    const isUndecodable = topic.partitions[this.partition]!.entries[offset!]?.isUndecodable === true;
    check(code === 'INVALID' && onUndecodable === 'error' && isUndecodable, () => failed);
    check(!isOrdered || offset! <= position.high, () => `${failed}, without delivering ${position.high}`);
  }

  /** Notes the undecodable records that the reader has passed for certain. */
  end(): void {
    const { topic, toBeParked } = this.#world;
    const { entries, oldBelow } = topic.partitions[this.partition]!;
    this.onStarted();
    if (typeof this.#rules.onUndecodable !== 'object') return;
    const { low } = this.positionAfter(this.handled);
    for (let offset = Math.max(oldBelow, this.start.high); offset < low; offset++) {
      if (entries[offset]!.isUndecodable === true) toBeParked.add(`${this.partition}/${offset}`);
    }
  }
}

/** Deletions are delivered by default, and other markers only on request. */
function isDelivered(marker: string | undefined, markers: Rules['markers'] = 'delete'): boolean {
  return marker === undefined || markers === true || markers === marker;
}
