/**
 * How the settled jobs of a queue have ended. Only the exceptions are stored: the offsets that left without an
 * acknowledgment. With `history`, each finished job also has a pending row until the steps topic has its record.
 *
 * Nothing is stored before the first `configure` command, so older logs lead to the state that they always did.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { flag } from '../../../machines/index.ts';
import { type FinishedState, PENDING_HISTORY_MAX } from '../../../protocol/index.ts';
import { FINISHED_JOBS, RANGES } from './commands.ts';
import { LATE_OUTCOMES_MIN, LateOutcomes } from './late-outcomes.ts';
import { type OffsetRange, OffsetSet } from './offset-set.ts';
import type { PendingJobs } from './types.ts';

export const DROPPED_RANGES_MAX = 50_000;
/** The most jobs in one pending row. */
export const ROW_JOBS_MAX = 1_000;
/** Deliveries pause at this many pending rows, or bytes in them. */
const ROWS_MAX = 20_000;
const BYTES_MAX = 16 * 1024 * 1024;
const ROWS_PER_YIELD = 500;

export class Outcomes {
  /** The catalog index of the stored settings, or 0 before the first `configure` command. */
  #configuredBy = 0;
  #hasHistory = false;
  #dropped = new OffsetSet();
  #unknownBelow = 0;
  #late = new LateOutcomes();
  #pending: PendingJobs[] = [];
  #pendingBytes = 0;
  #recorded = 0;

  get configuredBy(): number {
    return this.#configuredBy;
  }

  get isTracked(): boolean {
    return this.#configuredBy > 0;
  }

  get hasHistory(): boolean {
    return this.#hasHistory;
  }

  get dropped(): readonly OffsetRange[] {
    return this.#dropped.runs();
  }

  /** Below this offset, `dropped` may be incomplete. */
  get unknownBelow(): number {
    return this.#unknownBelow;
  }

  get late(): Pick<LateOutcomes, 'clear' | 'encode' | 'decode'> {
    return this.#late;
  }

  /** The pending rows, oldest first. */
  get pending(): readonly PendingJobs[] {
    return this.#pending;
  }

  /** The size of the results, progress values and errors in the pending rows. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** How many rows have been removed, which is also the sequence number of the first pending one. */
  get recorded(): number {
    return this.#recorded;
  }

  /** Whether deliveries must pause. */
  get isBacklogged(): boolean {
    return this.#pending.length >= ROWS_MAX || this.#pendingBytes >= BYTES_MAX;
  }

  /** Whether the jobs that were running at the pause have used up their room too. */
  get isFull(): boolean {
    return this.#pending.length >= PENDING_HISTORY_MAX.rows || this.#pendingBytes >= PENDING_HISTORY_MAX.bytes;
  }

  /** @param offset A job that is settled and not dead. */
  stateOf(offset: number): FinishedState {
    if (this.#dropped.has(offset)) return 'dropped';
    return offset < this.#unknownBelow ? (this.#late.get(offset) ?? 'finished') : 'completed';
  }

  pendingAt(offset: number): PendingJobs | undefined {
    return this.#pending.findLast(({ first, last }) => first <= offset && offset <= last);
  }

  /** A leader whose catalog lags cannot bring back an earlier setting. */
  configure(hasHistory: boolean, catalogIndex: number): void {
    if (catalogIndex <= this.#configuredBy) return;
    this.#configuredBy = catalogIndex;
    this.#hasHistory = hasHistory;
    if (!hasHistory) this.markRecorded(this.#recorded + this.#pending.length);
  }

  markUnknown(below: number): void {
    if (this.isTracked) this.#unknownBelow = Math.max(this.#unknownBelow, below);
  }

  markDropped(ranges: readonly OffsetRange[]): void {
    if (!this.isTracked) return;
    this.#dropped.addAll(ranges);
    const excess = this.#dropped.runCount - DROPPED_RANGES_MAX;
    const forgotten = excess > 0 ? this.#dropped.runAt(excess - 1) : undefined;
    if (forgotten !== undefined) this.markUnknown(this.#dropped.passFrom(forgotten.last));
    let left = 2 * LATE_OUTCOMES_MIN;
    for (const { first, last } of ranges) {
      // A trim can drop billions of records. Those that are noted displace all earlier outcomes.
      for (let offset = first; offset <= last && offset < this.#unknownBelow && left > 0; offset += 1, left -= 1)
        this.#late.set(offset, 'dropped');
    }
  }

  /** A dropped job can still succeed, after a redrive from another queue or an import. */
  markCompleted(offset: number): void {
    if (!this.#dropped.isEmpty) this.#dropped.delete(offset);
    if (offset < this.#unknownBelow) this.#late.set(offset, 'completed');
  }

  /** Drops are never refused, so they get no row while the table is full. They still read as dropped. */
  addPending(jobs: PendingJobs): void {
    if (!this.#hasHistory) return;
    for (let { first } = jobs; first <= jobs.last; first += ROW_JOBS_MAX) {
      if (jobs.outcome !== 'completed' && this.isFull) return;
      this.#push({ ...jobs, first, last: Math.min(jobs.last, first + ROW_JOBS_MAX - 1) });
    }
  }

  #push(row: PendingJobs): void {
    this.#pending.push(row);
    this.#pendingBytes += textBytesOf(row);
  }

  /** Removes the rows below a sequence number. */
  markRecorded(before: number): void {
    const rows = this.#pending.splice(0, Math.max(0, before - this.#recorded));
    this.#recorded += rows.length;
    for (const row of rows) this.#pendingBytes -= textBytesOf(row);
  }

  copy(): Outcomes {
    const copy = new Outcomes();
    copy.#configuredBy = this.#configuredBy;
    copy.#hasHistory = this.#hasHistory;
    copy.#dropped = this.#dropped.copy();
    copy.#unknownBelow = this.#unknownBelow;
    copy.#late = this.#late.copy();
    copy.#pending = [...this.#pending];
    copy.#pendingBytes = this.#pendingBytes;
    copy.#recorded = this.#recorded;
    return copy;
  }

  *encode(writer: ByteWriter): Chunked<void> {
    writer.varint(this.#configuredBy);
    if (!this.isTracked) return;
    flag.write(writer, this.#hasHistory);
    RANGES.write(writer, this.#dropped.runs());
    for (const number of [this.#unknownBelow, this.#recorded, this.#pending.length]) writer.varint(number);
    for (const [at, row] of this.#pending.entries()) {
      if (at % ROWS_PER_YIELD === 0) yield;
      FINISHED_JOBS.write(writer, row);
    }
    if (this.#dropped.runCount > ROWS_PER_YIELD) yield;
  }

  static *decode(reader: ByteReader): Chunked<Outcomes> {
    const outcomes = new Outcomes();
    outcomes.#configuredBy = reader.varint();
    if (!outcomes.isTracked) return outcomes;
    outcomes.#hasHistory = flag.read(reader);
    outcomes.markDropped(RANGES.read(reader));
    if (outcomes.#dropped.runCount > ROWS_PER_YIELD) yield;
    outcomes.#unknownBelow = reader.varint();
    outcomes.#recorded = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1) {
      outcomes.#push(FINISHED_JOBS.read(reader));
      if (left % ROWS_PER_YIELD === 0) yield;
    }
    return outcomes;
  }
}

export function textBytesOf({ result, progress, error }: PendingJobs): number {
  return Buffer.byteLength(result) + Buffer.byteLength(progress) + Buffer.byteLength(error);
}
