/** Measures what moving replicas costs the appends, while three nodes become six. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, LogError } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, openProducer, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { figureOf } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';
import { Schedule } from '../schedule.ts';
import { distributionOf } from '../statistics.ts';

const TOPIC = 'orders';
const TARGET_RATIO = 3;
const STORED_RECORD_BYTES = 16 * 1024;
const POLL_MS = 100;
const JOIN_MS = 30_000;
const BALANCE_MS = 300_000;

export const grow: Scenario = defineScenario({
  name: 'grow',
  description: 'Three nodes become six: time to the acknowledgement while replicas move, and before.',
  options: {
    megabytes: { default: 600, least: 1, description: 'MB in the topic before it moves' },
    partitions: { default: 30, least: 2, description: 'partitions of the topic' },
    rate: { default: 200, least: 1, description: 'appends per second' },
    seconds: { default: 8, least: 1, description: 'seconds of the calm phase' },
  },
  async run(context, { megabytes, partitions, rate, seconds }) {
    const cluster = await BenchCluster.start(context, { nodes: 3 });
    const client = await connectTo(context, cluster);
    const { admin } = client;
    await cluster.createTopic(TOPIC, partitions);
    const stored = makeValues(VALUES, STORED_RECORD_BYTES);
    const count = Math.ceil((megabytes * 1e6) / STORED_RECORD_BYTES);
    await produceAll(await openProducer(client, { topic: TOPIC, values: stored }), stored, count);
    for (const id of ['n4', 'n5', 'n6']) await add(client, id, (await cluster.startNewcomer(context, id)).peerAddress);

    const values = makeValues(VALUES, 100);
    const producer = client.topic(TOPIC).producer();
    let acked = count + 1;
    const appendFor = async (durationSeconds: number): Promise<number[]> => {
      const send = (n: number): Promise<unknown> =>
        producer.send({ value: values[n % VALUES]!, partition: n % partitions });
      const samples = await new Schedule(rate).run(Math.ceil(rate * durationSeconds), send);
      acked += samples.length;
      return [...samples];
    };
    // The new nodes are still starting, and the old ones still write the topic back.
    await appendFor(seconds);
    const calm = distributionOf(await appendFor(seconds));
    const plan = await admin.planBalance();
    context.log(`${plan.moves} replicas with ${Math.round(plan.bytes / 1e6)} MB move`);

    const before = await cluster.look();
    const beganMs = performance.now();
    await admin.startBalance();
    // One batch of appends begins every second, also while a stall holds up the previous one.
    const batches: Promise<number[]>[] = [];
    do {
      if (performance.now() - beganMs > BALANCE_MS) throw new Error(`balancing took more than ${BALANCE_MS} ms`);
      const batch = appendFor(1);
      batches.push(batch);
      await Promise.race([batch.then(() => delay(1_000)), delay(1_000)]);
    } while (!(await admin.describeBalance()).isDone);
    const movedSeconds = (performance.now() - beganMs) / 1_000;
    const moving = distributionOf((await Promise.all(batches)).flat());
    const processes = cluster.useBetween(before, await cluster.look());

    // A node that does not lead a partition learns its tail a moment later.
    await until(`${acked} records in ${TOPIC}`, async () => {
      return (await admin.describeTopic(TOPIC)).partitions.reduce((sum, { tail }) => sum + tail, 0) === acked;
    });
    const { nodes } = await admin.describeBalance();
    return {
      durability: durabilityOf(3, context.machine.fileSystem),
      figures: [
        figureOf({ name: 'calm p99', unit: 'ms', better: 'lower' }, [calm.p99]),
        figureOf({ name: 'moving p99', unit: 'ms', better: 'lower' }, [moving.p99]),
        figureOf({ name: 'moving p99 / calm p99', unit: 'times', better: 'lower', target: TARGET_RATIO }, [
          moving.p99 / calm.p99,
        ]),
        figureOf({ name: 'copied', unit: 'MB/s', better: 'higher' }, [plan.bytes / 1e6 / movedSeconds]),
      ],
      distributions: [
        { name: 'calm', unit: 'ms', ...calm },
        { name: 'moving', unit: 'ms', ...moving },
      ],
      processes,
      notes: [
        `Replicas afterward: ${nodes.map(({ replicas }) => replicas).join('/')}. No append failed.`,
        'One run at the default rate limit. All six nodes share the processors and one disk; the old three are listed.',
      ],
    };
  },
});

async function add({ admin }: Client, id: string, peerAddress: string): Promise<void> {
  await until(`${id} to be a member`, async () => {
    const state = (await admin.cluster()).nodes.find((node) => node.id === id)?.state ?? 'unknown';
    if (state !== 'unknown') return state === 'member';
    await admin.addNode(id, peerAddress).catch((error: unknown) => {
      // The node is still starting, or the previous one is still joining.
      if (!LogError.is(error) || !['NODE_DOWN', 'CHANGE_IN_FLIGHT'].includes(error.code)) throw error;
    });
    return false;
  });
}

async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (const deadlineMs = performance.now() + JOIN_MS; !(await isSo()); await delay(POLL_MS)) {
    if (performance.now() > deadlineMs) throw new Error(`timeout while waiting for ${what}`);
  }
}
