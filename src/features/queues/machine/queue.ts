/**
 * One work queue in one partition. A record is *given* when it lies below `next`, or in `ahead`. Given records that are
 * neither in `open` nor postponed are settled. So the state holds exceptions, not records.
 */
import { type ByteReader, type ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';
import type { Pieces } from '../../../base/pieces.ts';
import { firstChars } from '../../../protocol/index.ts';
import { type Note, Notes } from './notes.ts';
import { type OffsetRange, OffsetSet, offsetsOf } from './offset-set.ts';
import { type Row, Rows } from './rows.ts';
import type {
  Adopted,
  GivenRange,
  LotPlace,
  OpenRecord,
  QueueCommand,
  Route,
  Settlement,
  WantedRange,
} from './types.ts';
import { Waits } from './waits.ts';

/**
 * The queue of a partition of dead letters that holds which of them were sent back. It has no workers, and its name
 * cannot be that of a user's queue.
 */
export const REDRIVE = '.redrive';

/** Of what people see of a failure. */
export const ERROR_CHARS_MAX = 200;

/** Postponed jobs that firstLate() looks at. */
const LOOKED_MAX = 10_000;

const NO_RECORDS: ReadonlyMap<number, OpenRecord> = new Map();
/** A record that leaves and was never with a worker. */
const UNWORKED = { share: 0, deliveries: 0, losses: 0, worker: undefined, dueMs: 0, reason: '' } as const;

export class Queue {
  readonly name: string;
  /** Log index of the command that began it: a queue that is created again has another one. */
  readonly id: number;
  #next: number;
  /** Given before their turn. */
  #ahead = new OffsetSet();
  #open = new Map<number, OpenRecord>();
  /** A snapshot has the same map: it is copied before the next change. */
  #isOpenShared = false;
  /** They wait for their time. Those of versions before feature level 7 do that in `open`. */
  #postponed = new Rows();
  /** Dead letters that nobody has worked on again, nor dropped. */
  #dead = new Rows();
  #notes = new Notes();
  #waits = new Waits();
  /** Earlier versions, and backups, have dead letters that are no rows. */
  #hasAdopted = false;
  /** When somebody worked on it, in ms since the epoch; 0: unknown. */
  usedAtMs = 0;
  /** The open records that each worker has. */
  readonly #held = new Map<string, Map<number, OpenRecord>>();
  /** How many records of each share are held. */
  readonly #heldOfShare = new Map<number, number>();
  #trimmed = 0;
  /** Open records that workers have, and rejected ones. */
  #counts = { held: 0, leaving: 0 };
  /** The first open record; undefined: to be looked for. */
  #firstOpen: number | undefined = Number.POSITIVE_INFINITY;
  /** Rejected records that are in no lot. */
  readonly #leaving = new Set<number>();
  /** By the Raft group of the other partition. */
  readonly #routes = new Map<number, Route>();

  constructor(name: string, id: number, next: number) {
    this.name = name;
    this.id = id;
    this.#next = next;
  }

  /** Everything below it was given out. */
  get next(): number {
    return this.#next;
  }

  get ahead(): Pick<OffsetSet, 'has' | 'isEmpty' | 'nextOutside' | 'runCount' | 'runs' | 'size'> {
    return this.#ahead;
  }

  /** By offset. */
  get open(): ReadonlyMap<number, OpenRecord> {
    return this.#open;
  }

  get postponed(): Pick<Rows, 'size' | 'get' | 'has' | 'from' | 'within'> {
    return this.#postponed;
  }

  get dead(): Pick<Rows, 'size' | 'get' | 'has' | 'from'> {
    return this.#dead;
  }

  get notes(): Pick<Notes, 'get'> {
    return this.#notes;
  }

  get waits(): Pick<Waits, 'size' | 'get' | 'offsets' | 'encode'> {
    return this.#waits;
  }

  /** Whether all its dead letters are rows. */
  get hasAdopted(): boolean {
    return this.#hasAdopted;
  }

  /** A record that is open, or postponed. */
  find(offset: number): OpenRecord | undefined {
    const open = this.#open.get(offset);
    if (open !== undefined || this.#postponed.size === 0) return open;
    const row = this.#postponed.get(offset);
    return row && recordOf(row);
  }

  get counts(): { readonly held: number; readonly leaving: number } {
    return this.#counts;
  }

  get workers(): Iterable<string> {
    return this.#held.keys();
  }

  heldBy(worker: string): ReadonlyMap<number, OpenRecord> {
    return this.#held.get(worker) ?? NO_RECORDS;
  }

  /** Rejected, and not under way yet. */
  get leaving(): ReadonlySet<number> {
    return this.#leaving;
  }

  get routes(): ReadonlyMap<number, Route> {
    return this.#routes;
  }

  isGiven(offset: number): boolean {
    return offset < this.#next || this.#ahead.has(offset);
  }

  isSettled(offset: number): boolean {
    return this.isGiven(offset) && !this.#open.has(offset) && !this.#postponed.has(offset);
  }

  /** Whether what becomes of it is certain: it is settled, or on its way to the dead letters. */
  isDecided(offset: number): boolean {
    return this.isSettled(offset) || this.#open.get(offset)?.reason !== undefined;
  }

  /** How many records of a share workers have. */
  heldOf(share: number): number {
    return this.#heldOfShare.get(share) ?? 0;
  }

  /** Gives the worker those that are free. */
  take(worker: string, ranges: readonly WantedRange[], perShare: number, grant: number): readonly GivenRange[] {
    const given: { first: number; last: number; deliveries: number }[] = [];
    for (const { first, last, share, after } of ranges) {
      if (after >= 0 && !this.isDecided(after)) continue;
      for (let offset = first; offset <= last; offset += 1) {
        if (perShare > 0 && share !== 0 && this.heldOf(share) >= perShare) continue;
        const before = this.find(offset);
        if (before === undefined ? this.isGiven(offset) : !isFree(before)) continue;
        if (before === undefined) this.#give({ first: offset, last: offset });
        const deliveries = (before?.deliveries ?? 0) + 1;
        const losses = before?.losses ?? 0;
        const record = { share, deliveries, losses, grant, worker, dueMs: 0, reason: undefined };
        this.set(offset, before?.copy === undefined ? record : { ...record, copy: before.copy });
        const run = given.at(-1);
        if (run?.last === offset - 1 && run.deliveries === deliveries) run.last = offset;
        else given.push({ first: offset, last: offset, deliveries });
      }
    }
    return given;
  }

  /** @returns those that are open under another grant. */
  settle(ranges: readonly OffsetRange[], grant: number, settlement: Settlement): readonly OffsetRange[] {
    const notHeld: { first: number; last: number }[] = [];
    for (const { first, last } of ranges) {
      for (let offset = first; offset <= last; offset += 1) {
        const record = this.find(offset);
        // Given out and no longer open: it is settled already.
        if (record === undefined && this.isGiven(offset)) continue;
        if (record?.grant === grant) {
          this.#settleOne(offset, record, settlement);
          continue;
        }
        const run = notHeld.at(-1);
        if (run?.last === offset - 1) run.last = offset;
        else notHeld.push({ first: offset, last: offset });
      }
    }
    return notHeld;
  }

  #settleOne(offset: number, record: OpenRecord, settlement: Settlement): void {
    const next = settled(record, settlement);
    if (next === record) return;
    if (next !== undefined && ['postpone', 'wait', 'await', 'fail'].includes(settlement.kind))
      this.#postpone(offset, next);
    else this.set(offset, next);
    if (settlement.kind === 'await') this.#waits.set(offset, settlement.names);
    if ('error' in settlement) this.#notes.set(offset, noteOf(settlement.error, settlement.worker));
    if (settlement.kind === 'refuse') this.#notes.set(offset, noteOf(settlement.reason, settlement.worker));
  }

  #postpone(offset: number, { grant, dueMs, deliveries, losses, share, copy }: OpenRecord): void {
    const note = this.#notes.get(offset);
    this.set(offset, undefined);
    if (note !== undefined) this.#notes.set(offset, note);
    this.#postponed.set({ offset, grant, timeMs: dueMs, deliveries, losses, share, copy });
  }

  /** Also ends jobs that are postponed or dead. */
  skip(ranges: readonly OffsetRange[]): void {
    for (const range of ranges) {
      this.#give(range);
      for (const offset of this.#openIn(range)) this.set(offset, undefined);
      for (const offset of this.#postponed.offsetsIn(range)) this.set(offset, undefined);
      for (const offset of this.#dead.offsetsIn(range)) this.#forget(offset);
    }
  }

  #forget(dead: number): void {
    this.#dead.delete(dead);
    this.#notes.delete(dead);
  }

  /** @returns how many were dead, or waited for their time. */
  reopen(ranges: readonly OffsetRange[], to: Queue, index: number): number {
    let jobs = 0;
    for (const offset of to === this ? ranges.flatMap((range) => this.#postponed.offsetsIn(range)) : []) {
      const row = this.#postponed.get(offset)!;
      if (row.timeMs === 0) continue;
      this.#postponed.set({ ...row, timeMs: 0 });
      this.#notes.delete(offset);
      this.#waits.delete(offset);
      jobs += 1;
    }
    for (const row of ranges.flatMap((range) => this.#dead.offsetsIn(range)).map((offset) => this.#dead.get(offset)!)) {
      jobs += 1;
      if (to !== this) this.#forget(row.offset);
      else this.#dead.delete(row.offset);
      // Otherwise that queue gives it to a worker anyway.
      if (!to.isSettled(row.offset)) continue;
      to.#dead.delete(row.offset);
      to.#postponed.set({ ...row, grant: index, timeMs: 0, deliveries: 0, losses: 0 });
    }
    return jobs;
  }

  adopt(dead: readonly Adopted[], isLast: boolean): void {
    for (const { offset, timeMs, deliveries, share, copy, reason } of dead) {
      if (!this.isSettled(offset) || this.#dead.has(offset)) continue;
      this.#dead.set({ offset, grant: 0, timeMs, deliveries, losses: 0, share, copy });
      this.#notes.set(offset, noteOf(reason, ''));
    }
    this.#hasAdopted ||= isLast;
  }

  /** A job that has died again since has a later letter. */
  forget({ group, before, ranges }: Extract<QueueCommand, { kind: 'forget' }>): void {
    for (const offset of ranges.flatMap((range) => this.#dead.offsetsIn(range))) {
      const { copy } = this.#dead.get(offset)!;
      if (copy?.group === group && copy.offset < before) this.#forget(offset);
    }
  }

  /** A range of erased records may be much longer than the list of open ones. */
  #openIn({ first, last }: OffsetRange): readonly number[] {
    if (last - first < this.#open.size) return offsetsOf([{ first, last }]);
    return [...this.#open.keys()].filter((offset) => first <= offset && offset <= last);
  }

  /** @param ahead It had not begun these. */
  lose(worker: string, ahead: readonly OffsetRange[] = []): void {
    const notBegun = new Set(offsetsOf(ahead));
    for (const [offset, record] of [...this.heldBy(worker)]) {
      const deliveries = record.deliveries - (notBegun.has(offset) ? 1 : 0);
      this.set(offset, { ...record, worker: undefined, deliveries, losses: record.losses + 1 });
    }
  }

  /** Begins a lot. @returns false: the route has one already, or the place is not the next one. */
  lot({ target, epoch, sequence }: LotPlace, ranges: readonly OffsetRange[], nowMs: number, index: number): boolean {
    const route = this.#routes.get(target);
    const isNext = route === undefined || epoch > route.epoch ? sequence === 0 : isAt(route, epoch, sequence);
    const offsets = offsetsOf(ranges);
    const mayLeave = (offset: number): boolean => this.#leaving.has(offset) || !this.isGiven(offset);
    if (route?.lot !== undefined || !isNext || offsets.length === 0 || !offsets.every(mayLeave)) return false;
    for (const offset of offsets) {
      if (!this.isGiven(offset)) {
        this.#give({ first: offset, last: offset });
        this.set(offset, { ...UNWORKED, grant: index });
      }
      this.#leaving.delete(offset);
    }
    this.#routes.set(target, { epoch, sequence, lot: ranges, sinceMs: nowMs });
    return true;
  }

  /**
   * The other partition has the lot. Again, or late: changes nothing.
   * @param copies Of dead letters: where they are. Undefined: they are no business of this queue any more.
   */
  relayed({ target, epoch, sequence }: LotPlace, nowMs: number, copies?: readonly OffsetRange[]): void {
    const route = this.#routes.get(target);
    if (route?.lot === undefined || !isAt(route, epoch, sequence)) return;
    const offsets = offsetsOf(route.lot);
    const places = offsetsOf(copies ?? []);
    for (const [at, offset] of offsets.entries()) {
      const record = this.#open.get(offset);
      const note = this.#notes.get(offset);
      this.set(offset, undefined);
      if (copies === undefined || record?.reason === undefined) continue;
      const copy = places[at] === undefined ? record.copy : { group: target, offset: places[at] };
      const { grant, deliveries, losses, share } = record;
      this.#dead.set({ offset, grant, timeMs: nowMs, deliveries, losses, share, copy });
      this.#notes.set(offset, noteOf(record.reason, note?.worker ?? ''));
    }
    this.#routes.set(target, { epoch, sequence: sequence + offsets.length, lot: undefined, sinceMs: nowMs });
  }

  recall(target: number, epoch: number, nowMs: number): void {
    const route = this.#routes.get(target);
    if (route === undefined) return;
    for (const offset of offsetsOf(route.lot ?? [])) if (this.#open.has(offset)) this.#leaving.add(offset);
    if (epoch === 0) this.#routes.delete(target);
    else this.#routes.set(target, { epoch, sequence: 0, lot: undefined, sinceMs: nowMs });
  }

  /** Rejected records stay: their dead letters say what became of them, though not what they held. */
  trimmed(logStart: number): void {
    if (logStart > this.#next) {
      let given = 0;
      for (const { first, last } of this.#ahead.runs) given += Math.max(0, Math.min(last + 1, logStart) - first);
      if (this.name !== REDRIVE) this.#trimmed += logStart - this.#next - given;
      this.#next = this.#ahead.passFrom(logStart);
    }
    if (this.#first >= logStart) return;
    for (const [offset, { reason, copy }] of [...this.#open]) {
      if (offset >= logStart || reason !== undefined || copy !== undefined) continue;
      this.set(offset, undefined);
      this.#trimmed += 1;
    }
    for (const offset of this.#notes.offsets()) {
      const row = offset < logStart ? this.#postponed.get(offset) : undefined;
      if (row !== undefined && row.copy === undefined) this.#notes.delete(offset);
    }
    const removed = this.#postponed.trim(logStart);
    this.#trimmed += removed;
    for (const offset of removed > 0 ? this.#waits.offsets() : []) {
      if (offset < logStart && !this.#postponed.has(offset)) this.#waits.delete(offset);
    }
  }

  /** How many records were trimmed before they were settled, since the last call. Not part of the state. */
  takeTrimmed(): number {
    const trimmed = this.#trimmed;
    this.#trimmed = 0;
    return trimmed;
  }

  /** The first record that is not settled: what retention has to keep. Infinity: none. */
  get firstUnsettled(): number {
    return this.name === REDRIVE ? this.#first : Math.min(this.#next, this.#first);
  }

  /** As firstUnsettled, without jobs that nobody has failed at, and that wait for their time or a person. */
  firstLate(nowMs: number): number {
    return Math.min(this.#next, this.#firstHeld, this.#postponed.firstLate(nowMs, LOOKED_MAX));
  }

  /** The first record that is open or postponed; Infinity: none. */
  get #first(): number {
    return Math.min(this.#firstHeld, this.#postponed.first);
  }

  get #firstHeld(): number {
    if (this.#firstOpen === undefined) {
      this.#firstOpen = Number.POSITIVE_INFINITY;
      for (const offset of this.#open.keys()) this.#firstOpen = Math.min(this.#firstOpen, offset);
    }
    return this.#firstOpen;
  }

  #give({ first, last }: OffsetRange): void {
    if (first > this.#next) this.#ahead.add({ first, last });
    else if (last >= this.#next) this.#next = this.#ahead.isEmpty ? last + 1 : this.#ahead.passFrom(last + 1);
  }

  /** Replaces an open record; undefined: it is settled. */
  set(offset: number, record: OpenRecord | undefined): void {
    const before = this.#open.get(offset);
    if (this.#postponed.size > 0) {
      this.#postponed.delete(offset);
      this.#waits.delete(offset);
    }
    if (record === undefined && this.#notes.size > 0) this.#notes.delete(offset);
    if (this.#isOpenShared) {
      this.#open = new Map(this.#open);
      this.#isOpenShared = false;
    }
    if (before?.worker !== undefined) this.#count(offset, before, -1);
    if (record === undefined) {
      this.#open.delete(offset);
      if (offset === this.#firstOpen) this.#firstOpen = undefined;
    } else {
      this.#open.set(offset, record);
      if (this.#firstOpen !== undefined && offset < this.#firstOpen) this.#firstOpen = offset;
    }
    if (record?.worker !== undefined) this.#count(offset, record, 1);
    if (record?.reason === undefined) {
      if (before?.reason !== undefined) {
        this.#counts.leaving -= 1;
        this.#leaving.delete(offset);
      }
    } else if (before?.reason === undefined) {
      this.#counts.leaving += 1;
      this.#leaving.add(offset);
    }
  }

  #count(offset: number, record: OpenRecord, change: 1 | -1): void {
    const worker = record.worker!;
    const held = this.#held.get(worker);
    this.#counts.held += change;
    if (change === -1) {
      held!.delete(offset);
      if (held!.size === 0) this.#held.delete(worker);
    } else if (held === undefined) this.#held.set(worker, new Map([[offset, record]]));
    else held.set(offset, record);
    if (record.share === 0) return;
    const count = (this.#heldOfShare.get(record.share) ?? 0) + change;
    if (count === 0) this.#heldOfShare.delete(record.share);
    else this.#heldOfShare.set(record.share, count);
  }

  encodeAhead(writer: ByteWriter): void {
    this.#ahead.encode(writer, this.#next);
  }

  /** As it is now, for a snapshot. A partition may have 64 queues with 20,000 open records each. */
  copy(): Queue {
    const copy = new Queue(this.name, this.id, this.#next);
    copy.#ahead = this.#ahead.copy();
    copy.#open = this.#open;
    copy.#isOpenShared = true;
    this.#isOpenShared = true;
    for (const [target, route] of this.#routes) copy.#routes.set(target, route);
    copy.#postponed = this.#postponed.copy();
    copy.#dead = this.#dead.copy();
    copy.#notes = this.#notes.copy();
    copy.#waits = this.#waits.copy();
    copy.#hasAdopted = this.#hasAdopted;
    copy.usedAtMs = this.usedAtMs;
    return copy;
  }

  /** Whether it has something that versions before feature level 7 do not know. */
  get isNew(): boolean {
    const rows = this.#postponed.size + this.#dead.size + this.#notes.size;
    return rows > 0 || this.#hasAdopted || this.usedAtMs > 0;
  }

  /** What those versions do not know. */
  *encodeRest(writer: ByteWriter): Pieces<void> {
    writer.u8(this.#hasAdopted ? 1 : 0);
    writer.varint(this.usedAtMs);
    const copies = [...this.#open].filter(([, { copy }]) => copy !== undefined).sort(([a], [b]) => a - b);
    writer.varint(copies.length);
    for (const [offset, { copy }] of copies)
      for (const number of [offset, copy!.group, copy!.offset]) writer.varint(number);
    this.#notes.encode(writer);
    yield* this.#postponed.encode(writer);
    yield* this.#dead.encode(writer);
  }

  *decodeRest(reader: ByteReader): Pieces<void> {
    this.#hasAdopted = reader.u8() === 1;
    this.usedAtMs = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const [offset, copy] = [reader.varint(), { group: reader.varint(), offset: reader.varint() }];
      const record = this.#open.get(offset);
      if (record === undefined) throw new MalformedBytes('a dead letter of a record that is not open');
      this.set(offset, { ...record, copy });
    }
    this.#notes = Notes.decode(reader);
    this.#postponed = yield* Rows.decode(reader);
    this.#dead = yield* Rows.decode(reader);
  }

  *decodeWaits(reader: ByteReader): Pieces<void> {
    this.#waits = yield* Waits.decode(reader);
  }

  /** From a snapshot, once its open records are set. */
  setRoute(target: number, route: Route): void {
    for (const offset of offsetsOf(route.lot ?? [])) this.#leaving.delete(offset);
    this.#routes.set(target, route);
  }

  /** From a snapshot. */
  static of(name: string, id: number, next: number, ahead: OffsetSet): Queue {
    const queue = new Queue(name, id, next);
    queue.#ahead = ahead;
    return queue;
  }
}

function isAt(route: Route, epoch: number, sequence: number): boolean {
  return route.epoch === epoch && route.sequence === sequence;
}

/** Whether a worker can have it. */
export function isFree({ worker, reason }: OpenRecord): boolean {
  return worker === undefined && reason === undefined;
}

function settled(record: OpenRecord, settlement: Settlement): OpenRecord | undefined {
  // The same settlement again: its answer was lost.
  if (record.reason !== undefined) return record;
  switch (settlement.kind) {
    case 'ack':
      return undefined;
    case 'retry':
      return { ...record, worker: undefined, dueMs: settlement.dueMs };
    case 'reject':
      return { ...record, worker: undefined, reason: settlement.reason };
    case 'return':
      if (record.worker === undefined) return record;
      return { ...record, worker: undefined, deliveries: record.deliveries - 1 };
    case 'postpone':
    case 'wait':
    case 'await':
      if (record.worker === undefined) return record;
      return { ...record, worker: undefined, deliveries: record.deliveries - 1, dueMs: settlement.dueMs };
    case 'fail':
      return record.worker === undefined ? record : { ...record, worker: undefined, dueMs: settlement.dueMs };
    case 'refuse':
      return { ...record, worker: undefined, reason: settlement.reason };
    default:
      return settlement satisfies never;
  }
}

function recordOf({ timeMs: dueMs, deliveries, losses, grant, share, copy }: Row): OpenRecord {
  const record = { share, deliveries, losses, grant, worker: undefined, dueMs, reason: undefined };
  return copy === undefined ? record : { ...record, copy };
}

function noteOf(reason: string, worker: string): Note {
  return { error: firstChars(reason, ERROR_CHARS_MAX), worker };
}
