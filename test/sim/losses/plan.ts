/** What a seed with damage to groups of one and two replicas switches on. */
import type { Prng } from '../../raft/support/prng.ts';
import { ARCHIVE, type ArchivePlan, planArchive } from '../archive/plan.ts';
import { planJournal } from '../journal-plan.ts';
import { namedStream, type PlanOptions } from '../plan.ts';
import { HOUR_MS } from '../workloads/skip-time.ts';
import type { ClusterSettings } from '../world/cluster.ts';

/**
 * - `catalog-end`: the catalog is damaged too. In clusters of three nodes, that needs `forks`.
 * - `partial-outage`: some nodes keep running while the others are damaged.
 * - `interrupt`: nodes lose power again while they recover, and while or just after an end is accepted.
 */
const OUTAGE_KINDS: readonly string[] = ['catalog-end', 'partial-outage', 'interrupt'];

/** The kinds of a run with `forks` (forks.ts), with their chances and the earlier kinds that rule them out. */
const FORK_KINDS: Readonly<Record<string, readonly [chance: number, ...unless: string[]]>> = {
  'wrong-clocks': [0.15],
  rollback: [0.5],
  queues: [0.5],
  locks: [0.2],
  compaction: [0.25],
  trims: [0.6, 'compaction'],
  moves: [0.5],
  network: [0.4],
  mirror: [0.3],
  backups: [0.5, 'mirror'],
  'job-mirror': [0.7, 'mirror', 'backups'],
  [ARCHIVE]: [0.35, 'compaction'],
};

export const LOSS_KINDS: readonly string[] = [...OUTAGE_KINDS, 'forks', ...Object.keys(FORK_KINDS)];

export class LossesPlan {
  readonly kinds: readonly string[];
  /** No new outage begins after this time. */
  readonly chaosMs: number;
  readonly cluster: ClusterSettings;
  readonly random: Prng;
  readonly archive: ArchivePlan | undefined;

  constructor({ seed, without = [], nodes, chaosMs }: PlanOptions) {
    const random = namedStream(seed, 'losses');
    this.random = random;
    const outageKinds = OUTAGE_KINDS.filter((kind) => random.chance(0.6) && !without.includes(kind));
    this.kinds = [...outageKinds, ...forkKinds(namedStream(seed, 'forks'), without)];
    this.chaosMs = chaosMs ?? (this.has('forks') ? 15_000 : 8_000);
    const archive = this.has(ARCHIVE) ? planArchive(namedStream(seed, 'losses archive'), 1, without) : undefined;
    // A rollback or a lost trim may list objects again that were deleted after `deleteAfterMs`.
    const delay = (this.has('rollback') || this.has('trims')) && { deleteAfterMs: HOUR_MS };
    this.archive = archive && { ...archive, kinds: [ARCHIVE], store: { ...archive.store, ...delay } };
    const drawn = random.pick([1, 1, 2, 2, 3]);
    this.cluster = {
      nodeIds: Array.from(
        { length: nodes ?? (this.has('forks') ? namedStream(seed, 'forks nodes').pick([1, 1, 2, 3, 3]) : drawn) },
        (_, at) => `n${at + 1}`,
      ),
      journal: planJournal(namedStream(seed, 'losses journal'), without),
      broker: {
        ...(this.has('compaction') && { compactionPeriods: { lookMs: 100, retryMs: 200, reportMs: 200 } }),
        ...(this.has('forks') && { compactionMapBytes: 64 * 1024 }),
        ...archive?.options,
      },
      latencyMs: random.pick([0.3, 1, 5]),
      flushMs: random.pick([0.3, 2, 8]),
    };
  }

  has(kind: string): boolean {
    return this.kinds.includes(kind);
  }
}

function forkKinds(random: Prng, without: readonly string[]): readonly string[] {
  if (!random.chance(0.7) || without.includes('forks')) return [];
  const drawn: string[] = [];
  for (const [kind, [chance, ...unless]] of Object.entries(FORK_KINDS)) {
    // One draw is skipped here, so that the recorded seeds keep their plans.
    if (kind === 'rollback') random.chance(0);
    if (random.chance(chance) && !unless.some((other) => drawn.includes(other))) drawn.push(kind);
  }
  return ['forks', ...drawn.filter((kind) => !without.includes(kind))];
}
