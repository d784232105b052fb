/**
 * One run with damage to groups of one and two replicas (docs/internals/simulation.md#losses). It returns a report or
 * throws.
 */
import { LivenessFailure, type Report, type SimulationOptions } from '../simulation.ts';
import { guarded } from '../world/guard.ts';
import { quietProcess } from '../world/unhandled-rejections.ts';
import { Forks } from './forks.ts';
import { Outages } from './outages.ts';
import { World } from './world.ts';

/** The time for the last outage and its checks. */
const LAST_OUTAGE_MS = 200_000;

export function simulateLosses(options: SimulationOptions): Report {
  const world = new World(options);
  const { scheduler, plan, effects } = world;
  const outages = plan.has('forks') ? new Forks(world) : new Outages(world);
  const nodes = plan.cluster.nodeIds.length;
  let isDone = false;
  const run = async (): Promise<void> => {
    world.trace(() => `seed ${options.seed}: ${nodes} nodes, kinds ${plan.kinds}`);
    await outages.run();
    isDone = true;
  };
  scheduler.onCrash = (error, process) => void (process?.isOver || world.fail(error));
  scheduler.in(0, 'world', undefined, () => void run().catch((error: unknown) => world.fail(error)));
  const isOver = (): boolean => isDone || world.failure !== undefined;
  quietProcess(scheduler, () => guarded(() => scheduler.run(plan.chaosMs + LAST_OUTAGE_MS, isOver)));
  if (world.failure !== undefined) throw world.failure.error;
  if (!isDone) throw new LivenessFailure('the run has not ended');
  const { traceHash, events, counts, nowMs: simulatedMs } = scheduler;
  const { acked, checks } = outages;
  return { seed: options.seed, traceHash, events, counts, simulatedMs, nodes, acked, checks, effects };
}
