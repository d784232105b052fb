/**
 * The process that simulates a mutant: this file is bundled with the mistake in it. It runs one seed after the other
 * and prints one JSON line for each, until a seed fails or there are no more.
 *
 *   node worker.js <first seed> <seeds> <mode as JSON> [kind...]
 *
 * With kinds of faults or clients, it skips the seeds that do not have all of them. It exits with 0 if all passed, with
 * 1 if one failed, and with another code if it crashed.
 */
import { writeSync } from 'node:fs';
import { otherClients, planOf, runSeed } from '../run-seed.ts';
import { startWatchdog } from './watchdog.ts';

/** A seed takes seconds. One that takes this much CPU time hangs. */
const HANG_MS = 90_000;

/** Together with a seed, the mode determines a run. */
export interface Mode {
  readonly regions: boolean;
  readonly losses: boolean;
  readonly alone: readonly string[] | undefined;
}

/** One line about one seed; `failure` holds the error and its causes. */
export interface SeedReport {
  readonly seed: number;
  readonly isSkipped?: boolean;
  readonly failure?: string;
  /** CPU time of the process so far. */
  readonly cpuMs: number;
}

/** Synchronous, because process.exit() drops what a stream still holds. */
function report(line: Omit<SeedReport, 'cpuMs'>): void {
  const { user, system } = process.cpuUsage();
  writeSync(1, `${JSON.stringify({ ...line, cpuMs: (user + system) / 1000 })}\n`);
}

function describeError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const cause = error.cause === undefined ? '' : `\ncaused by ${describeError(error.cause)}`;
  return `${error.name}: ${error.message}${cause}`;
}

const [first, count] = process.argv.slice(2).map(Number) as [number, number];
const { alone, ...world } = JSON.parse(process.argv[4]!) as Mode;
const needed = [...process.argv.slice(5), ...(alone ?? [])];
const without = alone === undefined ? [] : otherClients(world, alone);
const noteProgress = startWatchdog(HANG_MS);
for (let seed = first; seed < first + count; seed += 1) {
  noteProgress();
  const options = { ...world, seed, without };
  const { kinds } = planOf(options);
  const outcome = needed.every((kind) => kinds.includes(kind)) ? await runSeed(options) : undefined;
  if (outcome !== undefined && outcome.kind !== 'ok') {
    report({ seed, failure: `${outcome.kind}: ${describeError(outcome.error)}` });
    process.exit(1);
  }
  report({ seed, isSkipped: outcome === undefined });
}
// A run may leave open handles, which would keep the process alive.
process.exit(0);
