/**
 * One run with two clusters (docs/internals/simulation.md#two-clusters). Like simulate(), it returns a report or
 * throws.
 */
import { effectsOn } from '../end/effects.ts';
import type { Report, SimulationOptions } from '../simulation.ts';
import { guarded } from '../world/guard.ts';
import { observed } from '../world/observer.ts';
import { quietProcess } from '../world/unhandled-rejections.ts';
import { Operator } from './operator.ts';
import { World } from './world.ts';

/** A command that never returns ends the run after this simulated time. */
const RUN_MS_MAX = 200_000;

export function simulateRegions(options: SimulationOptions): Report {
  const world = new World(options);
  const { scheduler, regions } = world;
  // The names of a region's nodes begin with its own name. No invariant needs the events of clients.
  const current = () => regions.find(({ name }) => scheduler.current?.name.startsWith(name)) ?? regions[0]!;
  const currentNode = (): string | undefined => current().cluster.nodes.get(scheduler.current?.name ?? '')?.id;
  const run = (): Report => runToEnd(world, options.seed);
  return quietProcess(scheduler, () => guarded(() => observed(() => current().view, currentNode, run)));
}

function runToEnd(world: World, seed: number): Report {
  const { scheduler, regions, plan } = world;
  const operator = new Operator(world);
  let isDone = false;
  scheduler.onCrash = (error, process) => {
    if (process?.isOver !== true) world.fail(error);
  };
  world.trace(() => `seed ${seed}: nodes ${regions.map(({ nodeIds }) => nodeIds)}, kinds ${plan.kinds}`);
  scheduler.in(0, 'world', undefined, () => {
    operator.run().then(
      () => {
        isDone = true;
      },
      (error: unknown) => world.fail(error),
    );
  });
  scheduler.run(RUN_MS_MAX, () => isDone || world.failure !== undefined);
  // A broken promise comes first, because it often explains why the run could not continue.
  world.anomalies.check();
  if (world.failure !== undefined) throw world.failure.error;
  if (!isDone) throw world.stuck(`the run has not ended after ${RUN_MS_MAX} ms`);
  const effects = { ...world.effects };
  for (const [name, count] of regions.flatMap(({ cluster }) => Object.entries(effectsOn(cluster))))
    effects[name] = (effects[name] ?? 0) + count;
  return {
    seed,
    traceHash: scheduler.traceHash,
    events: scheduler.events,
    counts: scheduler.counts,
    simulatedMs: scheduler.nowMs,
    nodes: regions.flatMap(({ nodeIds }) => nodeIds).length,
    acked: operator.records,
    checks: regions.reduce((sum, { view }) => sum + view.checks, 0),
    effects,
  };
}
