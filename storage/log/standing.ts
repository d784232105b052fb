/**
 * The standing of a group on this disk: whether there was a replica here, and whether it takes part. A two-copy file
 * (small-file.ts) `standing/<group id, 10 digits>`. It is outside the log's directory, so that it survives the loss of
 * that directory. Body:
 *
 *   16B disk UUID, u32 group id, u8 1 when a marker follows: 16B marker id, text reason
 *
 * A standing without a marker means that the log was created and took part. Its directory must exist, and is never
 * replaced by an empty one. A marker means that this replica may have lost votes or acks, and takes no part until it
 * has rejoined. The marker is durable before the first byte of the log is replaced, and is removed only when the log is
 * complete and durable again.
 */
import { type Disk, joinPath } from '../disk/disk.ts';
import type { EnvelopeKind } from '../disk/envelope.ts';
import { StorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, fromHex, toHex } from '../disk/fields.ts';
import { decodeTwoCopies, encodeTwoCopies, readWhole, replaceFile } from '../disk/small-file.ts';
import type { GroupId } from '../types.ts';

export interface Marker {
  /** 32 hex digits, random for each loss. An entry with this id was created after the marker was durable. */
  readonly id: string;
  /** What was lost, as text for operators. */
  readonly reason: string;
}

export interface Standing {
  readonly diskUuid: string;
  readonly groupId: GroupId;
  readonly marker: Marker | undefined;
}

const KIND: EnvelopeKind = { magic: 'LDSTAND ', version: 1, bodyBytesMax: 1024 };
/** The length of a text field is one byte. */
const REASON_BYTES_MAX = 255;
const ID_BYTES = 16;

export function encodeStanding({ diskUuid, groupId, marker }: Standing): Uint8Array {
  const body = new FieldWriter().bytes(fromHex(diskUuid, ID_BYTES)).u32(groupId);
  body.u8(marker === undefined ? 0 : 1);
  if (marker !== undefined) body.bytes(fromHex(marker.id, ID_BYTES)).text(cutText(marker.reason));
  return encodeTwoCopies(KIND, body.finish());
}

function cutText(text: string): string {
  const bytes = new TextEncoder().encode(text);
  if (bytes.length <= REASON_BYTES_MAX) return text;
  // Remove a character that was cut in half.
  return new TextDecoder().decode(bytes.subarray(0, REASON_BYTES_MAX)).replace(/\uFFFD.*$/u, '');
}

/** The standing, and whether both copies are intact; undefined when neither is. */
export function decodeStanding(
  bytes: Uint8Array,
  file: string,
): { readonly standing: Standing; readonly isWhole: boolean } | undefined {
  const decoded = decodeTwoCopies(KIND, bytes, file);
  if (decoded === undefined) return undefined;
  const fields = new FieldReader(decoded.body);
  const diskUuid = toHex(fields.bytes(ID_BYTES));
  const groupId = fields.u32();
  const isMarked = fields.u8() === 1;
  const marker = isMarked ? { id: toHex(fields.bytes(ID_BYTES)), reason: fields.text() } : undefined;
  return { standing: { diskUuid, groupId, marker }, isWhole: decoded.isWhole };
}

/**
 * Loads a standing; undefined when there is none. CORRUPT when both copies are damaged; FOREIGN when it belongs to
 * another disk or group.
 */
export async function loadStanding(
  disk: Disk,
  directory: string,
  name: string,
  own: Pick<Standing, 'diskUuid' | 'groupId'>,
): Promise<Standing | undefined> {
  const file = joinPath(directory, name);
  if ((await disk.stat(file)) === undefined) return undefined;
  const decoded = decodeStanding(await readWhole(disk, file), file);
  if (decoded === undefined) throw new StorageError('CORRUPT', 'both copies of the standing are damaged', { file });
  const { standing, isWhole } = decoded;
  if (standing.diskUuid !== own.diskUuid || standing.groupId !== own.groupId) {
    throw new StorageError('FOREIGN', `the standing of group ${standing.groupId} on disk ${standing.diskUuid}`, {
      file,
    });
  }
  if (!isWhole) await storeStanding(disk, directory, name, standing);
  return standing;
}

/** @param sync Flushes the directory. Absent: a flush of its own. */
export async function storeStanding(
  disk: Disk,
  directory: string,
  name: string,
  standing: Standing,
  sync?: () => Promise<void>,
): Promise<void> {
  await replaceFile(disk, directory, name, [encodeStanding(standing)], sync);
}
