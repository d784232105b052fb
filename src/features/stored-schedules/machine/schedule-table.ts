/**
 * The state machine of the internal topic `.stored-schedules`: one immutable row per schedule. The leader computes each
 * row, because time zones and cron rules may differ between nodes. Applying a command only stores it.
 *
 *   command    u8 tag, text name; for `put` also text definition; for `put` and `update` also text progress
 *   snapshot   u8 version (1), then one `put` for each row, in the order of creation
 */
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import {
  encode,
  type FrozenState,
  type Layout,
  readWhole,
  type StateMachine,
  text,
  UnsupportedEntry,
  union,
} from '../../../machines/index.ts';
import type { Author, Definition, Progress, Row, ScheduleCommand } from './types.ts';

const VERSION = 1;
/** How much of a snapshot is encoded or decoded between two yields. */
const CHUNK_BYTES = 256 * 1024;
/** The least that the progress of a row is charged, so that runs do not change its size. */
const PROGRESS_BYTES_MIN = 512;

function json<T>(): Layout<T> {
  return { write: (to, value) => to.text(JSON.stringify(value)), read: (from) => JSON.parse(from.text()) as T };
}

const COMMAND = union<ScheduleCommand>((tag) => `a command of stored schedules with the tag ${tag}`, {
  put: [1, { name: text, definition: json<Definition>(), progress: json<Progress>() }],
  update: [2, { name: text, progress: json<Progress>() }],
  delete: [3, { name: text }],
});

export function encodeScheduleCommand(command: ScheduleCommand): Uint8Array {
  return encode(COMMAND, command);
}

/** The size with which a row counts toward the limit. */
export function bytesOf({ name, definition, progress }: Row): number {
  const progressBytes = Math.max(PROGRESS_BYTES_MIN, JSON.stringify(progress).length);
  return name.length + Buffer.byteLength(JSON.stringify(definition)) + progressBytes;
}

/** Whose share of the limit and whose quota a schedule uses. An importer may have named any author. */
export function payerOf({ author, importers }: Definition): Author {
  return importers?.at(-1) ?? author;
}

export interface SizedRow extends Row {
  /** The result of bytesOf() at the last `put`. */
  readonly bytes: number;
}

export class ScheduleTable implements StateMachine {
  #rows = new Map<string, SizedRow>();
  #bytesByAuthor = new Map<string, number>();
  #bytes = 0;

  get rows(): ReadonlyMap<string, SizedRow> {
    return this.#rows;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get bytesByAuthor(): ReadonlyMap<string, number> {
    return this.#bytesByAuthor;
  }

  apply(command: unknown): undefined {
    this.#apply(readWhole(command as Uint8Array, 'a command of stored schedules', COMMAND.read));
    return undefined;
  }

  #apply(command: ScheduleCommand): void {
    const { name } = command;
    const before = this.#rows.get(name);
    if (command.kind === 'update') {
      if (before !== undefined) this.#rows.set(name, { ...before, progress: command.progress });
      return;
    }
    if (before !== undefined) this.#charge(before.definition, -before.bytes);
    if (command.kind === 'delete') {
      this.#rows.delete(name);
      return;
    }
    const { definition, progress } = command;
    const bytes = bytesOf(command);
    this.#rows.set(name, { name, definition, progress, bytes });
    this.#charge(definition, bytes);
  }

  #charge(definition: Definition, bytes: number): void {
    const author = payerOf(definition);
    const own = (this.#bytesByAuthor.get(author.name) ?? 0) + bytes;
    if (own === 0) this.#bytesByAuthor.delete(author.name);
    else this.#bytesByAuthor.set(author.name, own);
    this.#bytes += bytes;
  }

  freeze(): FrozenState {
    const [rows, bytes] = [[...this.#rows.values()], this.#bytes];
    return { encode: () => encodeRows(rows, bytes) };
  }

  *decode(bytes: Uint8Array): Chunked<() => void> {
    const decoded = new ScheduleTable();
    const reader = new ByteReader(bytes);
    const version = reader.isAtEnd ? VERSION : reader.u8();
    if (version !== VERSION) throw new UnsupportedEntry(`a table of stored schedules of version ${version}`);
    for (let yieldAt = reader.left - CHUNK_BYTES; !reader.isAtEnd;) {
      decoded.#apply(COMMAND.read(reader));
      if (reader.left > yieldAt) continue;
      yieldAt = reader.left - CHUNK_BYTES;
      yield;
    }
    return () => {
      this.#rows = decoded.#rows;
      this.#bytesByAuthor = decoded.#bytesByAuthor;
      this.#bytes = decoded.#bytes;
    };
  }
}

/** @param capacity An estimate of the size, which saves copying a large buffer as it grows. */
function* encodeRows(rows: readonly SizedRow[], capacity: number): Chunked<Uint8Array> {
  if (rows.length === 0) return new Uint8Array(0);
  const writer = new ByteWriter(capacity);
  writer.u8(VERSION);
  let chunkBytes = 0;
  for (const row of rows) {
    COMMAND.write(writer, { kind: 'put', ...row });
    chunkBytes += row.bytes;
    if (chunkBytes < CHUNK_BYTES) continue;
    chunkBytes = 0;
    yield;
  }
  return writer.finish();
}
