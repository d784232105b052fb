/**
 * The snapshot of a partition of `.transactions`: a version byte, and then the serials of the slots and the running
 * commits. Each list begins with its length (u32).
 */
import { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { list, UnsupportedEntry, u32, u53 } from '../../../machines/index.ts';
import { COMMIT, type Commit } from './commands.ts';

export interface State {
  readonly serials: readonly number[];
  readonly commits: readonly Commit[];
}

const VERSION = 1;
const SERIALS = list(u32, u53);
/** How many commits and parts are handled between two yields. */
const ROWS_PER_YIELD = 1_000;

export function* encodeState({ serials, commits }: State): Chunked<Uint8Array> {
  // The state before the first command.
  if (serials.length === 0) return new Uint8Array(0);
  const writer = new ByteWriter();
  writer.u8(VERSION);
  SERIALS.write(writer, serials);
  yield* writeCommits(writer, commits);
  return writer.finish();
}

/** @throws UnsupportedEntry for a state of a newer version. */
export function* decodeState(bytes: Uint8Array): Chunked<State> {
  if (bytes.length === 0) return { serials: [], commits: [] };
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  if (version !== VERSION) throw new UnsupportedEntry(`a state of transactions of version ${version}`);
  const serials = SERIALS.read(reader);
  const commits = yield* readCommits(reader);
  reader.expectEnd();
  return { serials, commits };
}

function* writeCommits(writer: ByteWriter, commits: readonly Commit[]): Chunked<void> {
  writer.u32(commits.length);
  let rows = 0;
  for (const commit of commits) {
    COMMIT.write(writer, commit);
    rows += 1 + commit.parts.length;
    if (rows < ROWS_PER_YIELD) continue;
    rows = 0;
    yield;
  }
}

function* readCommits(reader: ByteReader): Chunked<Commit[]> {
  const commits: Commit[] = [];
  let rows = 0;
  for (let left = reader.u32(); left > 0; left -= 1) {
    const commit = COMMIT.read(reader);
    commits.push(commit);
    rows += 1 + commit.parts.length;
    if (rows < ROWS_PER_YIELD) continue;
    rows = 0;
    yield;
  }
  return commits;
}
