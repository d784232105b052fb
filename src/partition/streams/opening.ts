/** Builds the stream index of a log, first from its index files, then from the records after them. */
import {
  type Damage,
  isStorageError,
  type Log,
  type LogEntry,
  type LogIndex,
  type Offset,
} from '../../../storage/index.ts';
import { readBatchHeader } from '../../protocol/index.ts';
import type { EntryRepair } from '../repair/entry-repair.ts';
import { type BatchVisitor, IndexFiles, type IndexFilesParts } from './index-files.ts';
import type { HashSecret } from './key-hash.ts';
import { StreamIndex } from './stream-index.ts';

/** Reads are small, because the event loop is blocked while their records are indexed. */
const READ_BYTES = 256 * 1024;

export interface IndexOptions {
  /**
   * The secret of the hashes. Files with a different one are rebuilt. It defaults to that of the files, or to a new
   * one.
   */
  readonly secret?: HashSecret | undefined;
  /** Records from this offset on are left out. By default all are indexed. */
  readonly to?: Offset;
  /** Records below this offset are never truncated. */
  readonly committed?: Offset;
  /** Called after each batch. The index waits for the result. */
  readonly onGrown?: (index: StreamIndex) => Promise<void> | undefined;
}

/** Loads the index files, then indexes the log from where they end. */
export async function indexOf(
  parts: IndexFilesParts,
  logStart: Offset,
  makeSecret: () => HashSecret,
  options: IndexOptions = {},
): Promise<StreamIndex> {
  const { secret, to = Number.POSITIVE_INFINITY, committed = 0, onGrown } = options;
  const { index, from } = await loaded(parts, logStart, makeSecret, secret);
  try {
    await parts.read(from, to, (batch) => {
      // Everything before this batch is in the index.
      index.committed(Math.min(readBatchHeader(batch).baseOffset, committed));
      index.append(batch, from, to);
      return onGrown?.(index);
    });
    index.committed(committed);
    return index;
  } catch (error) {
    await index.close();
    throw error;
  }
}

async function loaded(
  parts: IndexFilesParts,
  logStart: Offset,
  makeSecret: () => HashSecret,
  secret: HashSecret | undefined,
): Promise<{ readonly index: StreamIndex; readonly from: Offset }> {
  for (;;) {
    const files = await IndexFiles.open(parts, logStart, { secret });
    const index = new StreamIndex(secret ?? files.secret ?? makeSecret(), files);
    try {
      await index.load(logStart);
      return { index, from: files.to ?? 0 };
    } catch (error) {
      await index.close();
      // Loading also reads some entries of the log, and an error about one of those names its segment.
      if (!isStorageError(error, 'CORRUPT') || error.file?.endsWith('.streams') !== true) throw error;
      // The contents of the damaged file are read from the log instead.
      await parts.disk.remove(error.file);
    }
  }
}

export interface LogReadParts {
  readonly log: Log;
  readonly entryRepair: Pick<EntryRepair, 'repair' | 'whyBeyondRepair'>;
}

/**
 * Calls `visit` for each batch with offsets in [from, to), and waits for its result.
 * @param onGap Called for a skipped entry that may be repaired later. Without it, such an entry fails the read.
 */
export async function readLog(
  { log, entryRepair }: LogReadParts,
  from: Offset,
  to: Offset,
  visit: BatchVisitor,
  onGap: ((index: LogIndex) => void) | undefined,
): Promise<void> {
  for (let next = await firstIndexFrom(log, from); next <= log.lastIndex; ) {
    let entries: readonly LogEntry[] = [];
    try {
      entries = await log.read(next, READ_BYTES);
    } catch (error) {
      // Retention may remove records meanwhile.
      if (isStorageError(error, 'TRIMMED')) next = log.firstIndex;
      else if (!isStorageError(error, 'CORRUPT') || error.index === undefined) throw error;
      else if (!(await entryRepair.repair(error.index))) {
        if (entryRepair.whyBeyondRepair(error.index) === undefined) {
          if (onGap === undefined) throw error;
          onGap(error.index);
        }
        // No replica supplied the entry. Its records cannot be read, so the index skips them.
        next = (damageAt(log, error.index)?.lastIndex ?? error.index) + 1;
      }
      continue;
    }
    for (const { header, payload } of entries) {
      if (header.baseOffset >= to) return;
      const waits = header.kind === 'batch' && payload.length > 0 ? visit(payload) : undefined;
      if (waits !== undefined) await waits;
      next = header.index + 1;
    }
  }
}

async function firstIndexFrom(log: Log, offset: Offset): Promise<LogIndex> {
  for (;;) {
    const first = Math.max(offset, log.firstOffset);
    if (first >= log.nextOffset) return log.lastIndex + 1;
    try {
      return await log.indexOfOffset(first);
    } catch (error) {
      if (!isStorageError(error, 'TRIMMED')) throw error;
    }
  }
}

/** Whether an entry is still damaged, and may be repaired. */
export function awaitsRepair({ log, entryRepair }: LogReadParts, index: LogIndex): boolean {
  return damageAt(log, index) !== undefined && entryRepair.whyBeyondRepair(index) === undefined;
}

/** Returns the damaged region that contains an entry, or undefined if the entry is not known to be damaged. */
function damageAt(log: Log, index: LogIndex): Damage | undefined {
  return log.damage.find(({ firstIndex, lastIndex }) => firstIndex <= index && index <= lastIndex);
}
