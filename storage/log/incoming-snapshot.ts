/**
 * Collects a snapshot that arrives in parts, in a file of its own. The file is not used before it is complete, was read
 * back and matches its checksum; then it is installed like any other snapshot (snapshot-files.ts). So nothing here is
 * flushed. After a kill, the written parts are still there and the transfer continues. After a power failure the file
 * may contain anything; the checksum detects that, and the transfer starts again.
 *
 *   page 0: envelope 'LDSNAPI ', body: text cluster id, u32 group id, u64 index, u64 term, u64 state bytes, u32 CRC-32C
 *   from page 1 on: the state, as far as it has arrived
 */
import { crc32c } from '../disk/checksum.ts';
import { type File, joinPath, PAGE_BYTES } from '../disk/disk.ts';
import { decodeEnvelope, type EnvelopeKind, encodeEnvelope } from '../disk/envelope.ts';
import { FieldReader, FieldWriter } from '../disk/fields.ts';
import { readOrNothing } from '../disk/file-window.ts';
import type { ByteCount, LogIndex } from '../types.ts';
import type { LogContext } from './log-context.ts';

export const INCOMING_NAME = 'incoming-snapshot';

const KIND: EnvelopeKind = { magic: 'LDSNAPI ', version: 1, bodyBytesMax: 1024 };
const READ_BYTES = 1024 * 1024;

/** Identifies a snapshot: two with the same key have the same bytes. */
export interface SnapshotKey {
  readonly index: LogIndex;
  readonly term: number;
  readonly stateBytes: ByteCount;
  /** CRC-32C of the state. */
  readonly stateCrc: number;
}

export function sameSnapshot(a: SnapshotKey, b: SnapshotKey): boolean {
  return a.index === b.index && a.term === b.term && a.stateBytes === b.stateBytes && a.stateCrc === b.stateCrc;
}

type LogHome = Pick<LogContext, 'disk' | 'directory' | 'own'>;
type Owner = Pick<LogHome['own'], 'clusterId' | 'groupId'>;

/** The snapshot that a log is receiving. Calls must not overlap. */
export class IncomingSnapshot {
  readonly #home: LogHome;
  #key: SnapshotKey | undefined;
  #file: File | undefined;
  #have: ByteCount = 0;

  constructor(home: LogHome) {
    this.#home = home;
  }

  /** Starts or continues the snapshot with this key. Resolves with the number of bytes that are already here, also from
   *  before a restart. */
  async begin(key: SnapshotKey): Promise<ByteCount> {
    if (this.#key !== undefined && sameSnapshot(this.#key, key)) return this.#have;
    const found = this.#key === undefined ? await readIncomingKey(this.#home) : undefined;
    const { disk } = this.#home;
    if (found !== undefined && sameSnapshot(found, key)) {
      this.#file = await disk.open(this.#path, 'write');
      this.#have = Math.min(key.stateBytes, Math.max(0, (await this.#file.bytes()) - PAGE_BYTES));
    } else {
      await this.drop();
      this.#file = await disk.open(this.#path, 'create');
      await this.#file.write(0, [encodeIncomingKey(key, this.#home.own)]);
      this.#have = 0;
    }
    this.#key = key;
    return this.#have;
  }

  /** Appends the next part. Resolves with the number of bytes that are here. */
  async write(part: Uint8Array): Promise<ByteCount> {
    await this.#file!.write(PAGE_BYTES + this.#have, [part]);
    this.#have += part.length;
    return this.#have;
  }

  /** The whole state, read back. When it does not match its checksum, all of it is removed and the result is
   *  undefined. */
  async finish(): Promise<Uint8Array | undefined> {
    const { stateBytes, stateCrc } = this.#key!;
    const state = new Uint8Array(stateBytes);
    let sum = 0;
    // Each event-loop tick checks one part, so that a large state does not block the loop.
    for (let at = 0; at < stateBytes; at += READ_BYTES) {
      const part = state.subarray(at, at + READ_BYTES);
      part.set(await readOrNothing(this.#file!, PAGE_BYTES + at, part.length));
      sum = crc32c(part, sum);
    }
    if (sum === stateCrc) return state;
    await this.drop();
    return undefined;
  }

  /** Removes the file. */
  async drop(): Promise<void> {
    const { disk } = this.#home;
    await this.close();
    if ((await disk.stat(this.#path)) !== undefined) await disk.remove(this.#path);
  }

  /** Closes the file, which stays for the next start. */
  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    this.#key = undefined;
    this.#have = 0;
    await file?.close();
  }

  get #path(): string {
    return joinPath(this.#home.directory, INCOMING_NAME);
  }
}

/** The key in an incoming file; undefined when there is none, or its first page is damaged or belongs to another
 *  log. */
export async function readIncomingKey({ disk, directory, own }: LogHome): Promise<SnapshotKey | undefined> {
  const path = joinPath(directory, INCOMING_NAME);
  if ((await disk.stat(path)) === undefined) return undefined;
  const file = await disk.open(path, 'read');
  try {
    return decodeIncomingKey(await readOrNothing(file, 0, PAGE_BYTES), own, path);
  } finally {
    await file.close();
  }
}

/** The key in the first page; undefined when it is damaged or belongs to another log. */
export function decodeIncomingKey(page: Uint8Array, own: Owner, file: string): SnapshotKey | undefined {
  const body = decodeEnvelope(KIND, page, file);
  if (body === undefined) return undefined;
  const fields = new FieldReader(body);
  if (fields.text() !== own.clusterId || fields.u32() !== own.groupId) return undefined;
  return { index: fields.u64(), term: fields.u64(), stateBytes: fields.u64(), stateCrc: fields.u32() };
}

export function encodeIncomingKey({ index, term, stateBytes, stateCrc }: SnapshotKey, own: Owner): Uint8Array {
  const body = new FieldWriter().text(own.clusterId).u32(own.groupId).u64(index).u64(term);
  body.u64(stateBytes).u32(stateCrc);
  const page = new Uint8Array(PAGE_BYTES);
  page.set(encodeEnvelope(KIND, body.finish()));
  return page;
}
