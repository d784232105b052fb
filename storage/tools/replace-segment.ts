/** Repairs a packed segment of a stopped node by replacing it as a whole. The caller must hold the lock. */
import { parentPath } from '../disk/disk.ts';
import { temporaryOf } from '../disk/small-file.ts';
import { withSegment } from '../log/open-segment.ts';
import { copySegment, removeCopy, type SegmentCopy } from '../log/segment-copy.ts';

/** Replaces a segment that is not open, since Windows replaces no open file. Durable when it resolves. */
export async function replaceByCopy(copy: Omit<SegmentCopy, 'source'>): Promise<void> {
  const { disk, segment } = copy;
  try {
    await withSegment(disk, segment.path, (source) => copySegment({ ...copy, source }));
    await disk.rename(temporaryOf(segment.path), segment.path);
    await disk.syncDirectory(parentPath(segment.path));
  } catch (error) {
    // If the copy cannot be removed, the next start does it.
    await removeCopy(disk, segment.path).catch(() => undefined);
    throw error;
  }
}
