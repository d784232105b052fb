/** The simulator's runs of the last recorded commit: one per line of ledger.jsonl, written by `npm run sim`. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import type { Report } from './simulation.ts';

export const LEDGER = 'test/sim/ledger.jsonl';

export interface Tally {
  readonly seeds: number;
  /** Simulated. */
  readonly hours: number;
  readonly events: number;
  readonly acked: number;
  /** Killed processes, including power cuts. */
  readonly crashes: number;
  readonly powerLosses: number;
  readonly partitions: number;
  /** Damaged, lost or misdirected writes. */
  readonly corruptions: number;
  readonly membershipChanges: number;
  /** Starts of a node with an intact disk after a kill or shutdown, and after a power cut. */
  readonly killStarts: number;
  readonly powerStarts: number;
  /** The starts among them that doubted the end of a log. */
  readonly killDoubts: number;
  readonly powerDoubts: number;
  /** How often a partition with intact disks reported a wait because of a doubt. */
  readonly doubtWaits: number;
  /** Logs whose end an operator accepted, because another replica stayed away. */
  readonly acceptedEnds: number;
  /** Objects that were listed, removals of archived segments, reads from the store, and deleted objects. */
  readonly uploads: number;
  readonly evictions: number;
  readonly coldReads: number;
  readonly deletions: number;
}

export interface LedgerLine extends Tally {
  /** Short commit; with a '+' when the checkout had changes. */
  readonly commit: string;
  /** The first seed. */
  readonly from: number;
  /** The flags that select the seeds and their faults, as on the command line. */
  readonly flags: string;
  readonly failedSeeds: readonly number[];
}

export const NO_TALLY: Tally = {
  seeds: 0,
  hours: 0,
  events: 0,
  acked: 0,
  crashes: 0,
  powerLosses: 0,
  partitions: 0,
  corruptions: 0,
  membershipChanges: 0,
  killStarts: 0,
  powerStarts: 0,
  killDoubts: 0,
  powerDoubts: 0,
  doubtWaits: 0,
  acceptedEnds: 0,
  uploads: 0,
  evictions: 0,
  coldReads: 0,
  deletions: 0,
};

const PARTITIONS = ['cut', 'one-way', 'isolate', 'bridge', 'partial-mesh', 'flap'] as const;
const CORRUPTIONS = [
  'bit-flip',
  'lost-write',
  'misdirected-write',
  'damage-while-down',
  'end-damage',
  'journal-damage',
  'old disk restored',
] as const;
const MEMBERSHIP = [
  'member added',
  'member removed',
  'member removed first',
  'member replaced',
  'lost member replaced',
] as const;
const MS_AN_HOUR = 3_600_000;

export function tallyOf({ simulatedMs, events, acked, effects }: Report): Tally {
  const sum = (names: readonly string[]): number => names.reduce((total, name) => total + (effects[name] ?? 0), 0);
  return {
    seeds: 1,
    hours: simulatedMs / MS_AN_HOUR,
    events,
    acked,
    crashes: sum(['kills', 'power cuts']),
    powerLosses: sum(['power cuts']),
    partitions: sum(PARTITIONS),
    corruptions: sum(CORRUPTIONS),
    membershipChanges: sum(MEMBERSHIP),
    killStarts: sum(['start after a kill']),
    powerStarts: sum(['start after a power cut']),
    killDoubts: sum(['doubt after a kill']),
    powerDoubts: sum(['doubt after a power cut']),
    doubtWaits: sum(['wait after a crash']),
    acceptedEnds: sum(['end accepted']),
    uploads: sum(['archive upload', 'archive repair']),
    evictions: sum(['archive eviction']),
    coldReads: sum(['archive cold read']),
    deletions: sum(['archive deletion']),
  };
}

export function addTally(one: Tally, other: Tally): Tally {
  const names = Object.keys(NO_TALLY) as (keyof Tally)[];
  return Object.fromEntries(names.map((name) => [name, one[name] + other[name]])) as unknown as Tally;
}

export function readLedger(path: string): LedgerLine[] {
  if (!existsSync(path)) return [];
  const lines = readFileSync(path, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => ({ ...NO_TALLY, ...(JSON.parse(line) as LedgerLine) }));
}

/** A run replaces the runs of other commits, and an earlier run of the same seeds. */
export function recordRun(path: string, run: LedgerLine): void {
  const kept = readLedger(path).filter(
    ({ commit, from, flags }) => commit === run.commit && (from !== run.from || flags !== run.flags),
  );
  writeFileSync(path, [...kept, run].map((line) => `${JSON.stringify(line)}\n`).join(''));
}
