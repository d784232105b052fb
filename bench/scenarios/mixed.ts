/**
 * What an application does, all at the same time: records of different sizes for a consumer group, jobs, streams with a
 * reader each, and HTTP requests. The light rate leaves two cores partly idle, so its times are the cluster's latency.
 * The heavy rate saturates two cores, so its times are mostly queueing.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { type Figure, figureOf } from '../result.ts';
import { RoundTrips } from '../round-trips.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';
import { warmUp } from '../warm-up.ts';

const NODES = 3;
const PARTITIONS = 3;
const CONSUMERS = 2;
const STREAMS = 100;
/** Bytes of records, each as often as it is listed. */
const SIZES = [100, 100, 100, 100, 100, 1_000, 1_000, 10_000];
const HTTP_TOPIC = 'requests';
const POST_ATTEMPTS_MAX = 300;
const POST_RETRY_MS = 100;

export const mixed: Scenario = defineScenario({
  name: 'mixed',
  description: 'A group, a queue, streams and HTTP at the same time: the run without a name.',
  options: {
    light: { default: 50, least: 1, description: 'the light rate: records per second of each of the four' },
    rate: { default: 250, least: 1, description: 'the heavy rate' },
    seconds: { default: 4, least: 1, description: 'seconds of a repeat' },
    repeats: { default: 3, least: 1, description: 'repeats of each rate, after the warm-up' },
  },
  async run(context, { light, rate, seconds, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    const loads: readonly Load[] = [
      { name: 'record to a consumer of a group', trips: await startGroup(context, cluster, client) },
      { name: 'job to its handler', trips: await startQueue(cluster, client) },
      { name: 'record to the reader of its stream', trips: await startStreams(cluster, client) },
      { name: 'HTTP POST until its response', trips: await startHttp(cluster) },
    ];
    await warmUp(loads.length, (lane) => loads[lane]!.trips.one());
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        ...(await measure(context, cluster, loads, { label: 'light', rate: light, seconds, repeats })),
        ...(await measure(context, cluster, loads, { label: 'heavy', rate, seconds, repeats })),
      ],
      notes: [
        'Times start when a record was planned.',
        'On two cores, the light rate shows latency. The heavy rate saturates them, and shows mostly queueing.',
      ],
    };
  },
});

interface Load {
  readonly name: string;
  readonly trips: RoundTrips;
}

interface Problem {
  readonly retriable: boolean;
  readonly retryAfterMs?: number;
}

interface Phase {
  readonly label: string;
  readonly rate: number;
  readonly seconds: number;
  readonly repeats: number;
}

async function measure(
  context: BenchContext,
  cluster: BenchCluster,
  loads: readonly Load[],
  { label, rate, seconds, repeats }: Phase,
): Promise<Figure[]> {
  const times = loads.map((): number[] => []);
  const cores: number[] = [];
  for (let repeat = 1; repeat <= repeats; repeat++) {
    const before = await cluster.look();
    const p99s = await Promise.all(
      loads.map(async ({ trips }) => distributionOf(await trips.atRate(rate, seconds)).p99),
    );
    const use = cluster.useBetween(before, await cluster.look());
    context.log(`${label}, ${nameOfRepeat(repeat)}: p99 ${p99s.map((p99) => p99.toFixed(1)).join(', ')} ms`);
    for (const [at, p99] of p99s.entries()) times[at]!.push(p99);
    cores.push(use.reduce((sum, { cpuSeconds, elapsedSeconds }) => sum + cpuSeconds / elapsedSeconds, 0));
  }
  return [
    ...loads.map(({ name }, at) =>
      figureOf({ name: `${label}: ${name}, p99`, unit: 'ms', better: 'lower' }, times[at]!),
    ),
    figureOf({ name: `${label}: CPU of all processes`, unit: 'cores', better: 'lower' }, cores),
  ];
}

async function startGroup(context: BenchContext, cluster: BenchCluster, client: Client): Promise<RoundTrips> {
  await cluster.createTopic('records', PARTITIONS);
  const producer = client.topic('records').producer();
  const trips = new RoundTrips(SIZES, (value) => producer.send({ value }));
  for (let consumer = 0; consumer < CONSUMERS; consumer++) {
    const own = await connectTo(context, cluster);
    void trips.follow(own.topic('records').subscribe({ group: 'readers' }));
  }
  return trips;
}

async function startStreams(cluster: BenchCluster, client: Client): Promise<RoundTrips> {
  await cluster.createTopic('chats', 1, { streams: true });
  const producer = client.topic('chats').producer();
  const nameOf = (n: number): string => `chat-${n % STREAMS}`;
  const trips = new RoundTrips(SIZES, (value, n) => producer.send({ key: Buffer.from(nameOf(n)), value }));
  for (let n = 0; n < STREAMS; n++) void trips.follow(client.topic('chats').stream(nameOf(n)).read());
  return trips;
}

async function startHttp(cluster: BenchCluster): Promise<RoundTrips> {
  await cluster.createTopic(HTTP_TOPIC);
  const { address } = await cluster.leaderOf(HTTP_TOPIC);
  const trips = new RoundTrips(SIZES, async (body) => {
    await post(`http://${address}/v1/topics/${HTTP_TOPIC}/records`, body);
    trips.received(body);
  });
  return trips;
}

/** Retries what the node calls retriable, as during an election. The wait counts as latency; a record may repeat. */
async function post(url: string, body: Uint8Array<ArrayBuffer>): Promise<void> {
  const headers = { 'content-type': 'application/octet-stream' };
  for (let attempt = 1; ; attempt++) {
    const response = await fetch(url, { method: 'POST', headers, body });
    const answer = await response.text();
    if (response.ok) return;
    const { retriable, retryAfterMs = POST_RETRY_MS } = JSON.parse(answer) as Problem;
    if (!retriable || attempt === POST_ATTEMPTS_MAX) throw new Error(`a POST returned ${response.status}: ${answer}`);
    await delay(retryAfterMs);
  }
}

async function startQueue(cluster: BenchCluster, client: Client): Promise<RoundTrips> {
  await cluster.createTopic('jobs', PARTITIONS);
  await client.admin.ensureQueue({ topic: 'jobs', name: 'work' });
  const topic = client.topic('jobs');
  const producer = topic.producer();
  const jobs = new RoundTrips(SIZES, (value) => producer.send({ value }));
  topic.queue('work').work(({ value }) => jobs.received(value), { concurrency: 10 });
  return jobs;
}
