/** Times the paths that the other scenarios leave out. Each has nodes of its own, and checks its results. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { durabilityOf } from '../bench-cluster.ts';
import { Cleanup } from '../cleanup.ts';
import { eventLines } from '../kafka/events.ts';
import { CLUSTER_PATHS } from '../paths/cluster.ts';
import { CONSUMER_PATHS } from '../paths/consumers.ts';
import { HTTP_PATHS } from '../paths/http.ts';
import { JOB_PATHS } from '../paths/jobs.ts';
import type { Cost, Path, PathContext } from '../paths/path.ts';
import { PROGRAM_PATHS } from '../paths/programs.ts';
import { READ_PATHS } from '../paths/reads.ts';
import { type Figure, figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const PATHS: readonly Path[] = [
  ...HTTP_PATHS,
  ...READ_PATHS,
  ...CONSUMER_PATHS,
  ...JOB_PATHS,
  ...PROGRAM_PATHS,
  ...CLUSTER_PATHS,
];

export const paths: Scenario = defineScenario({
  name: 'paths',
  description: 'Time and CPU time of the calls and commands that the other scenarios leave out.',
  options: {
    scale: { default: 1, least: 0.001, description: 'factor for the amount of work; at most 50,000 distinct events' },
    link: { default: 20, least: 1, description: 'round trip to the node of backups, restores and Python, in ms' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  texts: {
    only: {
      default: PATHS.map(({ name }) => name).join(),
      description: 'the paths, separated by commas',
      check: (text) => void pathsIn(text),
    },
  },
  async run(context, { scale, link, repeats }, { only }) {
    const scaled = (count: number): number => Math.ceil(count * scale);
    const lines = eventLines().trimEnd().split('\n');
    const events = lines.slice(0, scaled(lines.length)).map((line) => {
      const [key, value] = line.split('\t');
      return { key: key!, value: value! };
    });
    const figures: Figure[] = [];
    for (const path of pathsIn(only!)) {
      const dir = join(context.dir, path.name);
      await mkdir(dir);
      const cleanup = new Cleanup();
      context.cleanup.defer(path.name, () => cleanup.run());
      const profileDir = context.profileDir && join(context.profileDir, path.name);
      figures.push(
        ...(await measure(path, { ...context, dir, cleanup, profileDir, events, linkMs: link, scaled }, repeats)),
      );
      await cleanup.run();
    }
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures,
      notes: [
        'The CPU time is that of the nodes and their caller together. Commands and imports include the start of Node.js.',
        'The small reads, dev-start and balancing have several nodes. The other paths have one.',
      ],
    };
  },
});

/** @throws RangeError for an unknown name. */
function pathsIn(text: string): readonly Path[] {
  return text.split(',').map((name) => {
    const path = PATHS.find((each) => each.name === name);
    if (path !== undefined) return path;
    throw new RangeError(`--only has no path "${name}"; the paths are ${PATHS.map((each) => each.name).join(', ')}`);
  });
}

async function measure({ name, item, prepare }: Path, context: PathContext, repeats: number): Promise<Figure[]> {
  const turn = await prepare(context);
  const costs: Cost[] = [];
  for (let repeat = 0; repeat <= repeats; repeat++) {
    const cost = await turn();
    context.log(`${name}, ${nameOfRepeat(repeat)}: ${cost.cpuMicros.toFixed(1)} µs of CPU time per ${item}`);
    if (repeat > 0) costs.push(cost);
  }
  const figure = (what: string, field: keyof Cost): Figure =>
    figureOf(
      { name: `${name}, ${what} per ${item}`, unit: 'µs', better: 'lower' },
      costs.map((cost) => cost[field]),
    );
  return [figure('time', 'micros'), figure('CPU time', 'cpuMicros')];
}
