/** Writes journaled entries back to a log that is not open. Safe to repeat after a crash. */
import { parentPath } from '../disk/disk.ts';
import { isStorageError, isUnreadable, StorageError, withSecondTry } from '../disk/errors.ts';
import { ActiveSegment } from '../log/active-segment.ts';
import { type Recovered, recover } from '../log/recovery.ts';
import type { GroupId } from '../types.ts';
import type { JournalRecord } from './block.ts';
import { putInDoubt } from './closed-log-doubt.ts';
import { FILE_BYTES_MAX } from './journal-file.ts';
import type { JournalHome } from './options.ts';

/** Resolves when the log no longer needs `records`. */
export async function replayInto(
  home: JournalHome,
  groupId: GroupId,
  records: readonly JournalRecord[],
): Promise<void> {
  const context = home.contextOf(groupId);
  const { disk, directory } = context;
  let recovered: Recovered | undefined;
  try {
    recovered = await withSecondTry(async () =>
      (await disk.stat(directory)) === undefined ? undefined : await recover(context, undefined, records),
    );
  } catch (cause) {
    // A defect that one log triggers fails the checkpoint, but does not end the process.
    if (!isStorageError(cause))
      throw new StorageError('IO', `recovery failed: ${String(cause)}`, { file: directory, cause });
    if (cause.code !== 'CORRUPT' && cause.code !== 'FOREIGN' && !isUnreadable(cause)) throw cause;
    // A lost log must not block the journal. If it ever opens again, its end is missing.
    return putInDoubt(home, groupId);
  }
  // A removed log must not return after a power cut without its entries.
  if (recovered === undefined) return disk.syncDirectory(parentPath(directory));
  const { segments, hardState, journaled } = recovered;
  try {
    for (const rest = [...journaled.entries]; rest.length > 0 || !segments.active.isProven;) {
      const count = ActiveSegment.frameLength(rest, { bytesMax: FILE_BYTES_MAX, countMax: rest.length });
      await segments.writeFrame(rest.splice(0, count), journaled.commitHint);
    }
    await segments.cutUnused();
  } catch (error) {
    if (isStorageError(error, 'FULL')) await segments.cutToFlushed();
    throw error;
  } finally {
    await segments.close();
    await hardState.close();
  }
}
