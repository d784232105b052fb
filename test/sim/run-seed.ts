/** Runs one seed to its end, for the tests and for the command line. */
import { Violation } from './invariants/view.ts';
import { LossesPlan } from './losses/plan.ts';
import { simulateLosses } from './losses/simulation.ts';
import { FEATURE_CLIENTS, Plan } from './plan.ts';
import { APPLICATIONS } from './regions/applications/all.ts';
import { RegionsPlan } from './regions/plan.ts';
import { simulateRegions } from './regions/simulation.ts';
import { LivenessFailure, type Report, type SimulationOptions, simulate } from './simulation.ts';
import { onNewTick } from './world/scheduler.ts';

/** How a run can fail: the code threw an error, made no progress, or broke a promise. */
export type FailureKind = 'crash' | 'liveness' | 'safety';

/** Exit codes of `npm run sim`. */
export const EXIT_CODES: Readonly<Record<FailureKind, number>> = { crash: 127, liveness: 128, safety: 129 };

export type Outcome =
  { readonly kind: 'ok'; readonly report: Report } | { readonly kind: FailureKind; readonly error: unknown };

/** What a seed switches on, without running it. */
export function planOf(options: SimulationOptions): Pick<Plan, 'kinds' | 'chaosMs'> {
  if (options.losses === true) return new LossesPlan(options);
  return options.regions === true ? new RegionsPlan(options) : new Plan(options);
}

/** The kinds to leave out so that the clients among `kept` run alone. */
export function otherClients({ regions, losses }: Omit<SimulationOptions, 'seed'>, kept: readonly string[]): string[] {
  if (losses === true) return [];
  return (regions === true ? Object.keys(APPLICATIONS) : FEATURE_CLIENTS).filter((name) => !kept.includes(name));
}

/** A run that crashed is repeated with stack traces. Collecting them in every run would take too long. */
export async function runSeed(options: SimulationOptions): Promise<Outcome> {
  const hasStacks = options.onTrace !== undefined;
  const outcome = await attempt(options, hasStacks);
  return outcome.kind === 'crash' && !hasStacks ? attempt(options, true) : outcome;
}

function attempt(options: SimulationOptions, hasStacks: boolean): Promise<Outcome> {
  return onNewTick(() => {
    const { stackTraceLimit } = Error;
    if (!hasStacks) Error.stackTraceLimit = 0;
    try {
      const run = options.losses === true ? simulateLosses : options.regions === true ? simulateRegions : simulate;
      return { kind: 'ok', report: run(options) } as const;
    } catch (error) {
      return { kind: kindOf(error), error };
    } finally {
      Error.stackTraceLimit = stackTraceLimit;
    }
  });
}

function kindOf(error: unknown): FailureKind {
  if (error instanceof Violation) return 'safety';
  return error instanceof LivenessFailure ? 'liveness' : 'crash';
}

/** The command that repeats this run. */
export function replayCommand(options: SimulationOptions): string {
  return [`npm run sim -- --seed ${options.seed}`, ...flagsOf(options)].join(' ');
}

/** The options as flags of `npm run sim`. */
export function flagsOf({ regions, losses, chaosMs, nodes, without = [] }: Omit<SimulationOptions, 'seed'>): string[] {
  const parts: string[] = [];
  if (regions === true) parts.push('--regions');
  if (losses === true) parts.push('--losses');
  if (nodes !== undefined) parts.push(`--nodes ${nodes}`);
  if (chaosMs !== undefined) parts.push(`--chaos-ms ${chaosMs}`);
  if (without.length > 0) parts.push(`--without ${without.join(',')}`);
  return parts;
}
