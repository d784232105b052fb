/**
 * The manifest of a log: its segments, where each of them ends, and which one is active. A change of that list (roll,
 * suffix truncation, prefix trim, snapshot install) takes effect when the new manifest is durable. The manifest is
 * replaced atomically and stored twice (small-file.ts).
 *
 *   two-copy file 'LDMANIF ', body:
 *     text  cluster id
 *     u32   group id
 *     16B   disk UUID
 *     u64   generation: counts replacements
 *     u64   next segment id: no segment at or above it was ever listed
 *     u64   commit hint
 *     u32   sealed segments, then per segment a summary (footer.ts), oldest first
 *     u64   active segment id
 *     40B   log point before the active segment's first entry
 *     u64   per sealed segment: bytes saved by compression (plain-size.ts). Left out if all are 0.
 *
 * Invariants: each segment's `before` is the `last` of the previous one. Segment ids are distinct and below the next
 * id.
 */
import assert from 'node:assert/strict';
import { type Disk, joinPath } from '../disk/disk.ts';
import type { EnvelopeKind } from '../disk/envelope.ts';
import { isTransient, StorageError } from '../disk/errors.ts';
import { FieldReader, FieldWriter, fromHex, toHex } from '../disk/fields.ts';
import { decodeTwoCopies, encodeTwoCopies, readWhole, replaceFile } from '../disk/small-file.ts';
import type { LogIndex } from '../types.ts';
import { readSummary, type SegmentSummary, writeSummary } from './footer.ts';
import { type LogPoint, readPoint, samePoint, writePoint } from './log-point.ts';
import type { LogIdentity } from './segment-header.ts';

export const MANIFEST_NAME = 'manifest';

const KIND: EnvelopeKind = { magic: 'LDMANIF ', version: 1, bodyBytesMax: 256 * 1024 * 1024 };

export interface Manifest extends LogIdentity {
  readonly generation: number;
  readonly nextSegmentId: number;
  /** A lower bound of the commit index, until a frame contains a newer one. */
  readonly commitHint: LogIndex;
  readonly sealed: readonly SegmentSummary[];
  readonly active: { readonly segmentId: number; readonly before: LogPoint };
}

export function encodeManifest(manifest: Manifest): Uint8Array {
  const body = new FieldWriter().text(manifest.clusterId).u32(manifest.groupId).bytes(fromHex(manifest.diskUuid, 16));
  body.u64(manifest.generation).u64(manifest.nextSegmentId).u64(manifest.commitHint);
  body.u32(manifest.sealed.length);
  for (const summary of manifest.sealed) writeSummary(body, summary);
  body.u64(manifest.active.segmentId);
  writePoint(body, manifest.active.before);
  const savings = manifest.sealed.map(({ savedBytes = 0 }) => savedBytes);
  if (savings.some((bytes) => bytes > 0)) for (const bytes of savings) body.u64(bytes);
  return encodeTwoCopies(KIND, body.finish());
}

/** The manifest, and whether both copies are intact; undefined when neither is. */
export function decodeManifest(
  bytes: Uint8Array,
  file: string,
): { readonly manifest: Manifest; readonly isWhole: boolean } | undefined {
  const decoded = decodeTwoCopies(KIND, bytes, file);
  if (decoded === undefined) return undefined;
  const fields = new FieldReader(decoded.body);
  const manifest: Manifest = {
    clusterId: fields.text(),
    groupId: fields.u32(),
    diskUuid: toHex(fields.bytes(16)),
    generation: fields.u64(),
    nextSegmentId: fields.u64(),
    commitHint: fields.u64(),
    sealed: Array.from({ length: fields.u32() }, () => readSummary(fields)),
    active: { segmentId: fields.u64(), before: readPoint(fields) },
  };
  if (fields.left === 0) return { manifest, isWhole: decoded.isWhole };
  const sealed = manifest.sealed.map((summary) => ({ ...summary, savedBytes: fields.u64() }));
  return { manifest: { ...manifest, sealed }, isWhole: decoded.isWhole };
}

/** Reads and checks the manifest of the log in `directory`. A missing one is CORRUPT: recovery never starts a log again
 *  as an empty one. */
export async function loadManifest(
  disk: Disk,
  directory: string,
  own: LogIdentity,
): Promise<{ readonly manifest: Manifest; readonly isWhole: boolean }> {
  const file = joinPath(directory, MANIFEST_NAME);
  if ((await disk.stat(file)) === undefined) throw new StorageError('CORRUPT', 'the manifest is missing', { file });
  const decoded = decodeManifest(await readWhole(disk, file), file);
  if (decoded === undefined) throw new StorageError('CORRUPT', 'both copies of the manifest are damaged', { file });
  const { manifest } = decoded;
  if (manifest.clusterId !== own.clusterId || manifest.groupId !== own.groupId || manifest.diskUuid !== own.diskUuid) {
    const found = `cluster ${manifest.clusterId}, group ${manifest.groupId}, disk ${manifest.diskUuid}`;
    throw new StorageError('FOREIGN', `this log belongs elsewhere: ${found}`, { file });
  }
  const disorder = whyDisordered(manifest);
  if (disorder !== undefined)
    throw new StorageError('CORRUPT', `the manifest contradicts itself: ${disorder}`, { file });
  return decoded;
}

export async function storeManifest(disk: Disk, directory: string, manifest: Manifest): Promise<void> {
  const disorder = whyDisordered(manifest);
  assert(disorder === undefined, `a stored manifest is in order, but this one has a fault: ${disorder}`);
  const sync = async (): Promise<void> => {
    try {
      await disk.syncDirectory(directory);
    } catch (error) {
      if (!isTransient(error)) throw error;
      // The new manifest has its name, but it is unknown whether that is durable. Continuing with either manifest would
      // be a guess, so this is as final as any failed flush.
      throw new StorageError('IO', error.message, { file: directory, cause: error });
    }
  };
  await replaceFile(disk, directory, MANIFEST_NAME, [encodeManifest(manifest)], sync);
}

function whyDisordered(manifest: Manifest): string | undefined {
  const ids = [...manifest.sealed.map((summary) => summary.segmentId), manifest.active.segmentId];
  if (new Set(ids).size !== ids.length) return 'a segment is listed twice';
  if (ids.some((id) => id >= manifest.nextSegmentId)) return 'a segment id above the next one';
  let last: LogPoint | undefined;
  for (const next of [...manifest.sealed, { ...manifest.active, last: undefined }]) {
    if (last !== undefined && !samePoint(last, next.before)) {
      return `segment ${next.segmentId} does not begin where the one before it ends`;
    }
    last = next.last;
  }
  return undefined;
}
