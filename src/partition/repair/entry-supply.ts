/**
 * Supplies one entry to a peer whose copy is damaged. A committed entry is supplied to every peer. An uncommitted one
 * is supplied if it is the requested one: two logs that hold an entry with the same index and term are equal up to it
 * (Raft paper 5.3). Otherwise a group that needs the damaged replica for a majority would wait forever: the commit for
 * the repair, and the repair for the commit.
 */
import {
  type EntryId,
  isOutOfHandles,
  type Log,
  type LogEntry,
  type LogIndex,
  StorageError,
} from '../../../storage/index.ts';

export interface WantedEntry {
  readonly index: LogIndex;
  /** Identifies the log: the first entry at or after `index` whose term the requesting log knows. */
  readonly witness: EntryId;
}

export interface SuppliedEntry {
  readonly entry: LogEntry;
  /** The supplier knows it to be committed. If it differs from the requested one, the requested one is not. */
  readonly isCommitted: boolean;
}

/** The result when no peer that responded has the entry. */
export interface Unsupplied {
  readonly entry: undefined;
  /**
   * Other replicas that did not respond, or could not read their log. Any of them may have the entry. Empty: all have
   * lost or trimmed it.
   */
  readonly unreachable: readonly string[];
  /** Some replica has trimmed it. */
  readonly isTrimmed: boolean;
  /** The last entry that any replica knows to be committed. Absent: none reported one. */
  readonly committed?: EntryId | undefined;
}

export type Supply = SuppliedEntry | Unsupplied;

/**
 * The response of one replica. 'trimmed': the entry is committed, and no longer stored. Undefined: not available here,
 * or not now.
 */
export type OneSupply = SuppliedEntry | 'trimmed' | undefined;

/** The request for the entry at `index` of this log. */
export function wantedEntry(log: Pick<Log, 'damage' | 'termAt'>, index: LogIndex): WantedEntry {
  const known = isTermKnown(log, index) ? index : log.damage.find((one) => covers(one, index))!.lastIndex;
  return { index, witness: { index: known, term: log.termAt(known) ?? 0 } };
}

/**
 * Whether the term that this log gives for an entry is certain. In a damaged region at the end of the log, the last
 * term is known from the intact entry after it, and the first from the entry before it. In between it is a guess,
 * unless both are equal. (For a sealed segment the manifest has the terms.)
 */
export function isTermKnown(log: Pick<Log, 'damage' | 'termAt'>, index: LogIndex): boolean {
  const found = log.damage.find((one) => one.where === 'tail' && covers(one, index));
  return found === undefined || index === found.lastIndex || log.termAt(found.firstIndex - 1) === log.termAt(index);
}

function covers({ firstIndex, lastIndex }: Log['damage'][number], index: LogIndex): boolean {
  return firstIndex <= index && index <= lastIndex;
}

/**
 * Reads the entry at `wanted.index`. `committed`: the last index known to be committed.
 * @throws StorageError when it is not known at the moment whether the entry is here.
 */
export async function supplyEntry(log: Log, { index, witness }: WantedEntry, committed: LogIndex): Promise<OneSupply> {
  const isCommitted = index <= committed;
  const isAskedFor = (): boolean =>
    isCommitted || (isTermKnown(log, witness.index) && log.termAt(witness.index) === witness.term);
  if (index < log.firstIndex) return 'trimmed';
  if (index > log.lastIndex || !isAskedFor()) return undefined;
  try {
    const entry = (await log.read(index, 1))[0];
    // The log may have been truncated during the read.
    return entry === undefined || !isAskedFor() ? undefined : { entry, isCommitted };
  } catch (error) {
    // Too many files are open: the entry is here, and the requesting node must not take it for lost.
    if (!(error instanceof StorageError) || error.code === 'UNSUPPORTED' || isOutOfHandles(error)) throw error;
    // Damaged here too, or trimmed or closed meanwhile: another peer may have it.
    return undefined;
  }
}
