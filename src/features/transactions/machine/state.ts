/**
 * The snapshot of a partition of `.transactions`: a version byte, and then the serials of the lanes, the running
 * commits and the sessions, least recently used first. Each list begins with its length (u32).
 */
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { type Layout, list, UnsupportedEntry, u32, u53 } from '../../../machines/index.ts';
import { COMMIT, type Commit, type Content, SESSION, type StoredSession } from './commands.ts';

export interface State {
  readonly serials: readonly number[];
  readonly commits: readonly Commit[];
  readonly sessions: readonly StoredSession[];
}

const VERSION = 1;
const SERIALS = list(u32, u53);
/** How many transactions, parts and positions are handled between two yields. */
export const ROWS_PER_YIELD = 1_000;

export function* encodeState({ serials, commits, sessions }: State): Chunked<Uint8Array> {
  // The state before the first command.
  if (serials.length + sessions.length === 0) return new Uint8Array(0);
  const writer = new ByteWriter();
  writer.u8(VERSION);
  SERIALS.write(writer, serials);
  yield* writeAll(writer, COMMIT, commits);
  yield* writeAll(writer, SESSION, sessions);
  return writer.finish();
}

/** @throws UnsupportedEntry for a state of a newer version. */
export function* decodeState(bytes: Uint8Array): Chunked<State> {
  if (bytes.length === 0) return { serials: [], commits: [], sessions: [] };
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version !== VERSION) throw new UnsupportedEntry(`a state of transactions of version ${version}`);
  const serials = SERIALS.read(reader);
  const commits = yield* readAll(reader, COMMIT);
  const sessions = yield* readAll(reader, SESSION);
  reader.expectEnd();
  return { serials, commits, sessions };
}

function* writeAll<T extends Content>(writer: ByteWriter, layout: Layout<T>, items: readonly T[]): Chunked<void> {
  writer.u32(items.length);
  let rows = 0;
  for (const item of items) {
    layout.write(writer, item);
    rows += rowsIn(item);
    if (rows < ROWS_PER_YIELD) continue;
    rows = 0;
    yield;
  }
}

function* readAll<T extends Content>(reader: ByteReader, layout: Layout<T>): Chunked<T[]> {
  const items: T[] = [];
  let rows = 0;
  for (let left = reader.u32(); left > 0; left -= 1) {
    const item = layout.read(reader);
    items.push(item);
    rows += rowsIn(item);
    if (rows < ROWS_PER_YIELD) continue;
    rows = 0;
    yield;
  }
  return items;
}

function rowsIn({ parts, claim }: Content): number {
  return 1 + parts.length + claim.rows.length;
}
