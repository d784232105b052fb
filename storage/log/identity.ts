/**
 * The identity of a data directory: node id, disk UUID, and the cluster that it joined. A two-copy file
 * (small-file.ts), body:
 *
 *   text node id, 16B disk UUID, u8 1 when a cluster id follows, text cluster id, optional u8 initial level
 *
 * Releases before 0.5.0 ignore the initial level.
 *
 * The disk UUID is random and set once, when the directory is created. An emptied disk gets another one, so the cluster
 * does not confuse it with the old one.
 */
import { type Disk, joinPath } from '../disk/disk.ts';
import type { EnvelopeKind } from '../disk/envelope.ts';
import { StorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, fromHex, toHex } from '../disk/fields.ts';
import { decodeTwoCopies, encodeTwoCopies, readWhole, replaceFile } from '../disk/small-file.ts';

export const IDENTITY_NAME = 'identity';

const KIND: EnvelopeKind = { magic: 'LDIDENT ', version: 1, bodyBytesMax: 1024 };

export interface Identity {
  readonly nodeId: string;
  /** 32 hex digits. */
  readonly diskUuid: string;
  readonly clusterId: string | undefined;
  /** The feature level on which the founders of the cluster agreed. Only founders have it. */
  readonly initialLevel?: number;
}

export function encodeIdentity(identity: Identity): Uint8Array {
  const body = new FieldWriter().text(identity.nodeId).bytes(fromHex(identity.diskUuid, 16));
  body.u8(identity.clusterId === undefined ? 0 : 1);
  if (identity.clusterId !== undefined) body.text(identity.clusterId);
  if (identity.initialLevel !== undefined) body.u8(identity.initialLevel);
  return encodeTwoCopies(KIND, body.finish());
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
  const level = fields.left > 0 && { initialLevel: fields.u8() };
  return { identity: { nodeId, diskUuid, clusterId, ...level }, isWhole: decoded.isWhole };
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
