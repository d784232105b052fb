/**
 * The options and names of a partition's jobs, sorted by offset. As in JobTable, the rows are stored in typed-array
 * chunks that snapshots share, and that are copied on write. Sparse neighbors are merged, because a few reminders may
 * outlast all the jobs between them.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { PRIORITY_MAX } from '../../../protocol/index.ts';
import { NameHolders } from './name-holders.ts';
import {
  holdsName,
  isSameName,
  type NameHash,
  OPTION_ROWS,
  type OptionRow,
  type RetryPolicy,
  STAGES,
  type Stage,
} from './option-rows.ts';
import { RetryPolicies } from './retry-policies.ts';

/** The options by which a job is dispatched and retried. */
export interface DispatchOptions extends RetryPolicy {
  readonly priority: number;
}

interface Chunk {
  /** Token of the table that may change the chunk in place. */
  readonly owner: object;
  readonly values: Float64Array;
  rows: number;
  /** The earliest `untilMs` of its rows in each stage that has one. Cached until the chunk changes. */
  ends: Readonly<Record<EndingStage, number>> | undefined;
}

type EndingStage = 'kept' | 'free';

const COLUMNS = 8;
/**
 * The first column is the offset. PACKED has the priority, the stage, `isNameKey` and the policy id. Without a name,
 * NAME is -1.
 */
const [PACKED, KEEP, UNTIL, NAME] = [1, 2, 3, 4];
const STAGE_UNIT = PRIORITY_MAX + 1;
const NAME_KEY_UNIT = 8 * STAGE_UNIT;
const POLICY_UNIT = 2 * NAME_KEY_UNIT;
const NO_NAME: NameHash = [-1, 0, 0, 0];
const ROWS_MAX = 512;
/** Two neighbors are merged when they have this many rows together. */
const MERGED_ROWS = 384;
/** How many rows are encoded or decoded between two yields. */
const ROWS_PER_YIELD = 2_000;
/** How many chunks one search for ending rows reads. */
const CHUNKS_AT_ONCE = 64;

export class OptionTable {
  /** The chunks in offset order. None is empty. */
  #chunks: Chunk[] = [];
  #owner = {};
  #policies = new RetryPolicies();
  readonly #holders = new NameHolders();
  readonly #counts: Record<Stage, number> = { unfinished: 0, dead: 0, taken: 0, kept: 0, free: 0 };

  /** The number of rows in each stage. */
  get counts(): Readonly<Record<Stage, number>> {
    return this.#counts;
  }

  get(offset: number): OptionRow | undefined {
    const chunk = this.#chunks[this.#chunkOf(offset)];
    if (chunk === undefined) return undefined;
    const start = startIn(chunk, offset);
    return chunk.values[start] === offset ? this.#rowAt(chunk, start) : undefined;
  }

  /** Undefined if the job has neither a priority nor a retry policy. */
  optionsOf(offset: number): DispatchOptions | undefined {
    const { priority = 0, policy } = this.get(offset) ?? {};
    return priority === 0 && policy === undefined ? undefined : { priority, ...policy };
  }

  holderOf(name: NameHash): OptionRow | undefined {
    return this.#holders.find(name, (offset) => {
      const row = this.get(offset)!;
      return isSameName(row.name, name) ? row : undefined;
    });
  }

  /** Adds or replaces a row. If it holds a name, no other row may hold that. */
  set(row: OptionRow): void {
    const { offset, priority, policy, name = NO_NAME, isNameKey, keepNameMs, stage, untilMs } = row;
    const flags = (isNameKey ? NAME_KEY_UNIT : 0) + STAGES.indexOf(stage) * STAGE_UNIT + priority;
    const packed = this.#policies.acquire(policy) * POLICY_UNIT + flags;
    const before = this.get(offset);
    const chunk = this.#own(before === undefined ? this.#chunkWithRoom(offset) : this.#chunkOf(offset));
    const { values } = chunk;
    const start = startIn(chunk, offset);
    if (before === undefined) {
      values.copyWithin(start + COLUMNS, start, chunk.rows * COLUMNS);
      chunk.rows += 1;
    } else this.#forget(before, values[start + PACKED]!);
    values.set([offset, packed, keepNameMs, untilMs, name[0], name[1], name[2], name[3]], start);
    this.#counts[stage] += 1;
    if (holdsName(stage)) this.#holders.add(name, offset);
  }

  delete(offset: number): void {
    const row = this.get(offset);
    if (row === undefined) return;
    const at = this.#chunkOf(offset);
    const chunk = this.#own(at);
    const start = startIn(chunk, offset);
    this.#forget(row, chunk.values[start + PACKED]!);
    chunk.values.copyWithin(start, start + COLUMNS, chunk.rows * COLUMNS);
    chunk.rows -= 1;
    if (chunk.rows === 0) this.#chunks.splice(at, 1);
    else if (!this.#merge(at)) this.#merge(at - 1);
  }

  #forget({ offset, name, stage }: OptionRow, packed: number): void {
    this.#policies.release(Math.floor(packed / POLICY_UNIT));
    this.#counts[stage] -= 1;
    if (holdsName(stage)) this.#holders.delete(name!, offset);
  }

  /** The first `max` rows from `first` to `last`. */
  rowsIn(first: number, last: number, max: number): OptionRow[] {
    const rows: OptionRow[] = [];
    for (let at = this.#chunkOf(first); at < this.#chunks.length; at += 1) {
      const chunk = this.#chunks[at]!;
      for (let start = startIn(chunk, first); start < chunk.rows * COLUMNS; start += COLUMNS) {
        if (chunk.values[start]! > last || rows.length === max) return rows;
        rows.push(this.#rowAt(chunk, start));
      }
    }
    return rows;
  }

  /**
   * The offsets of the rows whose stage ends first, and not after `byMs`. It returns at most `max`, and fewer if they
   * are spread over many chunks.
   */
  firstEnding(stage: EndingStage, byMs: number, max: number): number[] {
    if (this.#counts[stage] === 0) return [];
    const endOf = (chunk: Chunk): number => (chunk.ends ?? cacheEnds(chunk))[stage];
    const isDue = (endMs: number): boolean => endMs <= byMs && endMs < Infinity;
    const chunks = this.#chunks.filter((chunk) => isDue(endOf(chunk))).sort((a, b) => endOf(a) - endOf(b));
    const unread = chunks[CHUNKS_AT_ONCE];
    const lastMs = unread === undefined ? byMs : endOf(unread);
    const found: (readonly [untilMs: number, offset: number])[] = [];
    for (const { values, rows } of chunks.slice(0, CHUNKS_AT_ONCE)) {
      for (let start = 0; start < rows * COLUMNS; start += COLUMNS) {
        const untilMs = values[start + UNTIL]!;
        if (untilMs <= lastMs && stageAt(values, start) === stage) found.push([untilMs, values[start]!]);
      }
    }
    if (found.length > max) found.sort((a, b) => a[0] - b[0]);
    return found.slice(0, max).map(([, offset]) => offset);
  }

  /** Captures the rows, and returns their encoder. The bytes do not depend on how the rows are split into chunks. */
  freeze(): (writer: ByteWriter) => Chunked<void> {
    const frozen = new OptionTable();
    frozen.#chunks = [...this.#chunks];
    frozen.#policies = this.#policies.frozen();
    // With a new token, this table no longer owns the shared chunks.
    this.#owner = {};
    return function* encode(writer) {
      for (let from = 0; ; yield) {
        const rows = frozen.rowsIn(from, Infinity, ROWS_PER_YIELD);
        OPTION_ROWS.write(writer, rows);
        if (rows.length < ROWS_PER_YIELD) return;
        from = rows.at(-1)!.offset + 1;
      }
    };
  }

  static *decode(reader: ByteReader): Chunked<OptionTable> {
    const table = new OptionTable();
    for (; ; yield) {
      const rows = OPTION_ROWS.read(reader);
      for (const row of rows) table.set(row);
      if (rows.length < ROWS_PER_YIELD) return table;
    }
  }

  /** The first chunk that ends at or after an offset. */
  #chunkOf(offset: number): number {
    let [low, high] = [0, this.#chunks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { values, rows } = this.#chunks[middle]!;
      if (values[(rows - 1) * COLUMNS]! < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The chunk for a new row. Most jobs arrive in log order, so a full last chunk is not split. */
  #chunkWithRoom(offset: number): number {
    const at = this.#chunkOf(offset);
    if (at === this.#chunks.length) {
      if ((this.#chunks[at - 1]?.rows ?? ROWS_MAX) === ROWS_MAX) this.#chunks.push(this.#emptyChunk());
      return this.#chunks.length - 1;
    }
    if (this.#chunks[at]!.rows < ROWS_MAX) return at;
    const [low, high] = [this.#own(at), this.#emptyChunk()];
    low.rows = ROWS_MAX / 2;
    high.rows = ROWS_MAX / 2;
    high.values.set(low.values.subarray(low.rows * COLUMNS));
    this.#chunks.splice(at + 1, 0, high);
    return this.#chunkOf(offset);
  }

  #emptyChunk(): Chunk {
    return { owner: this.#owner, values: new Float64Array(ROWS_MAX * COLUMNS), rows: 0, ends: undefined };
  }

  /** Returns a chunk that may be changed. */
  #own(at: number): Chunk {
    const chunk = this.#chunks[at]!;
    const own = chunk.owner === this.#owner ? chunk : { ...chunk, owner: this.#owner, values: chunk.values.slice() };
    own.ends = undefined;
    this.#chunks[at] = own;
    return own;
  }

  /** Merges a chunk with the next one if both are sparse. @returns whether it did. */
  #merge(at: number): boolean {
    if (at < 0 || at + 1 >= this.#chunks.length) return false;
    const high = this.#chunks[at + 1]!;
    if (this.#chunks[at]!.rows + high.rows > MERGED_ROWS) return false;
    const low = this.#own(at);
    low.values.set(high.values.subarray(0, high.rows * COLUMNS), low.rows * COLUMNS);
    low.rows += high.rows;
    this.#chunks.splice(at + 1, 1);
    return true;
  }

  #rowAt({ values }: Chunk, start: number): OptionRow {
    const packed = values[start + PACKED]!;
    const at = start + NAME;
    return {
      offset: values[start]!,
      priority: packed % STAGE_UNIT,
      policy: this.#policies.get(Math.floor(packed / POLICY_UNIT)),
      name: values[at]! < 0 ? undefined : [values[at]!, values[at + 1]!, values[at + 2]!, values[at + 3]!],
      isNameKey: packed % POLICY_UNIT >= NAME_KEY_UNIT,
      keepNameMs: values[start + KEEP]!,
      stage: stageAt(values, start),
      untilMs: values[start + UNTIL]!,
    };
  }
}

function stageAt(values: Float64Array, start: number): Stage {
  return STAGES[Math.floor((values[start + PACKED]! % NAME_KEY_UNIT) / STAGE_UNIT)]!;
}

function cacheEnds(chunk: Chunk): Readonly<Record<EndingStage, number>> {
  const { values, rows } = chunk;
  const ends = { kept: Infinity, free: Infinity };
  for (let start = 0; start < rows * COLUMNS; start += COLUMNS) {
    const untilMs = values[start + UNTIL]!;
    const stage = untilMs === 0 ? undefined : stageAt(values, start);
    if (stage === 'kept' || stage === 'free') ends[stage] = Math.min(ends[stage], untilMs);
  }
  chunk.ends = ends;
  return ends;
}

/** The index in `values` at which the row of an offset starts, or would be inserted. */
function startIn({ values, rows }: Chunk, offset: number): number {
  let [low, high] = [0, rows];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (values[middle * COLUMNS]! < offset) low = middle + 1;
    else high = middle;
  }
  return low * COLUMNS;
}
