/**
 * The header of a segment file: the log, cluster and disk that it belongs to, and the state of the log before its first
 * entry. It fills the first 4 KiB page alone, so that no append rewrites that page. All of it is in the manifest too,
 * so a damaged header is written again from there.
 *
 *   an envelope 'LDSEGMT ' (envelope.ts), body:
 *     text  cluster id          } a file of another cluster, log, node or disk is refused as FOREIGN
 *     u32   group id            }
 *     16B   disk UUID           }
 *     u64   segment id          never reused; identifies the file
 *     40B   log point before the first entry: first index - 1, its term, first offset, time and chain
 *     text  chain algorithm
 *   then zeros up to byte 4096, where the first frame begins
 *
 * Version 2 is the header of a packed segment (packed-format.ts).
 */

import { type Disk, type File, PAGE_BYTES } from '../disk/disk.ts';
import { decodeEnvelope, type EnvelopeKind, encodeEnvelope, versionOf } from '../disk/envelope.ts';
import { isStorageError, StorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, fromHex, isMalformed, toHex } from '../disk/fields.ts';
import { readOrNothing } from '../disk/file-window.ts';
import type { GroupId } from '../types.ts';
import { CHAIN_ALGORITHM } from './chain.ts';
import { type LogPoint, readPoint, samePoint, writePoint } from './log-point.ts';
import { segmentIdIn } from './stored-segment.ts';

/** Where the first frame begins. */
export const SEGMENT_HEADER_BYTES: number = PAGE_BYTES;

const KIND: EnvelopeKind = { magic: 'LDSEGMT ', version: 1, bodyBytesMax: 1024 };
/**
 * A packed header has the same magic, so that releases without packing refuse the file. They would overwrite any other
 * first page.
 */
export const PACKED_HEADER_KIND: EnvelopeKind = { ...KIND, version: 2 };

/** Identifies a log: cluster, group and disk. */
export interface LogIdentity {
  readonly clusterId: string;
  readonly groupId: GroupId;
  /** 32 hex digits. */
  readonly diskUuid: string;
}

export interface SegmentHeader extends LogIdentity {
  readonly segmentId: number;
  readonly before: LogPoint;
}

export function writeHeaderFields(body: FieldWriter, header: SegmentHeader): FieldWriter {
  body.text(header.clusterId).u32(header.groupId).bytes(fromHex(header.diskUuid, 16)).u64(header.segmentId);
  writePoint(body, header.before);
  return body.text(CHAIN_ALGORITHM);
}

export function encodeSegmentHeader(header: SegmentHeader): Uint8Array {
  const body = writeHeaderFields(new FieldWriter(), header);
  const block = new Uint8Array(SEGMENT_HEADER_BYTES);
  block.set(encodeEnvelope(KIND, body.finish()));
  return block;
}

/** The header in the first page of a file, or undefined when it fails its check. */
export function decodeSegmentHeader(block: Uint8Array, file: string): SegmentHeader | undefined {
  // A packed file that this build can read shows the header of the plain segment (open-segment.ts).
  if (versionOf(block) === PACKED_HEADER_KIND.version && isHeaderOf(file, block)) {
    throw new StorageError('UNSUPPORTED', 'LDSEGMT format version 2 with an unknown codec or layout', { file });
  }
  return decodeCommonFields(block, file);
}

/** False when the header is damaged or has the id of another file. One of an unknown format counts as this file's. */
export function isHeaderOf(file: string, block: Uint8Array): boolean {
  try {
    return decodeCommonFields(block, file)?.segmentId === segmentIdIn(file);
  } catch (error) {
    if (isStorageError(error, 'UNSUPPORTED') || isMalformed(error)) return true;
    throw error;
  }
}

function decodeCommonFields(block: Uint8Array, file: string): SegmentHeader | undefined {
  const body = decodeEnvelope(versionOf(block) === PACKED_HEADER_KIND.version ? PACKED_HEADER_KIND : KIND, block, file);
  return body && readHeaderFields(new FieldReader(body), file);
}

export function readHeaderFields(fields: FieldReader, file: string): SegmentHeader {
  const header: SegmentHeader = {
    clusterId: fields.text(),
    groupId: fields.u32(),
    diskUuid: toHex(fields.bytes(16)),
    segmentId: fields.u64(),
    before: readPoint(fields),
  };
  const algorithm = fields.text();
  if (algorithm !== CHAIN_ALGORITHM) throw new StorageError('UNSUPPORTED', `chain algorithm ${algorithm}`, { file });
  return header;
}

/** Throws FOREIGN when an intact header belongs to another cluster, log or disk. */
export function assertOwn(header: SegmentHeader, own: LogIdentity, file: string): void {
  const differences = [
    header.clusterId === own.clusterId ? '' : `cluster ${header.clusterId} instead of ${own.clusterId}`,
    header.groupId === own.groupId ? '' : `group ${header.groupId} instead of ${own.groupId}`,
    header.diskUuid === own.diskUuid ? '' : `disk ${header.diskUuid} instead of ${own.diskUuid}`,
  ].filter((difference) => difference !== '');
  if (differences.length > 0) {
    throw new StorageError('FOREIGN', `this segment belongs elsewhere: ${differences.join(', ')}`, { file });
  }
}

/**
 * Whether the header is the one that the manifest expects. A write to a wrong position may have put another segment's
 * header here.
 */
export function isInPlace(header: SegmentHeader, segmentId: number, before: LogPoint): boolean {
  return header.segmentId === segmentId && samePoint(header.before, before);
}

interface HeaderContext {
  readonly disk: Disk;
  readonly own: LogIdentity;
}

/** What the manifest contains about a segment's header. */
export interface KnownHeader {
  readonly path: string;
  readonly segmentId: number;
  readonly before: LogPoint;
}

/** Whether the header is intact and is the expected one. @throws StorageError FOREIGN for a segment of another log. */
export async function hasOwnHeader(
  context: Pick<HeaderContext, 'own'>,
  file: Pick<File, 'read'>,
  known: KnownHeader,
): Promise<boolean> {
  return isOwnHeader(context.own, await readOrNothing(file, 0, SEGMENT_HEADER_BYTES), known);
}

/** Like hasOwnHeader(), for a first page that was read already. */
export function isOwnHeader(own: LogIdentity, page: Uint8Array, { path, segmentId, before }: KnownHeader): boolean {
  const header = decodeSegmentHeader(page, path);
  if (header === undefined) return false;
  assertOwn(header, own, path);
  return isInPlace(header, segmentId, before);
}

/** Writes the header of a segment. Durable when it resolves. */
export async function writeHeader(
  context: HeaderContext,
  { path, segmentId, before }: KnownHeader,
  mode: 'write' | 'create' = 'write',
): Promise<void> {
  const file = await context.disk.open(path, mode);
  try {
    await file.write(0, [encodeSegmentHeader({ ...context.own, segmentId, before })]);
    await file.flush();
  } finally {
    await file.close();
  }
}
