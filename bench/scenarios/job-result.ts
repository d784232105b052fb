/** The time from enqueue() to result() on an idle cluster, beside that of an append and of the start of a job. */
import { setTimeout as sleep } from 'node:timers/promises';
import { utf8 } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

const NODES = 3;
const TOPIC = 'jobs';
const QUEUE = 'work';
/** The pause after each job, in which its history is written and the worker polls again. */
const IDLE_MS = 80;
const TARGET_RATIO = 3;

export const jobResult: Scenario = defineScenario({
  name: 'job-result',
  description: 'Work queues: the time from enqueue() to result() on an idle cluster.',
  options: {
    jobs: { default: 50, least: 1, description: 'jobs per repeat, one at a time; their median counts' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { jobs, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    await cluster.createTopic(TOPIC);
    const client = await connectTo(context, cluster);
    await client.admin.ensureQueue({ topic: TOPIC, name: QUEUE, history: true });
    const topic = client.topic(TOPIC, utf8);
    const queue = topic.queue(QUEUE);
    const worker = queue.work(() => performance.now());
    const [appends, starts, results]: [number[], number[], number[]] = [[], [], []];
    for (let job = 0; job < (repeats + 1) * jobs; job++) {
      await sleep(IDLE_MS);
      const begunMs = performance.now();
      const { id } = await topic.enqueue({ value: 'export' });
      appends.push(performance.now() - begunMs);
      starts.push((await queue.result<number>(id)) - begunMs);
      results.push(performance.now() - begunMs);
    }
    await worker.drain();
    const mediansOf = (all: readonly number[]): number[] =>
      Array.from(
        { length: repeats },
        (_, at) => all.slice((at + 1) * jobs, (at + 2) * jobs).sort((a, b) => a - b)[jobs >> 1]!,
      );
    const ratios = results.map((ms, at) => ms / starts[at]!);
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'append', unit: 'ms', better: 'lower' }, mediansOf(appends)),
        figureOf({ name: 'append and job start', unit: 'ms', better: 'lower' }, mediansOf(starts)),
        figureOf({ name: 'enqueue to result', unit: 'ms', better: 'lower' }, mediansOf(results)),
        figureOf(
          { name: 'relative to append and job start', unit: 'times', better: 'lower', target: TARGET_RATIO },
          mediansOf(ratios),
        ),
      ],
    };
  },
});
