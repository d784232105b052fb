/**
 * The undispatched records of a queue's partition, by key. The index reads ahead in the log until it is full, and then
 * passes over the keys that have their share of it. See PassedKeys.
 */
import type { TopicLog } from '../../../../node/index.ts';
import { firstLeftBy, markerIn } from '../../../../protocol/index.ts';
import type { OffsetRange, Queue } from '../../machine/index.ts';
import type { CandidatesParts } from '../dispatch/candidates.ts';
import { reserveOf } from '../limits.ts';
import type { KeyState } from './key-state.ts';
import { OffsetMap } from './offset-map.ts';
import { type Pass, PassedKeys } from './passed-keys.ts';
import { KEY_READ_BYTES, keyedRecordsOf } from './record-keys.ts';

export interface ReadAheadParts extends CandidatesParts {
  readonly reads: TopicLog['reads'];
  /** See MarkedJobs. */
  readonly marked?: { readonly isActive: boolean; screen(batches: readonly Uint8Array[]): Promise<boolean> };
  /** The size of the index, in records. */
  readonly limit: number;
  /** Whether the keys take turns. In log order, no key is passed over: the reader stops when the index is full. */
  readonly takesTurns: boolean;
  /** The known keys, which count toward the limit. */
  readonly keys: ReadonlyMap<number, KeyState>;
  /** Finds or adds a key. */
  keyState(keyHash: number): KeyState;
  /** Whether a dispatched job still waits among the records of its key. */
  isParked(offset: number): boolean;
  onIndexed(key: KeyState): void;
  /** Called when a marker deletes records of the key. */
  onDeleted(key: KeyState): void;
}

/** How many records are indexed between two yields. */
const RECORDS_AT_ONCE = 500;
/** A key uses as much memory as this many records. */
const RECORDS_PER_KEY = 32;

export class ReadAheadIndex {
  readonly passed: PassedKeys;
  readonly #parts: ReadAheadParts;
  /** The key of each undispatched record. */
  readonly #keysByOffset = new OffsetMap<KeyState>();
  #records = 0;
  /** Whether the last read was a refill. Refills and reads of new records take turns. */
  #hasRefilled = false;

  constructor(parts: ReadAheadParts) {
    this.#parts = parts;
    this.passed = new PassedKeys(parts.takesTurns ? parts.limit : Number.POSITIVE_INFINITY, () => this.#size);
  }

  /** The number of records that are neither dispatched nor chosen. */
  get records(): number {
    return this.#records;
  }

  get #size(): number {
    return this.#records + this.#parts.keys.size * RECORDS_PER_KEY;
  }

  /** The used fraction of the limit. */
  get used(): number {
    return this.#size / this.#parts.limit;
  }

  get isFull(): boolean {
    return this.#size >= this.#parts.limit;
  }

  /** The first offset that has not been read. */
  get end(): number {
    return this.#from();
  }

  /** Whether there is room for further keys, if only in the reserve. */
  get #hasRoomForKeys(): boolean {
    const { limit, takesTurns } = this.#parts;
    return this.#size < limit + (takesTurns ? reserveOf(limit) : 0);
  }

  get #mayAdvance(): boolean {
    return this.#hasRoomForKeys && this.end < this.#parts.reads.tail;
  }

  /** Whether later records cannot be read for lack of room. */
  get isStuck(): boolean {
    return !this.#hasRoomForKeys && this.end < this.#parts.reads.tail;
  }

  get needsRead(): boolean {
    return this.#mayAdvance || this.passed.refillFrom() !== undefined;
  }

  keyOf(offset: number): KeyState | undefined {
    return this.#keysByOffset.get(offset);
  }

  /** The records with their keys, including the chosen ones. */
  entries(): Iterable<readonly [number, KeyState]> {
    return this.#keysByOffset.entries();
  }

  /** Adds a record behind the others of its key. */
  add(keyHash: number, offset: number): void {
    const key = this.#parts.keyState(keyHash);
    key.offsets.push(offset);
    this.#keysByOffset.set(offset, key);
    this.#records += 1;
    this.#parts.onIndexed(key);
  }

  /** The key's first undispatched record. */
  firstOf(key: KeyState, queue: Queue): number | undefined {
    while (key.at < key.offsets.length && queue.isDispatched(key.offsets[key.at]!)) {
      if (this.#parts.isParked(key.offsets[key.at]!)) break;
      this.#keysByOffset.delete(key.offsets[key.at]!);
      key.at += 1;
      this.#records -= 1;
    }
    // Compacting only occasionally keeps the cost amortized.
    if (key.at > 32 && key.at * 2 > key.offsets.length) {
      key.offsets = key.offsets.slice(key.at);
      key.at = 0;
    }
    return key.offsets[key.at];
  }

  /** Takes the record that firstOf() has just returned. Its key stays known until forget(). */
  takeFirst(key: KeyState): void {
    key.at += 1;
    this.#records -= 1;
  }

  /** Puts a taken record back in front of the others of its key. */
  putBack(key: KeyState, offset: number): void {
    key.offsets.splice(key.at, 0, offset);
    this.#keysByOffset.set(offset, key);
    this.#records += 1;
  }

  /** Forgets the key of a taken record. */
  forget(offset: number): void {
    this.#keysByOffset.delete(offset);
  }

  #from(offset = this.passed.end): number {
    return Math.max(offset, this.#parts.queue()?.next ?? 0, this.#parts.reads.earliest);
  }

  /** @returns whether there may be more. */
  async read(): Promise<boolean> {
    const refillFrom = this.#hasRefilled && this.#mayAdvance ? undefined : this.passed.refillFrom();
    this.#hasRefilled = refillFrom !== undefined;
    if (refillFrom === undefined) return await this.#readFrom(this.#from(), this.passed.advance());
    const pass = this.passed.refill(refillFrom);
    const from = this.#parts.queue()?.ahead.nextOutside(this.#from(refillFrom)) ?? this.passed.end;
    if (from < this.passed.end) return await this.#readFrom(from, pass);
    pass.finish(from);
    return true;
  }

  async #readFrom(from: number, pass: Pass): Promise<boolean> {
    const outcome = await this.#parts.reads.read(from, KEY_READ_BYTES);
    if (outcome.kind !== 'batches') return outcome.kind === 'trimmed';
    const { marked } = this.#parts;
    if (marked?.isActive === true && !(await marked.screen(outcome.batches))) return false;
    const nonJobs: OffsetRange[] = [];
    let next = from;
    // Offsets without a record have been erased.
    const advanceTo = (offset: number): void => {
      if (offset > next) nonJobs.push({ first: next, last: offset - 1 });
      next = Math.max(next, offset + 1);
    };
    for (const batch of outcome.batches) await this.#indexBatch(batch, from, pass, nonJobs, advanceTo);
    advanceTo(outcome.nextOffset);
    pass.finish(outcome.nextOffset);
    this.#parts.found(nonJobs);
    return true;
  }

  async #indexBatch(
    batch: Uint8Array,
    from: number,
    pass: Pass,
    nonJobs: OffsetRange[],
    advanceTo: (offset: number) => void,
  ): Promise<void> {
    await this.#parts.nextTick();
    for (const [at, { offset, keyHash, headers }] of keyedRecordsOf(batch).entries()) {
      if (at % RECORDS_AT_ONCE === RECORDS_AT_ONCE - 1) await this.#parts.nextTick();
      advanceTo(offset);
      if (offset < from || this.#parts.queue()?.isDispatched(offset) !== false) continue;
      const known = this.#parts.keys.get(keyHash);
      const marker = offset >= this.#parts.reads.markersFrom ? markerIn(headers) : undefined;
      if (marker !== undefined && known !== undefined) {
        this.#deleteBelow(known, marker === 'delete' ? offset : Math.min(offset, firstLeftBy({ headers })), nonJobs);
      }
      // A marker behind passed records stays undispatched, so that the next leader finds it too.
      if (!pass.takes(known, offset)) continue;
      if (marker === undefined && offset >= (known?.deletedBelow ?? 0)) this.add(keyHash, offset);
      else nonJobs.push({ first: offset, last: offset });
    }
  }

  /** Applies a marker to the key's records. */
  #deleteBelow(key: KeyState, end: number, nonJobs: OffsetRange[]): void {
    this.#parts.onDeleted(key);
    key.deletedBelow = Math.max(key.deletedBelow, end);
    const waiting = key.offsets.slice(key.at);
    key.offsets = waiting.filter((offset) => offset >= end);
    key.at = 0;
    this.#records -= waiting.length - key.offsets.length;
    for (const offset of waiting.filter((other) => other < end)) {
      nonJobs.push({ first: offset, last: offset });
      this.#keysByOffset.delete(offset);
    }
  }
}
