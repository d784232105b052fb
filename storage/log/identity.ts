/**
 * The identity of a data directory: node id, disk UUID, and the cluster that it joined. A two-copy file
 * (small-file.ts), body:
 *
 *   text node id, 16B disk UUID, u8 1 when a cluster id follows, text cluster id, optional u8 initial level
 *
 * Version 2 is written only while the journal has files, so that a reader that would ignore them refuses the directory.
 * It always has the initial level, or 0, and then for each file:
 *
 *   u64 generation, u32 checksum seed, u8 1 when the intact bytes follow, u32 intact bytes
 *
 * The disk UUID is random and set once, when the directory is created. An emptied disk gets another one, so the cluster
 * does not confuse it with the old one.
 */
import { type Disk, joinPath } from '../disk/disk.ts';
import { decodeEnvelope, type EnvelopeKind } from '../disk/envelope.ts';
import { StorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, fromHex, toHex } from '../disk/fields.ts';
import { readOrNothing } from '../disk/file-window.ts';
import { decodeTwoCopies, encodeTwoCopies, readWhole, replaceFile } from '../disk/small-file.ts';

export const IDENTITY_NAME = 'identity';

const KIND: EnvelopeKind = { magic: 'LDIDENT ', version: 2, oldestVersion: 1, bodyBytesMax: 1024 };
const KIND_WITHOUT_JOURNAL: EnvelopeKind = { ...KIND, version: 1 };

export interface ListedJournalFile {
  readonly generation: number;
  /** The random seed of its checksums, so that neither a payload nor a block of another file passes for a block. */
  readonly seed: number;
  /** Total size of its intact blocks, once a start has recorded the doubts for the others. */
  readonly intactBytes?: number;
}

export interface Identity {
  readonly nodeId: string;
  /** 32 hex digits. */
  readonly diskUuid: string;
  readonly clusterId: string | undefined;
  /** The feature level on which the founders of the cluster agreed. Only founders have it. */
  readonly initialLevel?: number;
  /** The files of the journal, oldest first. */
  readonly journal?: readonly ListedJournalFile[];
}

export function encodeIdentity(identity: Identity): Uint8Array {
  const body = new FieldWriter().text(identity.nodeId).bytes(fromHex(identity.diskUuid, 16));
  body.u8(identity.clusterId === undefined ? 0 : 1);
  if (identity.clusterId !== undefined) body.text(identity.clusterId);
  const { initialLevel, journal = [] } = identity;
  if (initialLevel !== undefined || journal.length > 0) body.u8(initialLevel ?? 0);
  for (const { generation, seed, intactBytes } of journal) {
    body.u64(generation).u32(seed);
    if (intactBytes === undefined) body.u8(0);
    else body.u8(1).u32(intactBytes);
  }
  return encodeTwoCopies(journal.length > 0 ? KIND : KIND_WITHOUT_JOURNAL, body.finish());
}

/** The identity, and whether both copies are intact; undefined when neither is. */
export function decodeIdentity(
  bytes: Uint8Array,
  file: string,
): { readonly identity: Identity; readonly isWhole: boolean } | undefined {
  const decoded = decodeTwoCopies(KIND, bytes, file);
  if (decoded === undefined) return undefined;
  const fields = new FieldReader(decoded.body);
  const nodeId = fields.text();
  const diskUuid = toHex(fields.bytes(16));
  const clusterId = fields.u8() === 0 ? undefined : fields.text();
  const initialLevel = fields.left > 0 ? fields.u8() : 0;
  const journal: ListedJournalFile[] = [];
  while (fields.left !== 0) {
    const listed = { generation: fields.u64(), seed: fields.u32() };
    journal.push(fields.u8() === 0 ? listed : { ...listed, intactBytes: fields.u32() });
  }
  const optional = { ...(initialLevel > 0 && { initialLevel }), ...(journal.length > 0 && { journal }) };
  return { identity: { nodeId, diskUuid, clusterId, ...optional }, isWhole: decoded.isWhole };
}

/** The identity of a data directory, or undefined when it has none yet. CORRUPT when the file exists and is damaged. */
export async function loadIdentity(
  disk: Disk,
  directory: string,
): Promise<{ readonly identity: Identity; readonly isWhole: boolean } | undefined> {
  const file = joinPath(directory, IDENTITY_NAME);
  if ((await disk.stat(file)) === undefined) return undefined;
  const decoded = decodeIdentity(await readWhole(disk, file), file);
  if (decoded === undefined) throw new StorageError('CORRUPT', 'both copies of the identity are damaged', { file });
  return decoded;
}

export async function storeIdentity(disk: Disk, directory: string, identity: Identity): Promise<void> {
  await replaceFile(disk, directory, IDENTITY_NAME, [encodeIdentity(identity)]);
}

/**
 * Overwrites the two copies in turn, a damaged one first. A crash may leave one old and one new, so both must be valid.
 * Unlike a replacement, this needs no free space, and a disk that drops flushes cannot leave an empty file.
 */
export async function overwriteIdentity(disk: Disk, directory: string, identity: Identity): Promise<void> {
  const path = joinPath(directory, IDENTITY_NAME);
  const bytes = encodeIdentity(identity);
  if ((await disk.stat(path))?.bytes !== bytes.length) return storeIdentity(disk, directory, identity);
  const copy = bytes.subarray(0, bytes.length / 2);
  const file = await disk.open(path, 'write');
  try {
    const first = decodeEnvelope(KIND, await readOrNothing(file, 0, copy.length), path);
    for (const at of first === undefined ? [0, copy.length] : [copy.length, 0]) await file.writeDurable(at, [copy]);
  } finally {
    await file.close();
  }
}
