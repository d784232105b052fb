/**
 * Tests for ranges of seeds and for the seeds that once failed. A process needs twice as long for its first tens of
 * seeds, while the code is compiled, so a range is long and has a process of its own. The simulator runs from one
 * bundle, because calls between modules cost a tenth more under the test runner.
 */
import { rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { beforeAll, describe, expect, test } from 'vitest';
import { amount } from '../support/amount.ts';
import { addTally, NO_TALLY, tallyOf } from './ledger.ts';
import type { RegressionSeed } from './regression-seeds.ts';
import type * as Simulator from './run-seed.ts';
import type { Report, SimulationOptions } from './simulation.ts';

/** The length of the range of seeds.long.test.ts. */
export const FIRST_RANGE_SEEDS: number = 12 + amount(0, 250);

const TIMEOUT_MS = 7_200_000;
/** The number of seeds in which each kind of fault must take effect at least once. */
const SEEDS_PER_EFFECT = 40;
/** The same for effects that need several others together. */
const RARE: Readonly<Record<string, number>> = {
  'compaction abandoned': 60,
  'damage-while-down': 60,
  'call to deposed leader': 60,
  'trim ahead of deposed leader': 60,
  'change interrupted': 60,
  'entry forged': 60,
  'forged log rebuilt': 60,
  'segment rewritten for repair': 100,
  'lock lost': 100,
  'stream call to deposed leader': 100,
  'job below limit': 150,
};

let simulator: typeof Simulator;

beforeAll(async () => {
  simulator = await bundled();
});

async function bundled(): Promise<typeof Simulator> {
  // In the checkout, so that Node.js finds the packages, which are not in the bundle.
  const outfile = resolve(`dist/simulator-${process.pid}.mjs`);
  try {
    await build({
      entryPoints: ['test/sim/run-seed.ts'],
      outfile,
      bundle: true,
      platform: 'node',
      format: 'esm',
      packages: 'external',
      target: 'node26',
      logLevel: 'warning',
    });
    return await import(pathToFileURL(outfile).href);
  } finally {
    await rm(outfile, { force: true });
  }
}

async function run(options: SimulationOptions): Promise<Report> {
  const outcome = await simulator.runSeed(options);
  if (outcome.kind === 'ok') return outcome.report;
  throw new Error(`${outcome.kind}; repeat with: ${simulator.replayCommand(options)}`, { cause: outcome.error });
}

export function testSeed(seed: number): void {
  test(`seed ${seed} keeps every promise, and recovers once the faults end`, async () => {
    expect((await run({ seed })).acked).toBeGreaterThan(0);
  });
}

export function testRange(from: number, count: number): void {
  const seeds = Array.from({ length: count }, (_, at) => from + at);
  testSeeds(`seeds ${from} to ${from + count - 1}`, seeds);
}

/** @param required Effects that must occur, however few the seeds are. */
export function testSeeds(title: string, seeds: readonly number[], required: readonly string[] = []): void {
  describe(title, () => {
    const count = seeds.length;
    const reports: Report[] = [];

    test('keep every promise, and recover once the faults end', { timeout: TIMEOUT_MS }, async () => {
      for (const seed of seeds) reports.push(await run({ seed }));
      const { hours, events, crashes, partitions } = reports.map(tallyOf).reduce(addTally, NO_TALLY);
      console.log(
        `simulated: ${count} seeds, ${hours.toFixed(2)} hours, ${events} events, ` +
          `${crashes} crashes, ${partitions} partitions`,
      );
    });

    test('have the same history when they run again', { timeout: TIMEOUT_MS }, async () => {
      for (const report of reports.slice(0, Math.ceil(count / 10))) {
        const options = { seed: report.seed };
        expect(await run(options), simulator.replayCommand(options)).toEqual(report);
      }
      expect(new Set(reports.map(({ traceHash }) => traceHash)).size).toBe(reports.length);
    });

    test('contain every kind of fault while appends are acknowledged', () => {
      const totals = new Map<string, number>();
      for (const { effects } of reports) {
        for (const [name, times] of Object.entries(effects)) totals.set(name, (totals.get(name) ?? 0) + times);
      }
      const due = (name: string): number => Math.floor(count / (RARE[name] ?? SEEDS_PER_EFFECT));
      expect(EFFECTS.filter((name) => (totals.get(name) ?? 0) < due(name))).toEqual([]);
      expect(required.filter((name) => !totals.get(name))).toEqual([]);
      const sum = (of: (report: Report) => number): number => reports.reduce((total, each) => total + of(each), 0);
      expect(sum(({ acked }) => acked)).toBeGreaterThan(100 * count);
      expect(sum(({ unknown = 0 }) => unknown)).toBeGreaterThan(0);
      expect(sum(({ reads = 0 }) => reads)).toBeGreaterThan(20 * count);
    });
  });
}

export function testRegionSeeds(from: number, count: number): void {
  describe(`seeds ${from} to ${from + count - 1} with two clusters`, () => {
    const reports: Report[] = [];

    test('keep every promise through their moves', { timeout: TIMEOUT_MS }, async () => {
      for (let seed = from; seed < from + count; seed += 1) reports.push(await run({ seed, regions: true }));
      const total = (name: string): number => reports.reduce((sum, { effects }) => sum + (effects[name] ?? 0), 0);
      expect(total('moved')).toBeGreaterThanOrEqual(count);
      expect(REGION_EFFECTS.filter((name) => total(name) < Math.floor(count / SEEDS_PER_EFFECT))).toEqual([]);
    });

    test('have the same history when they run again', { timeout: TIMEOUT_MS }, async () => {
      const options = { seed: from, regions: true };
      expect(await run(options), simulator.replayCommand(options)).toEqual(reports[0]);
    });
  });
}

/** The seed runs without other applications, and must take each way back to the first region, and reuse offsets. */
export function testUndoSeed(seed: number): void {
  test(`seed ${seed} keeps every promise when it gives up its moves`, { timeout: TIMEOUT_MS }, async () => {
    const { effects } = await run({ seed, regions: true, without: simulator.otherClients({ regions: true }, []) });
    expect(UNDO_EFFECTS.filter((name) => effects[name] === undefined)).toEqual([]);
  });
}

export function testRegressions(seeds: readonly RegressionSeed[]): void {
  describe('seeds that once failed', () => {
    test.each(seeds)('$options.seed: $reason', { timeout: TIMEOUT_MS }, async ({ options }) => {
      await run(options);
    });
  });
}

/** Faults and operations. */
const EFFECTS = [
  'kills',
  'power cuts',
  'crash-at-call',
  'restart',
  'pause',
  'stall',
  'clock-jump',
  'clock-drift',
  'cut',
  'one-way',
  'isolate',
  'bridge',
  'partial-mesh',
  'link-down',
  'catalog-lag',
  'request checked after a catalog change',
  'flap',
  'reset',
  'delay',
  'loss',
  'messages lost',
  'disk torn',
  'disk EIO',
  'disk short',
  'disk lie',
  'disk never',
  'disk inline',
  'disk slow',
  'frame waited',
  'fast lane',
  'bit-flip',
  'lost-write',
  'unreadable-sector',
  'lost-file',
  'damage moved after a repair',
  'misdirected-write',
  'full-disk',
  'trim',
  'snapshot',
  'snapshot installed',
  'trim past tail',
  'damage-while-down',
  'old disk restored',
  'member added',
  'member removed',
  'member replaced',
  'member removed first',
  'replica added',
  'read lease',
  'read atLeast',
  'group quiescent',
  'transfer',
  'create',
  'delete',
  'plain append',
  'shared producer append',
  'trims crossed',
  'direct trim past tail',
  'direct change',
  'direct change refused',
  'change interrupted',
  'leader-cut-off',
  'damaged-cut-off',
  'end-damage',
  'torn-blackout',
  'journal block',
  'journal checkpoint',
  'journal damage',
  'journal-damage',
  'crash-at-checkpoint',
  'offline-repair',
  'crash-after-cut',
  'crash-in-deletion',
  'disk searched after erasing',
  'disk searched after a removal',
  'call to deposed leader',
  'trim ahead of deposed leader',
  'compaction pass',
  'compaction abandoned',
  'compaction interrupted',
  'record compacted',
  'segment packed',
  'tombstone removed',
  'segment rewritten for repair',
  'entry forged',
  'forged log rebuilt',
  'member left',
  'member killed',
  'member stalled',
  'member stalled for long',
  'member cut off',
  'member replaced',
  'record handled',
  'record handled again',
  'position reset refused',
  'lock acquired',
  'lock lost',
  'job sent back',
  'job in order',
  'job below limit',
  'stream append',
  'stream decide',
  'stream conflict',
  'stream closed',
  'stream delete',
  'stream call to deposed leader',
  'delayed record canceled',
  'cancel too late',
  'commit delivered',
  'commit repeated',
  'outbox check',
  'time skipped',
  'job with steps done',
  'scheduled run done',
] as const;

const UNDO_EFFECTS = [
  'switch undone',
  'switch reinstated by force',
  'promotion undone',
  'lost position refused',
  'fork by promotion',
  'fork by restore',
  'lost etag refused',
  'etag of a reused offset refused',
  'surviving etag accepted',
  'group refused beyond the tail',
  'group refused at a reused offset',
];

/** What runs with two clusters add. */
const REGION_EFFECTS = [
  'restore',
  'promote',
  'switch',
  'drill',
  'records lost',
  'discard confirmed',
  'save repeated',
  'restore repeated',
  'promote repeated',
  'switch repeated',
  'mirror-kill',
  'mirror-outage',
  'mirror-pause',
  'mirror-cut',
  'job sent back',
  'job answered',
  'queue repartitioned',
  'delayed record canceled',
  'scheduled run done',
  'archive eviction',
  'archive cold read',
] as const;
