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
import { plainOf } from '../compressed-entries.ts';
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
  readonly state: { readonly logStart: Offset };
  readonly entryRepair: Pick<EntryRepair, 'repair' | 'whyBeyondRepair'>;
}

/**
 * Calls `visit` for each batch with offsets in [from, to), and waits for its result.
 * @param onGap Called for a damaged entry that is skipped although the index needs it. Without it, the read fails.
 */
export async function readLog(
  parts: LogReadParts,
  from: Offset,
  to: Offset,
  visit: BatchVisitor,
  onGap: ((index: LogIndex) => void) | undefined,
): Promise<void> {
  const { log, entryRepair } = parts;
  // The first entry is read by its offset, and the others by their index.
  let next: LogIndex | undefined;
  let repaired: LogIndex | undefined;
  for (;;) {
    const first = Math.max(from, log.firstOffset);
    if (next === undefined ? first >= log.nextOffset : next > log.lastIndex) return;
    let entries: readonly LogEntry[] = [];
    try {
      entries = await (next === undefined ? log.readFrom(first, READ_BYTES) : log.read(next, READ_BYTES));
    } catch (error) {
      // Retention may remove records meanwhile.
      if (isStorageError(error, 'TRIMMED')) next = undefined;
      else if (!isStorageError(error, 'CORRUPT') || error.index === undefined) throw error;
      // An entry that fails again right after its repair counts as not repaired.
      else if (error.index !== repaired && (await entryRepair.repair(error.index))) repaired = error.index;
      else {
        if (!isDispensable(parts, error.index)) {
          if (onGap === undefined) throw error;
          onGap(error.index);
        }
        next = (damageAt(log, error.index)?.lastIndex ?? error.index) + 1;
      }
    }
    for (const entry of entries) {
      const { header, payload } = entry;
      if (header.baseOffset >= to) return;
      const waits = header.kind === 'batch' && payload.length > 0 ? visit(plainOf(entry)) : undefined;
      if (waits !== undefined) await waits;
      next = header.index + 1;
    }
  }
}

/** Whether an entry is still damaged, and the index is not complete without it. */
export function awaitsRepair(parts: LogReadParts, index: LogIndex): boolean {
  return damageAt(parts.log, index) !== undefined && !isDispensable(parts, index);
}

/**
 * Whether a damaged entry will never be repaired, and no reader can miss the records of its region. It is not enough
 * that the peers have trimmed the entry: this replica may lag, or the region may reach past the log start.
 */
function isDispensable({ log, state, entryRepair }: LogReadParts, index: LogIndex): boolean {
  const end = log.offsetAfterDamage(index);
  return end !== undefined && end <= state.logStart && entryRepair.whyBeyondRepair(index) !== undefined;
}

/** Returns the damaged region that contains an entry, or undefined if the entry is not known to be damaged. */
function damageAt(log: Log, index: LogIndex): Damage | undefined {
  return log.damage.find(({ firstIndex, lastIndex }) => firstIndex <= index && index <= lastIndex);
}
