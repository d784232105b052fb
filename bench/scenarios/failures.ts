/** Measures the memory of a node after many jobs have failed once, each with a stack of its own. */
import { setTimeout as delay } from 'node:timers/promises';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, openProducer, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

const MB = 1e6;
const TOPIC = 'failures';
const QUEUE = 'work';
const RECORD_BYTES = 100;
const REST_MS = 5_000;
const DAY_MS = 24 * 3_600_000;

export const failures: Scenario = defineScenario({
  name: 'failures',
  description: 'Work queues: memory of a node after many jobs have failed with large stacks.',
  options: {
    jobs: { default: 1_000_000, least: 1, description: 'jobs that fail once and are postponed' },
    stack: {
      default: 4_096,
      least: 0,
      description: 'bytes of a stack; with 0, only a reason is sent',
    },
    nodes: { default: 1, least: 1, description: 'nodes of the cluster' },
  },
  async run(context, { jobs, stack, nodes }) {
    const cluster = await BenchCluster.start(context, { nodes });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC);
    await client.admin.ensureQueue({ topic: TOPIC, name: QUEUE, backoffMs: [DAY_MS] });
    const values = makeValues(VALUES, RECORD_BYTES);
    await produceAll(await openProducer(client, { topic: TOPIC, values }), values, jobs - 1);
    const before = await cluster.look();
    const begunMs = performance.now();
    let failed = 0;
    const allFailed = new AbortController();
    const worker = client
      .topic(TOPIC)
      .queue(QUEUE)
      .work(
        (job) => {
          failed += 1;
          if (failed === jobs) allFailed.abort();
          const reason = `job ${job.id} has failed`;
          if (stack === 0) return job.retry({ reason });
          throw Object.assign(new Error(reason), { stack: reason.padEnd(stack, ' at handle (worker.js:1:1)') });
        },
        { concurrency: 100, signal: allFailed.signal, onFailed: () => undefined },
      );
    await worker.closed;
    const perSecond = (jobs * 1_000) / (performance.now() - begunMs);
    const processes = cluster.useBetween(before, await cluster.look());
    await delay(REST_MS);
    const resident = await Promise.all(cluster.nodes.map(async (node) => (await node.sample()).rssBytes / MB));
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'failed', unit: 'jobs/s', better: 'higher' }, [perSecond]),
        figureOf({ name: 'memory, largest node', unit: 'MB', better: 'lower' }, [Math.max(...resident)]),
      ],
      processes,
      notes: ['The cost of the stored attempts is the difference to a run with --stack 0.'],
    };
  },
});
