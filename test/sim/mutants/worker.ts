/**
 * The process that simulates a mutant: this file is bundled with the mistake in it. Each line of its input is a Search,
 * and each line of its output is a WorkerReport. It exits with 0 at the end of its input, and with 1 if a seed fails.
 */
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { otherClients, planOf, runSeed } from '../run-seed.ts';
import { startWatchdog } from './watchdog.ts';

/** A seed takes seconds. One that takes this much CPU time hangs. */
const HANG_MS = 90_000;

export interface Search {
  readonly regions: boolean;
  readonly losses: boolean;
  /** See Mutant. */
  readonly alone: readonly string[] | undefined;
  /** Seeds that lack one of these kinds are skipped. */
  readonly kinds: readonly string[];
  readonly firstSeed: number;
  readonly seeds: number;
  /** CPU time after which no further seed begins. */
  readonly minutes: number;
}

export type WorkerReport =
  | { readonly kind: 'began'; readonly seed: number }
  | { readonly kind: 'passed' }
  | { readonly kind: 'failed'; readonly failure: string }
  /** The search has reached its limits. */
  | { readonly kind: 'ended' };

const noteProgress = startWatchdog(HANG_MS);
for await (const line of createInterface({ input: process.stdin })) await search(JSON.parse(line) as Search);
// A run may leave open handles, which would keep the process alive.
process.exit(0);

async function search({ alone, kinds, firstSeed, seeds, minutes, ...world }: Search): Promise<void> {
  const needed = [...kinds, ...(alone ?? [])];
  const without = alone === undefined ? [] : otherClients(world, alone);
  const start = process.cpuUsage();
  for (let seed = firstSeed; seed < firstSeed + seeds; seed += 1) {
    noteProgress();
    const options = { ...world, seed, without };
    const drawn = planOf(options).kinds;
    if (!needed.every((kind) => drawn.includes(kind))) continue;
    report({ kind: 'began', seed });
    const outcome = await runSeed(options);
    if (outcome.kind !== 'ok') {
      report({ kind: 'failed', failure: `${outcome.kind}: ${describeError(outcome.error)}` });
      process.exit(1);
    }
    report({ kind: 'passed' });
    const { user, system } = process.cpuUsage(start);
    if ((user + system) / 1000 >= minutes * 60_000) break;
  }
  report({ kind: 'ended' });
}

/** Synchronous, because process.exit() drops what a stream still holds. */
function report(line: WorkerReport): void {
  writeSync(1, `${JSON.stringify(line)}\n`);
}

function describeError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const cause = error.cause === undefined ? '' : `\ncaused by ${describeError(error.cause)}`;
  return `${error.name}: ${error.message}${cause}`;
}
