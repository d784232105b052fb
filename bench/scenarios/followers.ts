/** Readers that follow one stream each: the delay of their records, and how soon they catch up after a node's pause. */
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';
import { Followers } from '../streams/followers.ts';

const TOPIC = 'streams';
const NODES = 3;
const PARTITIONS = 3;
const CATCH_UP_MS_TARGET = 10_000;
/** The load goes on for longer than the target, so that readers cannot meet it just because the load ends. */
const SECONDS_AFTER_PAUSE = 12;

export const followers: Scenario = defineScenario({
  name: 'followers',
  description: 'Delivery to readers that follow one stream each, and their recovery from a pause of one node.',
  options: {
    size: { default: 256, least: 8, description: 'bytes of a record' },
    subscribers: { default: 10_000, least: 1, description: 'readers that follow a stream each' },
    rate: { default: 10_000, least: 1, description: 'records per second for all of them' },
    seconds: { default: 5, least: 1, description: 'seconds of a repeat' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
    pause: { default: 5, least: 0, description: 'seconds for which a node is frozen at the end; 0 skips that' },
  },
  async run(context, { size, subscribers, rate, seconds, repeats, pause }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC, PARTITIONS, { streams: true });
    const nameOf = (stream: number): string => `room-${stream}`;
    const producer = client.topic(TOPIC).producer();
    const value = new Uint8Array(size);
    await Promise.all(
      Array.from({ length: subscribers }, (_, n) => producer.send({ key: Buffer.from(nameOf(n)), value })),
    );
    await producer.close();
    const load = { topic: TOPIC, subscribers, size, perSecond: rate, nameOf };
    const readers = await Followers.start(context, cluster, client, load);
    const before = await cluster.look();
    const p99s: number[] = [];
    for (let repeat = 0; repeat <= repeats; repeat++) {
      const run = await readers.run(seconds);
      const [delivered, acked] = [distributionOf(run.deliveredMs), distributionOf(run.ackedMs)];
      const times = `delivered ${delivered.p99.toFixed(1)} ms, acknowledged ${acked.p99.toFixed(1)} ms`;
      context.log(`p99, ${nameOfRepeat(repeat)}: ${times}`);
      if (repeat > 0) p99s.push(delivered.p99);
    }
    const processes = cluster.useBetween(before, await cluster.look());
    const ms = { unit: 'ms', better: 'lower' } as const;
    const figures = [figureOf({ name: 'due to delivered, p99', ...ms }, p99s)];
    if (pause > 0) {
      const tookMs = await readers.catchUp(cluster.nodes[0]!, pause * 1_000, SECONDS_AFTER_PAUSE);
      figures.push(figureOf({ name: 'catching up after the pause', ...ms, target: CATCH_UP_MS_TARGET }, [tookMs]));
    }
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures,
      processes,
      notes: ['One client process appends all records, and receives them.'],
    };
  },
});
