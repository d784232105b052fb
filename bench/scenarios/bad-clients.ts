/** Measures the latency of appends on one node, before and while many other clients behave badly. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, utf8 } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { repositoryRoot } from '../machine.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';

const TOPIC = 'orders';
const RECORDS = 1_000;
const APPENDERS = 10;
const PAUSE_MS = 10;
const TARGET_RATIO = 5;

export const badClients: Scenario = defineScenario({
  name: 'bad-clients',
  description: 'Latency of appends beside clients that behave badly.',
  options: {
    clients: { default: 2_000, least: 1, description: 'clients that behave badly' },
    seconds: { default: 15, least: 1, description: 'seconds of each phase' },
    repeats: { default: 5, least: 1, description: 'pairs of a calm and a disturbed phase' },
  },
  async run(context, { clients, seconds, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: 1 });
    await cluster.createTopic(TOPIC);
    const client = await connect(cluster.servers);
    context.cleanup.defer('the client', () => client.close());
    const topic = client.topic(TOPIC, utf8);
    await topic.appendBatch(Array.from({ length: RECORDS }, () => ({ value: 'x'.repeat(100) })));
    const measure = (): Promise<number> => p99Of(() => topic.append({ value: 'one book' }), seconds);
    const { port } = new URL(cluster.servers[0]!);
    const before = await cluster.look();
    const calm: number[] = [];
    const disturbed: number[] = [];
    for (let repeat = 1; repeat <= repeats; repeat++) {
      // This phase is not counted: the node warms up, or recovers from the last phase.
      await measure();
      calm.push(await measure());
      disturbed.push(await besideBadClients(port, clients, measure));
      context.log(`repeat ${repeat}: ${calm.at(-1)!.toFixed(1)} ms calm, ${disturbed.at(-1)!.toFixed(1)} ms disturbed`);
    }
    const ratios = disturbed.map((ms, at) => ms / calm[at]!);
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'p99, calm', unit: 'ms', better: 'lower' }, calm),
        figureOf({ name: 'p99, disturbed', unit: 'ms', better: 'lower' }, disturbed),
        figureOf({ name: 'disturbed to calm', unit: 'times', better: 'lower', target: TARGET_RATIO }, ratios),
      ],
      processes: cluster.useBetween(before, await cluster.look()),
      notes: [],
    };
  },
});

async function p99Of(append: () => Promise<unknown>, seconds: number): Promise<number> {
  const latencies: number[] = [];
  const endMs = performance.now() + seconds * 1_000;
  const loop = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const beganMs = performance.now();
      await append();
      latencies.push(performance.now() - beganMs);
      await delay(PAUSE_MS);
    }
  };
  await Promise.all(Array.from({ length: APPENDERS }, loop));
  return latencies.sort((a, b) => a - b)[Math.floor(latencies.length * 0.99)]!;
}

async function besideBadClients<T>(port: string, count: number, work: () => Promise<T>): Promise<T> {
  const child = fork(join(repositoryRoot(), 'dist/bench/bad-clients-main.js'), [port, String(count)]);
  const exited = once(child, 'exit');
  try {
    const result = await work();
    if (!child.connected) throw new Error('the bad clients exited before the end of the measurement');
    return result;
  } finally {
    child.kill();
    await exited;
  }
}
