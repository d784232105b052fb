/** logdrive as one of the compared systems: a cluster, used with its client library. */
import { randomUUID } from 'node:crypto';
import { type Client, connect, type Worker } from '../../src/client/index.ts';
import { deadLettersOf, stepsTopicOf } from '../../src/protocol/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import type { BenchContext } from '../scenario.ts';
import { closeAll, forEachBelow, inLanes, Settled, timed, untilTimeIsUp } from './pace.ts';
import type {
  ClientSpec,
  Driver,
  JobQueue,
  JobValue,
  ProduceLoad,
  QueueSpec,
  RunningPeer,
  Sender,
  Throughput,
} from './peer.ts';

const NODES = 3;
const CREATE_MS_MAX = 30_000;
const CREATED_AT_ONCE = 100;
const WORKERS = 10;
const HANDLERS = 45;

interface LogdriveSettings {
  readonly servers: readonly string[];
  /** The ids of the nodes, in the order of the servers. */
  readonly ids: readonly string[];
}

export async function startLogdrive(context: BenchContext, dir: string, nodes: number = NODES): Promise<RunningPeer> {
  const cluster = await BenchCluster.start({ ...context, dir }, { nodes });
  const settings: LogdriveSettings = { servers: cluster.servers, ids: cluster.nodes.map((node) => node.id) };
  const clients: readonly ClientSpec[] = [
    { label: `its client library, commit ${context.machine.commit}`, driver: 'logdrive', settings },
  ];
  return {
    label: `logdrive, ${durabilityOf(nodes, context.machine.fileSystem)}`,
    clients,
    look: () => Promise.all(cluster.nodes.map(async (node) => ({ name: node.id, sample: await node.sample() }))),
    // A smaller cluster has no majority without its leader.
    ...(nodes >= 3 && { killNode: (at: number) => cluster.nodes[at]!.kill() }),
    async restartNode(at) {
      cluster.nodes[at]!.start();
      await cluster.nodes[at]!.ready();
    },
  };
}

export async function openLogdrive(settings: LogdriveSettings): Promise<Driver> {
  const { servers, ids } = settings;
  const addresses = servers.map((server) => server.replace('ws:', 'http:'));
  const open = (): ReturnType<typeof connect> => connect([...servers], { requestTimeoutMs: CREATE_MS_MAX });
  const client = await open();
  const senders: Sender[] = [];
  const leader = async (topic: string): Promise<number | undefined> => {
    for (const [at, address] of addresses.entries()) {
      const answer = await fetch(`${address}/v1/topics/${topic}`).catch(() => undefined);
      if (answer?.ok !== true) continue;
      const { partitions } = (await answer.json()) as { partitions: readonly { leader: string | null }[] };
      // Other nodes may not know about a leader change yet.
      if (partitions[0]?.leader === ids[at]) return at;
    }
    return undefined;
  };
  return {
    async createTopic(topic) {
      await client.admin.createTopic({ name: topic, replicas: servers.length });
    },
    deleteTopic: (topic) => client.admin.deleteTopic(topic),
    async sender(topic) {
      const own = await open();
      const appending = own.topic(topic);
      const sender: Sender = {
        send: (value) => appending.append({ value }),
        close: () => own.close(),
      };
      senders.push(sender);
      return sender;
    },
    produce: (topic, load) => produceAll(client, topic, load),
    consume: (topic, records) => readAll(client, topic, records),
    work: (topic, load) => workAll(client, topic, load),
    openQueue: (spec) => openQueue(servers, spec),
    createPartitions: (name, partitions) =>
      forEachBelow(partitions, CREATED_AT_ONCE, (n) =>
        client.admin.createTopic({ name: `${name}-${n}`, replicas: servers.length }),
      ),
    spread: (name, partitions, load) => spreadAll(client, name, partitions, load),
    leader,
    async close() {
      await closeAll(senders);
      await client.close();
    },
  };
}

export async function openQueue(servers: readonly string[], spec: QueueSpec): Promise<JobQueue> {
  const { name, jobs, handlers, clients = 1 } = spec;
  const open = async () => {
    const client = await connect([...servers], { requestTimeoutMs: CREATE_MS_MAX });
    return { client, queue: await client.queue<JobValue>(name, jobs === 'plain' ? { history: false } : {}) };
  };
  const own = await open();
  const producers = await Promise.all(Array.from({ length: clients }, open));
  const jobOf = (value: JobValue) => (jobs === 'named' ? { value, name: randomUUID() } : { value });
  let worker: Worker | undefined;
  return {
    add: (value, client) => producers[client]!.queue.enqueue(jobOf(value)),
    addAll: (values) => producers[0]!.queue.enqueue(values.map(jobOf)),
    async work(handler) {
      worker = own.queue.work(({ value }) => handler(value), { concurrency: handlers });
    },
    drain: async () => worker?.drain(),
    async remove() {
      for (const topic of [name, stepsTopicOf(name), deadLettersOf(name, undefined)]) {
        if (topic !== false) await own.client.admin.deleteTopic(topic);
      }
      await Promise.all([own, ...producers].map(({ client }) => client.close()));
    },
  };
}

async function produceAll(client: Client, topic: string, { values, seconds }: ProduceLoad): Promise<Throughput> {
  const producer = client.topic(topic).producer();
  await producer.send({ value: values[0]! });
  const result = await timed(async () => {
    const isTimeLeft = untilTimeIsUp(seconds);
    let sent = 0;
    for (; isTimeLeft(); sent++) {
      if (!producer.enqueue({ value: values[sent % values.length]! })) await producer.drained();
    }
    await producer.flush();
    return sent;
  });
  await producer.close();
  return result;
}

async function spreadAll(
  client: Client,
  name: string,
  partitions: number,
  { values, seconds }: ProduceLoad,
): Promise<Throughput> {
  const producers = Array.from({ length: partitions }, (_, n) => client.topic(`${name}-${n}`).producer());
  await Promise.all(producers.map((producer) => producer.send({ value: values[0]! })));
  const result = await inLanes(partitions, seconds, async (n, partition) => {
    await producers[partition]!.send({ value: values[n % values.length]! });
    return 1;
  });
  await Promise.all(producers.map((producer) => producer.close()));
  return result;
}

async function workAll(client: Client, topic: string, load: ProduceLoad): Promise<Throughput> {
  await client.admin.ensureQueue({ topic, name: 'work' });
  const queue = client.topic(topic).queue('work');
  const settled = new Settled();
  const workers = Array.from({ length: WORKERS }, () => queue.work(() => settled.add(), { concurrency: HANDLERS }));
  return timed(async () => {
    // One record was sent before the time began.
    const { records } = await produceAll(client, topic, load);
    await settled.all(records + 1);
    // A record is settled when the queue has saved that.
    await Promise.all(workers.map((worker) => worker.drain()));
    return records + 1;
  });
}

function readAll(client: Client, topic: string, records: number): Promise<Throughput> {
  return timed(async () => {
    let next = 0;
    for await (const batch of client.topic(topic).subscribe({ from: 'earliest', to: 'tail' }).batches()) {
      for (const record of batch.records) {
        if (record.offset !== next) throw new Error(`offset ${record.offset} where ${next} was due`);
        next++;
      }
    }
    if (next < records) throw new Error(`${topic} gave ${next} of ${records} records`);
    return next;
  });
}
