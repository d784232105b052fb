/**
 * Snapshot files: the state at one index. A snapshot is written to a temporary file, flushed, renamed, the directory
 * flushed, and the file read back and compared. Only then does anything depend on it. The previous snapshot is kept
 * until then.
 *
 *   envelope 'LDSNAPS ', body: text cluster id, u32 group id, 40B log point, u32 state bytes, state
 *
 * A state may be large. It is written, checked, read back and compared in parts, with a disk call between two of them,
 * so that it never blocks the event loop for long, and is never copied whole.
 *
 * The name contains the index, so that names sort like indexes. There is no disk UUID, since the state is replicated.
 */
import { crc32c } from '../disk/checksum.ts';
import { type Disk, joinPath, PAGE_BYTES } from '../disk/disk.ts';
import {
  claimedEnd,
  decodeEnvelope,
  ENVELOPE_BYTES,
  type EnvelopeKind,
  encodeEnvelope,
  envelopeStart,
  envelopeSum,
  isIntactEnvelope,
  sealEnvelope,
} from '../disk/envelope.ts';
import { isUnreadable, StorageError, withSecondTry } from '../disk/errors.ts';
import { FieldReader, FieldWriter } from '../disk/fields.ts';
import { readOrNothing } from '../disk/file-window.ts';
import { replaceFileBy } from '../disk/small-file.ts';
import type { LogIndex, Snapshot } from '../types.ts';
import { type LogPoint, readPoint, writePoint } from './log-point.ts';
import type { LogIdentity } from './segment-header.ts';

const KIND: EnvelopeKind = { magic: 'LDSNAPS ', version: 1, bodyBytesMax: 512 * 1024 * 1024 };
/** Bytes that are written, read or checked at once: at most a millisecond of the event loop. */
const PART_BYTES = 1024 * 1024;
const NAME = /^snapshot-(\d{16})$/;

export function snapshotName(index: LogIndex): string {
  return `snapshot-${String(index).padStart(16, '0')}`;
}

/** The index in a snapshot file's name, or undefined for any other file. */
export function snapshotIndexOf(name: string): LogIndex | undefined {
  const match = NAME.exec(name);
  return match === null ? undefined : Number(match[1]);
}

export function pointOfSnapshot(snapshot: Snapshot): LogPoint {
  const { index, term, nextOffset, appendTimeMs, chain } = snapshot;
  return { index, term, nextOffset, appendTimeMs, chain };
}

export function encodeSnapshot(snapshot: Snapshot, own: LogIdentity): Uint8Array {
  const body = new FieldWriter().bytes(bodyStart(snapshot, own)).bytes(snapshot.state);
  return encodeEnvelope(KIND, body.finish());
}

/** The body before the state. */
function bodyStart(snapshot: Snapshot, own: LogIdentity): Uint8Array {
  const fields = new FieldWriter().text(own.clusterId).u32(own.groupId);
  writePoint(fields, pointOfSnapshot(snapshot));
  return fields.u32(snapshot.state.length).finish();
}

/** The snapshot, or undefined when it fails its check. FOREIGN when it belongs to another log. */
export function decodeSnapshot(bytes: Uint8Array, own: LogIdentity, file: string): Snapshot | undefined {
  const body = decodeEnvelope(KIND, bytes, file);
  return body === undefined ? undefined : decodeBody(body, own, file);
}

function decodeBody(body: Uint8Array, own: LogIdentity, file: string): Snapshot {
  const fields = new FieldReader(body);
  const clusterId = fields.text();
  const groupId = fields.u32();
  if (clusterId !== own.clusterId || groupId !== own.groupId) {
    throw new StorageError('FOREIGN', `snapshot of group ${groupId} of cluster ${clusterId}`, { file });
  }
  const point = readPoint(fields);
  return { ...point, state: fields.bytes(fields.u32()) };
}

/** Writes a snapshot and reads it back. Durable and verified when it resolves. */
export async function storeSnapshot(
  disk: Disk,
  directory: string,
  snapshot: Snapshot,
  own: LogIdentity,
): Promise<void> {
  const name = snapshotName(snapshot.index);
  const fields = bodyStart(snapshot, own);
  const envelope = envelopeStart(KIND, fields.length + snapshot.state.length);
  await replaceFileBy(disk, directory, name, async (file) => {
    let sum = crc32c(fields, envelopeSum(envelope));
    let at = envelope.length + fields.length;
    for (const part of partsOf(snapshot.state)) {
      sum = crc32c(part, sum);
      await file.write(at, [part]);
      at += part.length;
    }
    // The envelope is written last, since it contains the checksum of everything. The file is not used before the flush
    // and the rename anyway.
    sealEnvelope(envelope, sum);
    await file.write(0, [envelope, fields]);
  });
  const path = joinPath(directory, name);
  if (!(await readsBack(disk, path, [envelope, fields, ...partsOf(snapshot.state)]))) {
    throw new StorageError('CORRUPT', 'a snapshot reads back with other bytes', { file: path });
  }
}

/** Splits `bytes` into views of PART_BYTES. */
function partsOf(bytes: Uint8Array): Uint8Array[] {
  const parts: Uint8Array[] = [];
  for (let at = 0; at < bytes.length; at += PART_BYTES) parts.push(bytes.subarray(at, at + PART_BYTES));
  return parts;
}

/** Whether the file consists of `parts`. */
async function readsBack(disk: Disk, path: string, parts: readonly Uint8Array[]): Promise<boolean> {
  const file = await disk.open(path, 'read');
  try {
    const block = new Uint8Array(Math.max(...parts.map((part) => part.length)));
    let at = 0;
    for (const part of parts) {
      const count = await file.read(at, block.subarray(0, part.length));
      if (Buffer.compare(block.subarray(0, count), part) !== 0) return false;
      at += part.length;
    }
    return (await file.bytes()) === at;
  } finally {
    await file.close();
  }
}

/** The body of a snapshot file; undefined when it is damaged. Each part is checked as it arrives. */
async function readBody(disk: Disk, path: string): Promise<Uint8Array | undefined> {
  const file = await disk.open(path, 'read');
  try {
    const bytes = new Uint8Array(await withSecondTry(() => file.bytes()));
    let end: number | undefined;
    let sum = 0;
    let at = 0;
    for (const part of partsOf(bytes)) {
      await withSecondTry(() => file.read(at, part));
      if (at === 0) {
        end = claimedEnd(KIND, part);
        if (end === undefined || end > bytes.length) return undefined;
        sum = envelopeSum(part);
      }
      sum = crc32c(bytes.subarray(Math.max(at, ENVELOPE_BYTES), Math.min(at + part.length, end!)), sum);
      at += part.length;
    }
    return end !== undefined && isIntactEnvelope(KIND, bytes, sum, path)
      ? bytes.subarray(ENVELOPE_BYTES, end)
      : undefined;
  } catch (error) {
    if (isUnreadable(error)) return undefined;
    throw error;
  } finally {
    await file.close();
  }
}

/** Snapshot files, newest first, each with the log point in its first page. These are not checked: see loadSnapshot. */
export async function listSnapshots(
  disk: Disk,
  directory: string,
  own: LogIdentity,
): Promise<{ readonly index: LogIndex; readonly claimed: LogPoint | undefined }[]> {
  const listed: { index: LogIndex; claimed: LogPoint | undefined }[] = [];
  for (const { name } of await disk.list(directory)) {
    const index = snapshotIndexOf(name);
    if (index !== undefined) listed.unshift({ index, claimed: await readClaim(disk, joinPath(directory, name), own) });
  }
  return listed;
}

async function readClaim(disk: Disk, path: string, own: LogIdentity): Promise<LogPoint | undefined> {
  const file = await disk.open(path, 'read');
  try {
    const fields = new FieldReader((await readOrNothing(file, 0, PAGE_BYTES)).subarray(ENVELOPE_BYTES));
    const isOwn = fields.text() === own.clusterId && fields.u32() === own.groupId;
    return isOwn ? readPoint(fields) : undefined;
  } catch (error) {
    // The page is damaged. The whole file is then read, and its checksum decides.
    if (error instanceof RangeError || error instanceof TypeError) return undefined;
    throw error;
  } finally {
    await file.close();
  }
}

/** The snapshot at `index`, checked; undefined when its file fails the check. */
export async function loadSnapshot(
  disk: Disk,
  directory: string,
  own: LogIdentity,
  index: LogIndex,
): Promise<Snapshot | undefined> {
  const file = joinPath(directory, snapshotName(index));
  const body = await readBody(disk, file);
  const snapshot = body && decodeBody(body, own, file);
  return snapshot?.index === index ? snapshot : undefined;
}

export function isSnapshotBelow(name: string, index: LogIndex): boolean {
  return (snapshotIndexOf(name) ?? index) < index;
}

export async function removeSnapshots(disk: Disk, directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) await disk.remove(joinPath(directory, name));
  if (names.length > 0) await disk.syncDirectory(directory);
}
