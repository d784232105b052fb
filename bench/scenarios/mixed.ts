/**
 * What an application does, all at the same time: records of different sizes for a consumer group, jobs, streams with a
 * reader each, and HTTP requests. Everything comes at a fixed rate, far below the maximum, so the times show what a
 * user of such a cluster sees, and the processor time shows the headroom.
 */
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { Schedule } from '../schedule.ts';
import { distributionOf } from '../statistics.ts';

const NODES = 3;
const PARTITIONS = 3;
const CONSUMERS = 2;
const STREAMS = 100;
/** Bytes of records, each as often as it is listed. */
const SIZES = [100, 100, 100, 100, 100, 1_000, 1_000, 10_000];
const HTTP_TOPIC = 'requests';

export const mixed: Scenario = defineScenario({
  name: 'mixed',
  description: 'A group, a queue, streams and HTTP at the same time: the run without a name.',
  options: {
    rate: { default: 250, least: 1, description: 'records per second of each of the four' },
    seconds: { default: 4, least: 1, description: 'seconds of a repeat' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { rate, seconds, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: NODES });
    const client = await connectTo(context, cluster);
    const works = [
      await startGroup(context, cluster, client),
      await startQueue(cluster, client),
      await startStreams(cluster, client),
      await startHttp(cluster),
    ];
    const times = works.map((): number[] => []);
    const processorTimes: number[] = [];
    const count = Math.round(rate * seconds);
    for (let repeat = 0; repeat <= repeats; repeat++) {
      const before = await cluster.look();
      const p99s = await Promise.all(works.map(async (work) => distributionOf(await work.run(rate, count)).p99));
      const use = cluster.useBetween(before, await cluster.look());
      const perRecordUs = (use.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0) * 1e6) / (count * works.length);
      context.log(`${nameOfRepeat(repeat)}: p99 ${p99s.map((p99) => p99.toFixed(1)).join(', ')} ms`);
      if (repeat === 0) continue;
      for (const [at, p99] of p99s.entries()) times[at]!.push(p99);
      processorTimes.push(perRecordUs);
    }
    const processorTime = {
      name: 'processor time for each record, all processes',
      unit: 'µs',
      better: 'lower',
    } as const;
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [
        ...works.map(({ name }, at) => figureOf({ name: `${name}, p99`, unit: 'ms', better: 'lower' }, times[at]!)),
        figureOf(processorTime, processorTimes),
      ],
      notes: ['Times start when a record was planned.'],
    };
  },
});

/** One kind of work. Its records are numbered, and may come back in any order. */
class Work {
  readonly name: string;
  readonly #send: (value: Uint8Array<ArrayBuffer>, n: number) => Promise<unknown>;
  #run = 0;
  #schedule = new Schedule(1);
  #tookMs = new Float64Array(0);
  #left = 0;
  #finish: () => void = () => undefined;
  #fail: (error: unknown) => void = () => undefined;

  constructor(name: string, send: (value: Uint8Array<ArrayBuffer>, n: number) => Promise<unknown>) {
    this.name = name;
    this.#send = send;
  }

  /** @returns ms from the planned time of each record until received() had it. */
  async run(perSecond: number, count: number): Promise<Float64Array> {
    this.#run += 1;
    this.#schedule = new Schedule(perSecond);
    this.#tookMs = new Float64Array(count);
    this.#left = count;
    const received = new Promise<void>((resolve, reject) => {
      this.#finish = resolve;
      this.#fail = reject;
    });
    const sent = this.#schedule.run(count, (n) => {
      const value = new Uint8Array(SIZES[n % SIZES.length]!);
      new DataView(value.buffer).setUint32(0, this.#run);
      new DataView(value.buffer).setUint32(4, n);
      return this.#send(value, n);
    });
    await Promise.all([sent, received]);
    return this.#tookMs;
  }

  received(value: Uint8Array): void {
    const view = new DataView(value.buffer, value.byteOffset);
    const n = view.getUint32(4);
    // A group or a queue may deliver a record again.
    if (view.getUint32(0) !== this.#run || this.#tookMs[n] !== 0) return;
    this.#tookMs[n] = performance.now() - this.#schedule.dueMs(n);
    this.#left -= 1;
    if (this.#left === 0) this.#finish();
  }

  async follow(records: AsyncIterable<{ readonly value: Uint8Array }>): Promise<void> {
    try {
      for await (const { value } of records) this.received(value);
    } catch (error) {
      this.#fail(error);
    }
  }
}

async function startGroup(context: BenchContext, cluster: BenchCluster, client: Client): Promise<Work> {
  await cluster.createTopic('records', PARTITIONS);
  const producer = client.topic('records').producer();
  const work = new Work('record to a consumer of a group', (value) => producer.send({ value }));
  for (let consumer = 0; consumer < CONSUMERS; consumer++) {
    const own = await connectTo(context, cluster);
    void work.follow(own.topic('records').subscribe({ group: 'readers' }));
  }
  return work;
}

async function startQueue(cluster: BenchCluster, client: Client): Promise<Work> {
  await cluster.createTopic('jobs', PARTITIONS);
  await client.admin.ensureQueue({ topic: 'jobs', name: 'work' });
  const producer = client.topic('jobs').producer();
  const work = new Work('job to its handler', (value) => producer.send({ value }));
  client
    .topic('jobs')
    .queue('work')
    .work(({ value }) => work.received(value), { concurrency: 10 });
  return work;
}

async function startStreams(cluster: BenchCluster, client: Client): Promise<Work> {
  await cluster.createTopic('chats', 1, { streams: true });
  const producer = client.topic('chats').producer();
  const nameOf = (n: number): string => `chat-${n % STREAMS}`;
  const work = new Work('record to the reader of its stream', (value, n) =>
    producer.send({ key: Buffer.from(nameOf(n)), value }),
  );
  for (let n = 0; n < STREAMS; n++) void work.follow(client.topic('chats').stream(nameOf(n)).read());
  return work;
}

async function startHttp(cluster: BenchCluster): Promise<Work> {
  await cluster.createTopic(HTTP_TOPIC);
  const { address } = await cluster.leaderOf(HTTP_TOPIC);
  const headers = { 'content-type': 'application/octet-stream' };
  const work = new Work('HTTP POST until its response', async (body) => {
    const response = await fetch(`http://${address}/v1/topics/${HTTP_TOPIC}/records`, {
      method: 'POST',
      headers,
      body,
    });
    const answer = await response.text();
    if (!response.ok) throw new Error(`a POST returned ${response.status}: ${answer}`);
    work.received(body);
  });
  return work;
}
