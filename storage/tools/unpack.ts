/**
 * Makes the packed segments of a stopped node plain again, for `logdrive wal unpack`. The caller must hold the lock.
 * Each file is replaced as a whole, so after a crash the node starts as before, and a second run does the rest.
 */
import { type Disk, joinPath, parentPath } from '../disk/disk.ts';
import { isStorageError, type StorageError } from '../disk/errors.ts';
import { temporaryOf } from '../disk/small-file.ts';
import { groupName, logsPath } from '../log/data-directory.ts';
import type { Identity } from '../log/identity.ts';
import { loadManifest } from '../log/manifest.ts';
import { withSegment } from '../log/open-segment.ts';
import { PackedFile } from '../log/packed-file.ts';
import { type CopySizes, copySegment, removeCopy, type SegmentCopy } from '../log/segment-copy.ts';
import { hasOwnHeader } from '../log/segment-header.ts';
import { segmentPath } from '../log/stored-segment.ts';
import type { ByteCount, GroupId } from '../types.ts';

export type UnpackResult =
  | { readonly kind: 'unpacked'; readonly file: string; readonly packedBytes: ByteCount; readonly bytes: ByteCount }
  /** The file is damaged or of a newer format, and stays as it is. */
  | { readonly kind: 'refused'; readonly file: string; readonly what: string };

/**
 * Unpacks the segments of one log. All of it is durable when the iteration ends.
 * @throws StorageError FULL or IO when the disk fails.
 */
export async function* unpackLog(
  disk: Disk,
  path: string,
  identity: Identity,
  groupId: GroupId,
): AsyncGenerator<UnpackResult> {
  const directory = joinPath(logsPath(path), groupName(groupId));
  const own = { clusterId: identity.clusterId ?? '', groupId, diskUuid: identity.diskUuid };
  // After a kill, a rename may only be in the page cache. A power failure must not bring back a packed file, or a
  // manifest that lists one.
  await disk.syncDirectory(directory);
  const loaded = await loadManifest(disk, directory, own).catch(contentError);
  if (loaded instanceof Error) {
    yield { kind: 'refused', file: loaded.file ?? directory, what: loaded.message };
    return;
  }
  for (const summary of loaded.manifest.sealed) {
    const file = segmentPath(directory, summary.segmentId);
    if ((await disk.stat(file)) === undefined) continue;
    const result = await unpackSegment({ disk, own, segment: { ...summary, path: file } }).catch(contentError);
    if (result !== undefined) yield result instanceof Error ? { kind: 'refused', file, what: result.message } : result;
  }
}

/** Returns undefined for a plain segment. */
async function unpackSegment(parts: Pick<SegmentCopy, 'disk' | 'own' | 'segment'>): Promise<UnpackResult | undefined> {
  const { disk, own, segment } = parts;
  const file = segment.path;
  const { isHeaderIntact, packedBytes } = await withSegment(disk, file, async (source) => ({
    // This throws for a segment of another log, or of a newer format.
    isHeaderIntact: await hasOwnHeader({ own }, source, segment),
    packedBytes: source instanceof PackedFile ? source.diskBytes : undefined,
  }));
  if (packedBytes === undefined) {
    return isHeaderIntact ? undefined : { kind: 'refused', file, what: 'its header is damaged, so it may be packed' };
  }
  const { plainBytes } = await replaceByCopy({ ...parts, form: 'plain' });
  return { kind: 'unpacked', file, packedBytes, bytes: plainBytes };
}

/** Replaces a segment that is not open, since Windows replaces no open file. Durable when it resolves. */
export async function replaceByCopy(copy: Omit<SegmentCopy, 'source'>): Promise<CopySizes> {
  const { disk, segment } = copy;
  try {
    const sizes = await withSegment(disk, segment.path, (source) => copySegment({ ...copy, source }));
    await disk.rename(temporaryOf(segment.path), segment.path);
    await disk.syncDirectory(parentPath(segment.path));
    return sizes;
  } catch (error) {
    // If the copy cannot be removed, the next start does it.
    await removeCopy(disk, segment.path).catch(() => undefined);
    throw error;
  }
}

/** Returns an error about the content of a file, and throws any other. */
function contentError(error: unknown): StorageError {
  if (isStorageError(error) && ['CORRUPT', 'FOREIGN', 'UNSUPPORTED'].includes(error.code)) return error;
  throw error;
}
