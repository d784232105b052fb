/** Asks the source whether it still has the log that a copy has followed. These checks change nothing. */
import { basename } from 'node:path';
import { parseName } from '../../../storage/archive/index.ts';
import { mayHaveLoss, type TopicInfo } from '../../protocol/index.ts';
import { isArchiveUnavailable } from '../../protocol/refusals.ts';
import { findFork, UNCHECKED } from '../copy/read-batches.ts';
import { isRefusal } from '../copy/refusal.ts';
import { differsAt, type Pair } from './records.ts';
import type { DeferredCheck } from './state.ts';

export interface ForkCheckParts extends Pair {
  /** The lineage in the cursors of the source's partition. */
  readonly lineage: string;
  /** The topic in the source, as it was last described. */
  original(): Pick<TopicInfo, 'archive' | 'timelines' | 'partitions'>;
}

export type Verdict = 'same' | 'forked' | typeof UNCHECKED;

export async function compareTerm(
  { source: client, topic, partition, lineage, original }: ForkCheckParts,
  { offset, term }: Pick<DeferredCheck, 'offset' | 'term'>,
): Promise<Verdict> {
  if (term === undefined) return 'same';
  const source = { client, topic, partition, isArchived: original().archive !== undefined };
  const fork = await findFork(source, { offset, seen: { lineage, term } });
  return typeof fork === 'number' ? 'forked' : (fork ?? 'same');
}

export async function compareRecord(parts: ForkCheckParts, offset: number): Promise<Verdict> {
  try {
    return (await differsAt(parts, offset)) ? 'forked' : 'same';
  } catch (error) {
    const isInArchive = isArchiveUnavailable(error) || isAlteredObject(error);
    if (isInArchive && !mayHaveLoss(parts.original())) return UNCHECKED;
    throw error;
  }
}

/** Like a missing object, an altered one can be restored from the bucket's versions. */
function isAlteredObject(error: unknown): boolean {
  return isRefusal(error, 'STORAGE_CORRUPT') && parseName(basename(String(error.details.file))) !== undefined;
}

/**
 * Later records change neither the term of an earlier one nor its bytes. So a repetition finds the fork that the check
 * would have found, unless a trim has removed the evidence.
 */
export async function repeatCheck(parts: ForkCheckParts, check: DeferredCheck): Promise<Verdict> {
  const verdict = await compareTerm(parts, check);
  return verdict === 'same' && check.end > 0 ? await compareRecord(parts, check.end - 1) : verdict;
}
