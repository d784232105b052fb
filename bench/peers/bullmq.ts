/** BullMQ on one Redis, which flushes once a second, as its users usually run it, or on every write. */
import { randomUUID } from 'node:crypto';
import type { Driver, JobQueue, JobValue, PortSettings, QueuePeer, QueueSpec } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';
import { missingRedis, startRedis } from './redis.ts';

export const bullmq: QueuePeer = bullmqPeer('bullmq', 'everysec');
export const bullmqAlways: QueuePeer = bullmqPeer('bullmq-always', 'always');

function bullmqPeer(name: string, appendfsync: 'everysec' | 'always'): QueuePeer {
  return {
    name,
    missing: async (tools) => [...missingRedis(), ...tools.missingPackages(['bullmq', 'ioredis'])],
    async start(context, tools, dir, env) {
      const { settings, ...server } = await startRedis(context, dir, appendfsync, env);
      return {
        ...server,
        clients: [{ label: `BullMQ ${tools.packageVersion('bullmq')}`, driver: 'bullmq', settings }],
      };
    },
  };
}

// The types of the library that are used here.
interface Connected {
  on(event: 'error', listener: (error: Error) => void): void;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}
interface Queue extends Connected {
  add(name: string, data: JobValue, options: object): Promise<unknown>;
  addBulk(jobs: readonly object[]): Promise<unknown>;
  obliterate(): Promise<void>;
}
interface Library {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly Worker: new (
    name: string,
    handler: (job: { data: JobValue }) => Promise<unknown>,
    options: object,
  ) => Connected;
}

export async function openBullmq({ port }: PortSettings, tools: PeersDir): Promise<Driver> {
  const library = await tools.load<Library>('bullmq');
  return {
    // A queue is created by its first job.
    createTopic: async () => undefined,
    openQueue: (spec) => openQueue(library, port, spec),
    close: async () => undefined,
  };
}

async function openQueue(library: Library, port: number, spec: QueueSpec): Promise<JobQueue> {
  const { name, jobs, handlers, clients = 1 } = spec;
  const connection = { host: '127.0.0.1', port };
  const errors: Error[] = [];
  const ready = async <T extends Connected>(part: T): Promise<T> => {
    part.on('error', (error) => errors.push(error));
    await part.waitUntilReady();
    return part;
  };
  const queues = await Promise.all(
    Array.from({ length: clients }, () => ready(new library.Queue(name, { connection }))),
  );
  const options = (): object => (jobs === 'named' ? { jobId: randomUUID() } : { removeOnComplete: jobs === 'plain' });
  let worker: Connected | undefined;
  return {
    add: (value, client) => queues[client]!.add('job', value, options()),
    addAll: (values) => queues[0]!.addBulk(values.map((data) => ({ name: 'job', data, opts: options() }))),
    async work(handler) {
      const settings = { connection, concurrency: handlers };
      worker = await ready(new library.Worker(name, async ({ data }) => handler(data), settings));
    },
    async drain() {
      await worker?.close();
      if (errors.length > 0) throw errors[0];
    },
    async remove() {
      await queues[0]!.obliterate();
      await Promise.all(queues.map((queue) => queue.close()));
    },
  };
}
