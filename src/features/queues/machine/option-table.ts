/** The options and names of a partition's jobs, sorted by offset. See RowChunks. */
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
import { type Chunk, positionIn, RowChunks } from './row-chunks.ts';

/** The options by which a job is dispatched and retried. */
export interface DispatchOptions extends RetryPolicy {
  readonly priority: number;
}

type EndingStage = Exclude<Stage, 'unfinished' | 'dead' | 'taken'>;
/** The earliest `untilMs` of the rows of a chunk, in each stage that has one. */
type Ends = Readonly<Record<EndingStage, number>>;
type OptionChunk = Chunk<Ends>;

/** The columns. PACKED has the priority, the stage, two flags and the policy id. NAME is the first of four. */
const [OFFSET, PACKED, KEEP, UNTIL, NAME] = [0, 1, 2, 3, 4];
const STAGE_UNIT = PRIORITY_MAX + 1;
const NAME_KEY_UNIT = 8 * STAGE_UNIT;
const NAME_UNIT = 2 * NAME_KEY_UNIT;
const POLICY_UNIT = 2 * NAME_UNIT;
const NO_NAME: NameHash = [0, 0, 0, 0];
/** How many rows are encoded or decoded between two yields. */
const ROWS_PER_YIELD = 2_000;
/** How many chunks one search for ending rows reads. */
const CHUNKS_AT_ONCE = 64;

export class OptionTable {
  #chunks = new RowChunks<Ends>();
  #policies = new RetryPolicies();
  readonly #holders = new NameHolders();
  readonly #counts: Record<Stage, number> = { unfinished: 0, dead: 0, taken: 0, kept: 0, free: 0, 'free-dead': 0 };

  get size(): number {
    return this.#chunks.size;
  }

  /** The number of rows in each stage. */
  get counts(): Readonly<Record<Stage, number>> {
    return this.#counts;
  }

  get(offset: number): OptionRow | undefined {
    return this.#chunks.read(offset, this.#rowAt);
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
    const flags = (name === NO_NAME ? 0 : NAME_UNIT) + (isNameKey ? NAME_KEY_UNIT : 0);
    const packed = this.#policies.acquire(policy) * POLICY_UNIT + flags + STAGES.indexOf(stage) * STAGE_UNIT + priority;
    this.#chunks.read(offset, this.#forget);
    this.#chunks.set([offset, packed, keepNameMs, untilMs, name[0], name[1], name[2], name[3]]);
    this.#counts[stage] += 1;
    if (holdsName(stage)) this.#holders.add(name, offset);
  }

  delete(offset: number): void {
    this.#chunks.read(offset, this.#forget);
    this.#chunks.delete(offset);
  }

  /** Undoes what set() has derived from a row. */
  readonly #forget = (chunk: OptionChunk, position: number): void => {
    const { offset, name, stage } = this.#rowAt(chunk, position);
    this.#policies.release(Math.floor(chunk.columns[PACKED]!.at(position) / POLICY_UNIT));
    this.#counts[stage] -= 1;
    if (holdsName(stage)) this.#holders.delete(name!, offset);
  };

  /** The first `max` rows from `first` to `last`. */
  rowsIn(first: number, last: number, max: number): OptionRow[] {
    const rows: OptionRow[] = [];
    const { all } = this.#chunks;
    for (let at = this.#chunks.indexOf(first); at < all.length; at += 1) {
      const chunk = all[at]!;
      for (let position = positionIn(chunk, first); position < chunk.rows; position += 1) {
        if (chunk.columns[OFFSET]!.at(position) > last || rows.length === max) return rows;
        rows.push(this.#rowAt(chunk, position));
      }
    }
    return rows;
  }

  /**
   * The offsets of the rows whose stage ends first, and not after `byMs`. It returns at most `max`, and fewer if they
   * are spread over many chunks.
   * @param before Leaves out the rows from this offset on.
   */
  firstEnding(stage: EndingStage, byMs: number, max: number, before: number = Infinity): number[] {
    if (this.#counts[stage] === 0) return [];
    const endOf = (chunk: OptionChunk): number => (chunk.cache ?? cacheEnds(chunk))[stage];
    const isDue = (endMs: number): boolean => endMs <= byMs && endMs < Infinity;
    const chunks = this.#chunks.all
      .filter((chunk) => chunk.columns[OFFSET]!.at(0) < before && isDue(endOf(chunk)))
      .sort((a, b) => endOf(a) - endOf(b));
    const unread = chunks[CHUNKS_AT_ONCE];
    const lastMs = unread === undefined ? byMs : endOf(unread);
    const found: (readonly [untilMs: number, offset: number])[] = [];
    for (const { columns, rows } of chunks.slice(0, CHUNKS_AT_ONCE)) {
      for (let position = 0; position < rows && columns[OFFSET]!.at(position) < before; position += 1) {
        const untilMs = columns[UNTIL]!.at(position);
        if (untilMs <= lastMs && stageOf(columns[PACKED]!.at(position)) === stage)
          found.push([untilMs, columns[OFFSET]!.at(position)]);
      }
    }
    if (found.length > max) found.sort((a, b) => a[0] - b[0]);
    return found.slice(0, max).map(([, offset]) => offset);
  }

  /** Captures the rows, and returns their encoder. The bytes do not depend on how the rows are split into chunks. */
  freeze(): (writer: ByteWriter) => Chunked<void> {
    const frozen = new OptionTable();
    frozen.#chunks = this.#chunks.copy();
    frozen.#policies = this.#policies.frozen();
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

  readonly #rowAt = (chunk: OptionChunk, position: number): OptionRow => {
    const { columns } = chunk;
    const packed = columns[PACKED]!.at(position);
    return {
      offset: columns[OFFSET]!.at(position),
      priority: packed % STAGE_UNIT,
      policy: this.#policies.get(Math.floor(packed / POLICY_UNIT)),
      name: packed % POLICY_UNIT >= NAME_UNIT ? nameAt(chunk, position) : undefined,
      isNameKey: packed % NAME_UNIT >= NAME_KEY_UNIT,
      keepNameMs: columns[KEEP]!.at(position),
      stage: stageOf(packed),
      untilMs: columns[UNTIL]!.at(position),
    };
  };
}

function nameAt({ columns }: OptionChunk, position: number): NameHash {
  const word = (number: number): number => columns[NAME + number]!.at(position);
  return [word(0), word(1), word(2), word(3)];
}

function stageOf(packed: number): Stage {
  return STAGES[Math.floor((packed % NAME_KEY_UNIT) / STAGE_UNIT)]!;
}

function cacheEnds(chunk: OptionChunk): Ends {
  const { columns } = chunk;
  const ends = { kept: Infinity, free: Infinity, 'free-dead': Infinity };
  const rows = columns[UNTIL]!.isOnly(0) ? 0 : chunk.rows;
  for (let position = 0; position < rows; position += 1) {
    const untilMs = columns[UNTIL]!.at(position);
    const stage = untilMs === 0 ? undefined : stageOf(columns[PACKED]!.at(position));
    if (stage === 'kept' || stage === 'free' || stage === 'free-dead') ends[stage] = Math.min(ends[stage], untilMs);
  }
  chunk.cache = ends;
  return ends;
}
