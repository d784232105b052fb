/** What a seed with two clusters switches on. It shares no random stream with the same seed on one cluster. */
import type { Prng } from '../../raft/support/prng.ts';
import { ARCHIVE, ARCHIVE_KINDS, type ArchivePlan, planArchive } from '../archive/plan.ts';
import type { Fault } from '../faults/fault.ts';
import { NETWORK_FAULTS } from '../faults/network-faults.ts';
import { PROCESS_FAULTS } from '../faults/process-faults.ts';
import { JOURNAL_KINDS, planJournal } from '../journal-plan.ts';
import { CARRY_SOON } from '../options/draws.ts';
import { namedStream, type PlanOptions } from '../plan.ts';
import type { ClusterSettings } from '../world/cluster.ts';
import { APPLICATIONS } from './applications/all.ts';
import { CAMPAIGNS_TOPIC } from './applications/campaigns.ts';

/** The ways in which the applications move to the other cluster. */
const MOVES = ['restore', 'promote', 'switch'] as const;
export type Move = (typeof MOVES)[number];

export const MIRROR_FAULTS = ['mirror-kill', 'mirror-outage', 'mirror-pause', 'mirror-cut'] as const;

/**
 * - `same-setup`: the setup script also runs in the second cluster.
 * - `other-setup`: the second cluster has one of the topics with other settings.
 * - `drill`: a small topic, or one with steps or dead letters, is promoted and then deleted while the mirror runs.
 * - `interrupt`: backups, restores, promotions and switches are killed and repeated.
 * - `slow-link`: backups and mirrors read records slowly.
 * - `old-mirror`: the mirror goes on after a promotion, and its source returns.
 * - `forgotten`: a producer of reminders keeps writing to the source during a switch, and after it.
 * - `steady`: reminders keep coming due during switches and failbacks.
 * - `reclaiming`: the steps of waiting jobs are relocated, and their topic is trimmed.
 * - `store-faults`: requests to the store of a repository fail, take effect late, or find their writer paused.
 * - `live-restore`: callers wait for a restore, a failed one is resumed, and a topic is restored under another name.
 * - `torn-bundles`: nodes lose power while they write copied batches, which reach followers a few at a time.
 * - `two-stages`: a second pipeline of transfers reads the output of the first.
 */
const HABITS = [
  'same-setup',
  'other-setup',
  'drill',
  'interrupt',
  'old-mirror',
  'slow-link',
  'forgotten',
  'steady',
  'reclaiming',
  'store-faults',
  'live-restore',
  'torn-bundles',
  'two-stages',
] as const;

/** Restores come from a repository of incremental backups, and not from a file. */
const REPOSITORY = 'repository';

/** After the last move, applications give up switches and promotions (undoing.ts), and lose records (forks/). */
export const UNDO = 'undo-move';

/** Recovery points are times, and workers measure their leases, so no fault changes a clock. */
const FAULTS: readonly Fault[] = [...PROCESS_FAULTS, ...NETWORK_FAULTS].filter(({ name }) => !name.startsWith('clock'));

/** Every seed has one of the first applications. Their number is fixed, so that new ones keep that choice. */
const FIRST_APPLICATIONS = 7;
/** Costly applications run in fewer seeds. */
const APPLICATION_CHANCES: Readonly<Record<string, number>> = {
  'job-options': 0.15,
  'changed-compaction': 0.2,
  transfers: 0.2,
  'extreme-sizes': 0.2,
  [ARCHIVE]: 0.12,
  rebuilds: 0.2,
};

export const REGION_KINDS: readonly string[] = [
  ...MOVES,
  ...Object.keys(APPLICATIONS),
  ...HABITS,
  REPOSITORY,
  UNDO,
  ...MIRROR_FAULTS,
  ...JOURNAL_KINDS,
  ...ARCHIVE_KINDS.filter((kind) => kind !== ARCHIVE),
  ...FAULTS.map(({ name }) => name),
];

export class RegionsPlan {
  readonly #seed: number;
  /** The kinds of this run, which can be left out. */
  readonly kinds: readonly string[];
  /** The applications move back and forth: every move but the first returns to a cluster that they have used. */
  readonly moves: readonly Move[];
  readonly faults: readonly Fault[];
  /** Each cluster has a store of its own. */
  readonly archive: ArchivePlan | undefined;
  readonly clusters: readonly Required<Omit<ClusterSettings, 'zones' | 'hasSingleFounder' | 'bulkUnitBytes'>>[];
  /** How long the applications work between two steps of the operator, at most. */
  readonly chaosMs: number;

  constructor({ seed, without = [], nodes = 3, chaosMs }: PlanOptions) {
    this.#seed = seed;
    const random = this.stream('plan');
    const some = (names: readonly string[], chance: number): readonly string[] =>
      names.filter((name) => this.stream(`has ${name}`).chance(chance));
    const moves = Array.from({ length: random.pick([1, 1, 2, 2, 2, 3]) }, () => random.pick([...MOVES, 'promote']));
    const applications = Object.keys(APPLICATIONS);
    const journal = planJournal(this.stream('journal'), without);
    const kinds = [
      ...moves,
      ...journal.kinds,
      random.pick(applications.slice(0, FIRST_APPLICATIONS)),
      ...applications.flatMap((name) => some([name], APPLICATION_CHANCES[name] ?? 0.35)),
      ...some([...HABITS, ...MIRROR_FAULTS], 0.35),
      ...some([REPOSITORY], 0.5),
      ...some([UNDO], 0.25),
      ...some(
        FAULTS.map(({ name }) => name),
        0.1,
      ),
    ];
    this.archive = kinds.includes(ARCHIVE) ? planArchive(this.stream('stores'), 1, without) : undefined;
    this.kinds = [...new Set([...kinds, ...(this.archive?.kinds ?? [])])].filter((kind) => !without.includes(kind));
    this.moves = moves.filter((move): move is Move => this.has(move));
    this.faults = FAULTS.filter(({ name }) => this.has(name));
    const drawnMs = random.pick([700, 1_500, 3_000]);
    this.chaosMs = chaosMs ?? drawnMs;
    this.clusters = ['eu', 'us'].map((name) => ({
      name,
      nodeIds: Array.from({ length: Math.min(nodes, random.pick([1, 1, 1, 3])) }, (_, at) => `${name}${at + 1}`),
      journal,
      broker: {
        tickMs: 20,
        timing: { electionTicksMin: 10, electionTicksMax: 20, heartbeatTicks: 2 },
        segmentBytes: 8 * 1024,
        cacheBytesMax: random.pick([4 * 1024, 1024 * 1024]),
        clockHoldMs: 5_000,
        compactionMapBytes: 64 * 1024,
        ...(this.has('streams') && { eraseMs: 400 }),
        ...(this.has('torn-bundles') && { appendBytesMax: 512 }),
        queueLimits: new Map([[CAMPAIGNS_TOPIC, CARRY_SOON]]),
        compactionPeriods: { lookMs: 100, retryMs: 200, reportMs: 200 },
        ...this.archive?.options,
      },
      latencyMs: random.pick([0.3, 1, 5]),
      flushMs: random.pick([0.3, 2, 8]),
    }));
  }

  has(kind: string): boolean {
    return this.kinds.includes(kind);
  }

  stream(name: string): Prng {
    return namedStream(this.#seed, `regions ${name}`);
  }
}
