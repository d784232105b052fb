/** Finds what keeps growing on an AgingNode. */
import type { Usage } from './aging-node.ts';

/** Tables with a fixed capacity that this year does not reach. */
const CAPPED = [
  // 128 open files.
  'HandleCache.#handles',
  // The trims among 2^18 offsets.
  'IndexRange.#trims',
  // TRACKED_MAX commits.
  'OutboxLeader.#deliveries',
  // DROPPED_RANGES_MAX ranges of canceled jobs.
  'Outcomes.#dropped',
  // Three quarters of `limits.cacheBytesMax`, at 512 bytes or more for each row.
  'ReadCache.#order',
  // PACK_ENTRIES_MIN verdicts in each shard, which forgets the expired ones at its next lookup.
  'Shard.#unpacked',
  // Four times `limits.cacheBytesMax`, at 512 bytes or more for each row.
  'StreamPages.#order',
  // `limits.cacheBytesMax`.
  'TailCache.#entries',
  // COMPACT_AT points in each log.
  'TailPoints.#points',
].map((table) => `${table}: rows`);

/**
 * Usage rises and falls with segments and periodic cleanups, so the peaks of two periods are compared. Whatever grows
 * steadily from the first week is half as large again in the second.
 */
export function growthOf(first: Usage, second: Usage): string[] {
  return [...second].flatMap(([what, peak]) => {
    if (CAPPED.includes(what)) return [];
    const earlier = first.get(what) ?? 0;
    const margin = what.endsWith('bytes') ? 512 : what.endsWith('rows') ? 8 : 1;
    return peak > earlier * 1.1 + margin ? `${what} grew from ${earlier} to ${peak}` : [];
  });
}
