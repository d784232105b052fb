/** Runs the steps of a plan that have no complete result yet. Each result is stored in a directory of its own. */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { loadResults } from '../compare.ts';
import type { Machine } from '../machine.ts';
import type { Outcome } from '../scenario-process.ts';
import { type Measured, missingFigures, originOf } from './page.ts';
import type { Step } from './plan.ts';

/** A step is stopped when it takes this many times as long as expected. */
const LIMIT_FACTOR = 3;

export interface PlanRun {
  /** The directory of the stored results. */
  readonly out: string;
  /** Time for the whole run. A step is skipped if it is not expected to finish in time. */
  readonly budgetMs: number;
  /** Runs only these steps, even if they have a stored result. */
  readonly again?: readonly Step[] | undefined;
  nowMs(): number;
  machine(): Promise<Machine>;
  /** Runs the bench with these arguments. */
  run(args: readonly string[], limitMs: number): Promise<Outcome>;
  log(line: string): void;
}

export async function loadMeasured(plan: readonly Step[], out: string): Promise<Measured[]> {
  const measured: Measured[] = [];
  for (const step of plan) {
    const dir = dirOf(step, out);
    const [result] = existsSync(dir) ? await loadResults(dir) : [];
    // `peers` succeeds without figures if the other system is missing or does not start.
    if (result !== undefined && result.figures.length > 0) measured.push({ step, result });
  }
  return measured;
}

/** @throws if the checkout has uncommitted changes, or if stored results come from another commit or machine. */
export async function measurePlan(plan: readonly Step[], context: PlanRun): Promise<'ended' | 'interrupted'> {
  const { out, log } = context;
  const deadlineMs = context.nowMs() + context.budgetMs;
  for (const step of context.again ?? plan) {
    // The check is repeated for each step, because the checkout may change during the run.
    const stored = await loadMeasured(plan, out);
    checkOrigin(await context.machine(), stored, out);
    const isComplete = stored.some((each) => each.step === step && missingFigures(each).length === 0);
    if (context.again === undefined && isComplete) continue;
    const begunMs = context.nowMs();
    const [expectedMs, leftMs] = [step.seconds * 1_000, deadlineMs - begunMs];
    if (expectedMs > leftMs) {
      log(`${step.command}: skipped, because too little time is left`);
      continue;
    }
    const dir = dirOf(step, out);
    await rm(dir, { recursive: true, force: true });
    const args = [...step.command.split(' '), '--out', dir];
    const outcome = await context.run(args, Math.min(LIMIT_FACTOR * expectedMs, leftMs));
    log(`${step.command}: ${outcome} after ${Math.round((context.nowMs() - begunMs) / 1_000)} s`);
    // A process that was stopped may have left a partial file.
    if (outcome !== 'done') await rm(dir, { recursive: true, force: true });
    if (outcome === 'interrupted') return outcome;
  }
  return 'ended';
}

function checkOrigin(machine: Machine, stored: readonly Measured[], out: string): void {
  if (!/^[0-9a-f]+$/.test(machine.commit)) {
    throw new Error(`cannot attribute figures to commit ${machine.commit}: use a checkout without uncommitted changes`);
  }
  const origin = originOf(machine);
  const other = stored.map(({ result }) => originOf(result.machine)).find((each) => each !== origin);
  if (other !== undefined) {
    throw new Error(`${out} has results of ${other}, but this is ${origin}: remove it, or choose another --out`);
  }
}

function dirOf({ command }: Step, out: string): string {
  return join(out, command.replaceAll(/[ -]+/g, '-'));
}
