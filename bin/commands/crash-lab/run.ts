/**
 * Runs the crash lab: clusters of real processes with real files and injected faults, one episode after the other. The
 * report says whether every guarantee was kept, and whether every planned fault took effect.
 */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { cpus, release } from 'node:os';
import { join } from 'node:path';
import type { DiskKind } from '../../../src/tools/crash-lab/disks.ts';
import { EpisodeFailure, type EpisodePlan, runEpisode } from '../../../src/tools/crash-lab/episode.ts';
import type { Fault, FaultGroup } from '../../../src/tools/crash-lab/faults/fault.ts';
import { encodeHistory, type HistoryEvent } from '../../../src/tools/crash-lab/history/index.ts';
import type { Lab } from '../../../src/tools/crash-lab/lab.ts';
import { FAULTS, FaultSelector, type Goals, whyNot } from '../../../src/tools/crash-lab/plan.ts';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';
import type { EpisodeReport, LabReport } from '../../../src/tools/crash-lab/report.ts';
import { onStopSignal } from '../../cli/signals.ts';

const FAULTS_PER_EPISODE = 6;
/** Limits the size of the history, which is kept in memory. */
const RECORDS_MAX = 300_000;
const EXIT_INTERRUPTED = 130;

export interface LabOptions {
  /** Path of logdrive.cjs. */
  readonly executable: string;
  readonly minutes: number;
  readonly episodes: number;
  /** Seed of the first episode. Each further one adds 1. */
  readonly seed: number;
  readonly groups: readonly FaultGroup[];
  /** Only faults whose name contains this text. */
  readonly fault: string;
  /** The nodes pack their segments as soon as they are sealed. */
  readonly isPacking: boolean;
  /** Each cluster also has an archived topic. */
  readonly isArchiving: boolean;
  readonly goals: Goals;
  /** The minimum number of acknowledged records, which applies only if there are goals. */
  readonly acks: number;
  /** Directory for the report, and for histories and logs of failed episodes. */
  readonly out: string;
  /** File to which the report is appended. */
  readonly ledger: string | undefined;
  log(line: string): void;
}

/** @throws Error if no fault of the selected groups can run on this machine. */
export async function runLab(options: LabOptions): Promise<LabReport> {
  const { log } = options;
  const notRun = Object.fromEntries(
    options.groups.flatMap((group) => {
      const reason = whyNot(group);
      return reason === undefined ? [] : [[group, reason]];
    }),
  );
  for (const [group, reason] of Object.entries(notRun)) log(`NOT RUN: ${group}: ${reason}`);
  const faults = FAULTS.filter(
    ({ group, name }) => options.groups.includes(group) && notRun[group] === undefined && name.includes(options.fault),
  ).filter(({ needsPacking }) => options.isPacking || needsPacking !== true);
  if (faults.length === 0) throw new Error('none of the selected faults can run on this machine');
  mkdirSync(options.out, { recursive: true });
  const startMs = performance.now();
  const elapsedMinutes = (): number => (performance.now() - startMs) / 60_000;
  const reports: EpisodeReport[] = [];
  const failures: string[] = [];
  const random = new Prng(options.seed);
  const selector = new FaultSelector(random, faults, options.goals);
  const areGoalsMet = (): boolean =>
    options.goals.size > 0 &&
    selector.areGoalsMet &&
    reports.reduce((sum, { acked }) => sum + acked, 0) >= options.acks;
  let running: Lab | undefined;
  onStopSignal(process, () => {
    log('interrupted by a signal; stopping the cluster');
    void Promise.resolve(running?.[Symbol.asyncDispose]()).finally(() => process.exit(EXIT_INTERRUPTED));
  });
  for (let episode = 0; episode < options.episodes && elapsedMinutes() < options.minutes && !areGoalsMet(); episode++) {
    const seed = options.seed + episode;
    const { faults: selected, network } = selector.together(FAULTS_PER_EPISODE);
    const disk = diskFor(selected, random);
    log(`episode ${episode + 1}, seed ${seed}, ${disk}, ${network}`);
    const plan: EpisodePlan = {
      executable: options.executable,
      seed,
      disk,
      network,
      faults: selected,
      recordsMax: RECORDS_MAX,
      isPacking: options.isPacking,
      isArchiving: options.isArchiving,
      log: (line) => log(`  ${line}`),
      onLab: (lab) => {
        running = lab;
      },
    };
    const save = (history: readonly HistoryEvent[], nodeLogs: string): void => {
      const path = join(options.out, `seed-${seed}`);
      writeFileSync(`${path}.history`, encodeHistory(history));
      writeFileSync(`${path}.log`, nodeLogs);
      log(`  history and logs: ${path}.*`);
    };
    try {
      const { report, history, nodeLogs } = await runEpisode(plan);
      reports.push(report);
      for (const fault of report.faults) if (fault.tookEffect) selector.happened(fault);
      log(`  acknowledged ${report.acked}, unknown ${report.unknown}, anomalies ${report.anomalies.length}`);
      if (report.anomalies.length + report.vacuous.length > 0) save(history, nodeLogs);
    } catch (error) {
      if (!(error instanceof EpisodeFailure)) throw error;
      failures.push(error.message);
      log(`  ${error.message}`);
      save(error.history, error.nodeLogs);
    }
  }
  const report = summary(options.seed, elapsedMinutes(), reports, failures, notRun);
  writeFileSync(join(options.out, 'report.json'), `${JSON.stringify({ ...report, reports }, undefined, 2)}\n`);
  if (options.ledger !== undefined) appendFileSync(options.ledger, `${JSON.stringify(report)}\n`);
  return report;
}

/** Faults that need a disk image run on ext4 or XFS, chosen at random. */
function diskFor(faults: readonly Fault[], random: Prng): DiskKind {
  if (!faults.some(({ needsImages }) => needsImages)) return 'directory';
  return random.chance(0.5) ? 'ext4' : 'xfs';
}

function summary(
  seed: number,
  minutes: number,
  reports: readonly EpisodeReport[],
  failures: readonly string[],
  notRun: Readonly<Record<string, string>>,
): LabReport {
  const events: Record<string, number> = {};
  const runs: Record<string, number> = {};
  for (const { name, group, events: count } of reports.flatMap(({ faults }) => faults)) {
    events[group] = (events[group] ?? 0) + count;
    runs[name] = (runs[name] ?? 0) + 1;
  }
  const times = reports.flatMap(({ faults }) => faults.map(({ recoveredMs }) => recoveredMs)).sort((a, b) => a - b);
  const sum = (of: (report: EpisodeReport) => number): number => reports.reduce((total, each) => total + of(each), 0);
  const withSeed = (of: (report: EpisodeReport) => readonly string[]): string[] =>
    reports.flatMap((report) => of(report).map((line) => `seed ${report.seed}: ${line}`));
  return {
    commit: commit(),
    machine: `${cpus().length} x ${cpus()[0]?.model ?? 'unknown'}, Linux ${release()}, Node ${process.version}`,
    seed,
    minutes,
    episodes: reports.length,
    acked: sum(({ acked }) => acked),
    delivered: sum(({ delivered }) => delivered),
    events,
    runs,
    anomalies: withSeed(({ anomalies }) => anomalies),
    vacuous: withSeed(({ vacuous }) => vacuous),
    failures,
    notRun,
    recoveredMs: { median: times[times.length >> 1] ?? 0, most: times.at(-1) ?? 0 },
  };
}

/** The commit of this checkout; 'unknown' in an installed package. */
function commit(): string {
  try {
    const args = ['rev-parse', '--short', 'HEAD'];
    return execFileSync('git', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim();
  } catch {
    return 'unknown';
  }
}
