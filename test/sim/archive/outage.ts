/** Only the delivery of an evicted record needs the store: the requests that must succeed while the store is away. */
import { formatCursor, LogError } from '../../../src/protocol/index.ts';
import { isArchiveUnavailable } from '../../../src/protocol/refusals.ts';
import { failure } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';
import type { ReadTarget } from './readers.ts';

export interface OutageTarget extends ReadTarget {
  readonly topic: string;
  /** The term of the entry before the replica's log. Only the store can check a reader of an earlier term. */
  readonly baseTerm: number;
  /** After an accepted loss, a check that needs the store fails, and does not leave the cursor unchecked. */
  readonly mayHaveLoss: boolean;
}

/**
 * Resumes at the first record on the disk, by cursor and by token, and checks a cursor in the evicted records.
 * @returns the request that has failed.
 */
export async function problemWithoutStore(target: OutageTarget): Promise<string | undefined> {
  const { api, where, topic, topicId, partition, committed, localOffset, baseTerm, mayHaveLoss, count } = target;
  if (localOffset <= committed.logStart) return undefined;
  const termBefore = (offset: number): number => committed.batches.findLast((batch) => batch.offset < offset)!.term;
  const request = { topic: { id: topicId }, partition, bytesMax: 1, waitMs: 0, level: 'any' } as const;
  const start = { kind: 'offset', offset: localOffset } as const;
  const term = termBefore(localOffset);
  const token = { topicId, partition, offset: localOffset - 1, term };
  const evicted = committed.logStart + 1;
  try {
    const lineage = (await api.read({ ...request, start })).lineage!;
    const cursorOf = (term: number): string =>
      formatCursor([[partition, { offset: evicted, seen: { lineage, term } }]]);
    const check = (term: number) => api.run('checkCursor', { topic, cursor: cursorOf(term), withoutMajority: true });
    const lostTerm = termBefore(evicted) - 1;
    const mayWait = mayHaveLoss && termBefore(evicted) < baseTerm;
    const [ofReader, ofFork] = await Promise.all([
      check(termBefore(evicted)).catch((error: unknown) => {
        if (!mayWait || !isArchiveUnavailable(error)) throw error;
      }),
      lostTerm > 0 ? check(lostTerm).catch(failure) : undefined,
      api.read({ ...request, start, seen: { lineage, term: Math.max(term, baseTerm) } }),
      term === baseTerm && api.read({ ...request, start, level: 'atLeast', token }),
    ]);
    // A trim of exactly the records before a cursor removes the evidence. After a longer trim, the check must fail.
    if (ofFork !== undefined && 'isChecked' in ofFork && ofFork.isChecked && !committed.logStarts.has(evicted))
      throw new Violation(`${where} confirms a cursor of term ${lostTerm} after a record of a higher term`);
    if (ofReader?.isChecked === false) count('archive unchecked cursor');
    return undefined;
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return `${where} needs the store for a request that delivers no evicted record: ${error.message}`;
  }
}
