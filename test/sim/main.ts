/**
 * `npm run sim`: many seeds, or one with its trace. docs/internals/simulation.md describes its options, output and exit
 * codes.
 *
 * Ctrl-C ends it after the current seeds, and a second one at once. With --ledger, what was run until then is recorded.
 */
import { execFileSync, fork } from 'node:child_process';
import { parseArgs } from 'node:util';
import { onStopSignal } from '../../bin/cli/signals.ts';
import { chooseSeeds } from './choose-seeds.ts';
import { addTally, LEDGER, NO_TALLY, recordRun, type Tally, tallyOf } from './ledger.ts';
import { LOSS_KINDS } from './losses/plan.ts';
import { KINDS } from './plan.ts';
import { REGION_KINDS } from './regions/plan.ts';
import {
  EXIT_CODES,
  type FailureKind,
  flagsOf,
  type Outcome,
  otherClients,
  planOf,
  replayCommand,
  runSeed,
} from './run-seed.ts';
import { shrink } from './shrink.ts';
import type { SimulationOptions } from './simulation.ts';

/** Recording a run changes these files, but not the code that the next run tests. */
const RESULT_FILES_EXCLUDED = [':!*ledger.jsonl', ':!*results.md'];
const PRINT_EVERY_MS = 10_000;

interface Settings {
  readonly seed: number | undefined;
  readonly seeds: number;
  readonly from: number;
  /** The distance between two seeds of this worker. */
  readonly stride: number;
  readonly minutes: number;
  readonly jobs: number;
  /** The file of measurements with which to choose the gate's seeds. */
  readonly costsFile: string | undefined;
  readonly isTraced: boolean;
  readonly isWorker: boolean;
  readonly hasLedger: boolean;
  readonly hasShrinking: boolean;
  /** Seeds that lack one of these kinds are skipped. */
  readonly needed: readonly string[];
  readonly options: Omit<SimulationOptions, 'seed'>;
}

/** From a worker to its parent process. */
type WorkerMessage = { readonly tally: Tally } | { readonly seed: number; readonly kind: FailureKind };

const print = (line: string): void => console.log(line);

/** Ctrl-C reaches the workers too; a signal from `kill` reaches only this process. */
let isInterrupted = false;
onStopSignal(process, () => {
  isInterrupted = true;
});

function settings(): Settings {
  const { values } = parseArgs({
    options: {
      seed: { type: 'string' },
      seeds: { type: 'string', default: '1000000000' },
      from: { type: 'string', default: '1' },
      stride: { type: 'string', default: '1' },
      minutes: { type: 'string', default: '1' },
      jobs: { type: 'string', default: '1' },
      suggest: { type: 'string' },
      trace: { type: 'boolean', default: false },
      worker: { type: 'boolean', default: false },
      ledger: { type: 'boolean', default: false },
      shrink: { type: 'boolean', default: true },
      alone: { type: 'boolean', default: false },
      regions: { type: 'boolean', default: false },
      losses: { type: 'boolean', default: false },
      nodes: { type: 'string' },
      with: { type: 'string' },
      without: { type: 'string' },
      'chaos-ms': { type: 'string' },
    },
    allowNegative: true,
  });
  const { regions, losses, nodes, 'chaos-ms': chaosMs } = values;
  const needed = values.with?.split(',') ?? [];
  const others = values.alone ? otherClients({ regions, losses }, needed) : [];
  const omitted = [...(values.without?.split(',') ?? []), ...others];
  const without = omitted.length > 0 ? omitted : undefined;
  const kinds = losses ? LOSS_KINDS : regions ? REGION_KINDS : KINDS;
  const unknown = [...needed, ...(without ?? [])].filter((name) => !kinds.includes(name));
  if (unknown.length > 0) throw new Error(`unknown kinds: ${unknown.join(', ')}; known: ${kinds.join(', ')}`);
  return {
    seed: values.seed === undefined ? undefined : Number(values.seed),
    seeds: Number(values.seeds),
    from: Number(values.from),
    stride: Number(values.stride),
    minutes: Number(values.minutes),
    jobs: Number(values.jobs),
    costsFile: values.suggest,
    isTraced: values.trace,
    isWorker: values.worker,
    hasLedger: values.ledger,
    hasShrinking: values.shrink,
    needed,
    options: {
      regions,
      losses,
      ...(nodes === undefined ? {} : { nodes: Number(nodes) }),
      ...(chaosMs === undefined ? {} : { chaosMs: Number(chaosMs) }),
      ...(without === undefined ? {} : { without }),
    },
  };
}

async function one({ options, isTraced }: Settings, seed: number): Promise<number> {
  const outcome = await runSeed({ ...options, seed, ...(isTraced ? { onTrace: print } : {}) });
  if (outcome.kind !== 'ok') return printFailure({ ...options, seed }, outcome);
  const { report } = outcome;
  print(JSON.stringify(report, undefined, 2));
  return 0;
}

function printFailure(options: SimulationOptions, { kind, error }: Exclude<Outcome, { kind: 'ok' }>): number {
  print(`\nseed ${options.seed}: ${kind}`);
  print(error instanceof Error ? (kind === 'crash' ? (error.stack ?? error.message) : error.message) : String(error));
  print(`repeat with: ${replayCommand(options)} --trace`);
  return EXIT_CODES[kind];
}

/** Runs seeds in this process until none are left or the time is over. Returns the worst exit code. */
async function many(
  { seeds, from, stride, minutes, options, hasShrinking, needed }: Settings,
  onMessage: (word: WorkerMessage) => void,
): Promise<number> {
  const endMs = Date.now() + minutes * 60_000;
  let code = 0;
  for (let seed = from; seed < from + seeds && Date.now() < endMs && !isInterrupted; seed += stride) {
    const run = { ...options, seed };
    const { kinds, chaosMs } = planOf(run);
    if (!needed.every((kind) => kinds.includes(kind))) continue;
    const outcome = await runSeed(run);
    if (outcome.kind === 'ok') {
      onMessage({ tally: tallyOf(outcome.report) });
      continue;
    }
    code = Math.max(code, printFailure(run, outcome));
    onMessage({ seed, kind: outcome.kind });
    if (!hasShrinking || isInterrupted) continue;
    const small = await shrink(run, outcome.kind, kinds, chaosMs);
    print(`smaller, after ${small.runs} runs: ${replayCommand(small.options)} --trace`);
  }
  return code;
}

/** Like many(), with the seeds divided between processes. */
async function shared(all: Settings, onMessage: (word: WorkerMessage) => void): Promise<number> {
  process.setMaxListeners(process.getMaxListeners() + all.jobs);
  const codes = Array.from({ length: all.jobs }, (_, job) => {
    const passed = process.argv.slice(2).filter((word, at, words) => !/^--(from|jobs)$/.test(words[at - 1] ?? word));
    const own = passed.filter((word) => !/^--(from|jobs)$/.test(word));
    const mine = ['--worker', '--stride', String(all.jobs), '--from', String(all.from + job)];
    const worker = fork(process.argv[1]!, [...own, ...mine]);
    worker.on('message', (word) => onMessage(word as WorkerMessage));
    // A worker never counts SIGHUP as a second request, however late this copy arrives.
    onStopSignal(process, () => worker.kill('SIGHUP'));
    return new Promise<number>((resolve) => worker.on('exit', (code) => resolve(code ?? EXIT_CODES.crash)));
  });
  return Math.max(...(await Promise.all(codes)));
}

function printDoubts({ killStarts, powerStarts, killDoubts, powerDoubts, doubtWaits, acceptedEnds }: Tally): void {
  print(
    `a log end was in doubt after ${killDoubts} of ${killStarts} kills and ${powerDoubts} of ` +
      `${powerStarts} power cuts; ${doubtWaits} partitions then waited; ${acceptedEnds} ends had to be accepted`,
  );
}

function printArchive({ uploads, evictions, coldReads, deletions }: Tally): void {
  print(
    `the archive had ${uploads} uploads, ${evictions} evictions, ${coldReads} cold reads and ${deletions} deletions`,
  );
}

function commitName(): string {
  const git = (...words: string[]): string => execFileSync('git', words, { encoding: 'utf8' }).trim();
  const isClean = git('status', '--porcelain', '--untracked-files=no', '--', ...RESULT_FILES_EXCLUDED) === '';
  return git('rev-parse', '--short', 'HEAD') + (isClean ? '' : '+');
}

async function main(): Promise<number> {
  let all: Settings;
  try {
    all = settings();
  } catch (error) {
    console.error(`${(error as Error).message}. docs/internals/simulation.md shows the options, under "Running it".`);
    return 2;
  }
  if (all.costsFile !== undefined) {
    print((await chooseSeeds(all.costsFile, all.minutes, print, () => isInterrupted)).join(', '));
    return 0;
  }
  if (all.seed !== undefined) return one(all, all.seed);
  if (all.isWorker) return many(all, (word) => process.send?.(word));
  const beganMs = Date.now();
  // Read now, because the checkout may change during the run.
  const commit = all.hasLedger ? commitName() : '';
  let tally = NO_TALLY;
  const failedSeeds: number[] = [];
  let printedMs = beganMs;
  const printProgress = (): void => {
    const { seeds, hours, events, crashes, partitions, corruptions } = tally;
    const rate = Math.round((events / Math.max(1, Date.now() - beganMs)) * 1_000);
    print(
      `${seeds} seeds passed, ${failedSeeds.length} failed: ${hours.toFixed(2)} simulated hours, ` +
        `${events} events (${rate}/s), ${crashes} crashes, ${partitions} partitions, ${corruptions} corruptions`,
    );
  };
  const onMessage = (word: WorkerMessage): void => {
    if ('tally' in word) tally = addTally(tally, word.tally);
    else failedSeeds.push(word.seed);
    if (Date.now() - printedMs < PRINT_EVERY_MS) return;
    printedMs = Date.now();
    printProgress();
  };
  const code = all.jobs === 1 ? await many(all, onMessage) : await shared(all, onMessage);
  printProgress();
  if (all.options.losses !== true) printArchive(tally);
  if (all.options.regions !== true && all.options.losses !== true) printDoubts(tally);
  const flags = [...flagsOf(all.options), ...(all.needed.length > 0 ? [`--with ${all.needed}`] : [])].join(' ');
  if (all.hasLedger) recordRun(LEDGER, { commit, from: all.from, flags, failedSeeds, ...tally });
  return code;
}

process.exitCode = await main();
