/** What a seed decides about the archive of its cluster. */
import type { BrokerOptions } from '../../../src/api/index.ts';
import type { Prng } from '../../raft/support/prng.ts';

export const ARCHIVE = 'archive';
/** The faults of the store, with their shares of the seeds that have an archive. See store.ts. */
const STORE_FAULTS = { 'archive-errors': 0.6, 'archive-outage': 0.5, 'archive-damage': 0.4 } as const;
export const ARCHIVE_KINDS: readonly string[] = [ARCHIVE, ...Object.keys(STORE_FAULTS)];
/** Seeds in which one of these never happens say nothing about the archive. */
export const ARCHIVE_EFFECTS: readonly string[] = [
  ...['archive upload', 'archive eviction', 'archive cold read', 'archive deletion', 'archive restore resumed'],
  ...Object.keys(STORE_FAULTS),
];

export interface ArchivePlan {
  readonly kinds: readonly string[];
  /** Also used during the run. */
  readonly random: Prng;
  readonly store: { readonly requestsMax: number; readonly cacheBytes: number; readonly deleteAfterMs: number };
  readonly options: Partial<BrokerOptions> & Pick<BrokerOptions, 'segmentBytes'>;
}

/**
 * @param random A stream of its own.
 * @returns undefined if the nodes of this run have no store.
 */
export function planArchive(random: Prng, chance: number, without: readonly string[]): ArchivePlan | undefined {
  if (!random.chance(chance) || without.includes(ARCHIVE)) return undefined;
  const faults = Object.entries(STORE_FAULTS).flatMap(([kind, share]) => (random.chance(share) ? kind : []));
  const store = {
    requestsMax: random.pick([2, 16]),
    cacheBytes: random.pick([4 * 1024, 64 * 1024, 1024 * 1024]),
    deleteAfterMs: random.pick([1_000, 1_000, 3_000, 9_000]),
  };
  const options = { segmentBytes: 8 * 1024, archivePeriods: { lookMs: 100, retryMs: 100, sealMs: 2_000 } };
  const kinds = [ARCHIVE, ...faults.filter((kind) => !without.includes(kind))];
  return { kinds, random, store, options };
}
