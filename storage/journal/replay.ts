/** Writes journaled entries back to a log that is not open. Safe to repeat after a crash. */
import { parentPath } from '../disk/disk.ts';
import { isStorageError, isUnreadable } from '../disk/errors.ts';
import { ActiveSegment } from '../log/active-segment.ts';
import { storeDoubt } from '../log/doubt.ts';
import type { LogContext } from '../log/log-context.ts';
import { type Recovered, recover } from '../log/recovery.ts';
import type { JournalRecord } from './block.ts';
import { FILE_BYTES_MAX } from './journal-file.ts';

/** Resolves when the log no longer needs `records`. */
export async function replayInto(context: LogContext, records: readonly JournalRecord[]): Promise<void> {
  const { disk, directory } = context;
  // A removed log must not return after a power cut without its entries.
  if ((await disk.stat(directory)) === undefined) return disk.syncDirectory(parentPath(directory));
  let recovered: Recovered;
  try {
    recovered = await recover(context, undefined, records);
  } catch (error) {
    if (!isStorageError(error, 'CORRUPT') && !isStorageError(error, 'FOREIGN') && !isUnreadable(error)) throw error;
    // A lost log must not block the journal. If it ever opens again, its end is missing.
    return storeDoubt(context);
  }
  const { segments, hardState, journaled } = recovered;
  try {
    for (const rest = [...journaled.entries]; rest.length > 0 || !segments.active.isProven; ) {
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
