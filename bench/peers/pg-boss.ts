/**
 * pg-boss on one PostgreSQL. By default, a worker fetches one job every two seconds. So the loads use the options that
 * pg-boss documents for speed: LISTEN/NOTIFY, the shortest polling interval, `burstWhenBatchFull`, a table for the
 * queue alone, and a `batchSize` of as many jobs as the load has handlers.
 */
import { randomUUID } from 'node:crypto';
import type { Driver, JobQueue, JobValue, PortSettings, QueuePeer, QueueSpec } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';
import { missingPostgres, POSTGRES_USER, startPostgres } from './postgres.ts';

const FAST_POLLING = { pollingIntervalSeconds: 0.5, notifyPollingIntervalSeconds: 0.5, burstWhenBatchFull: true };

export const pgBoss: QueuePeer = {
  name: 'pg-boss',
  missing: async (tools) => [...missingPostgres(), ...tools.missingPackages(['pg-boss'])],
  async start(context, tools, dir, env) {
    const { settings, ...server } = await startPostgres(context, dir, env);
    const label = `pg-boss ${tools.packageVersion('pg-boss')}`;
    return { ...server, clients: [{ label, driver: 'pg-boss', settings }] };
  },
};

// The types of the library that are used here.
interface Job {
  readonly id: string;
  readonly data: JobValue;
}
interface Boss {
  on(event: 'error', listener: (error: Error) => void): void;
  start(): Promise<unknown>;
  stop(options: { graceful: boolean }): Promise<void>;
  createQueue(name: string, options: object): Promise<void>;
  deleteQueue(name: string): Promise<void>;
  send(name: string, data: JobValue, options: object): Promise<unknown>;
  insert(name: string, jobs: readonly object[]): Promise<unknown>;
  work(name: string, options: object, handler: (jobs: readonly Job[]) => Promise<unknown>): Promise<string>;
  notifyWorker(id: string): void;
  offWork(name: string): Promise<void>;
}
interface Library {
  readonly PgBoss: new (options: object) => Boss;
}

export async function openPgBoss({ port }: PortSettings, tools: PeersDir): Promise<Driver> {
  const library = await tools.load<Library>('pg-boss');
  return {
    // pg-boss has queues only.
    createTopic: async () => undefined,
    openQueue: (spec) => openQueue(library, port, spec),
    polls: true,
    close: async () => undefined,
  };
}

async function openQueue(library: Library, port: number, spec: QueueSpec): Promise<JobQueue> {
  const { name, jobs, handlers, clients = 1 } = spec;
  const errors: Error[] = [];
  const start = async (options: object): Promise<Boss> => {
    const boss = new library.PgBoss({ host: '127.0.0.1', port, user: POSTGRES_USER, database: 'postgres', ...options });
    boss.on('error', (error) => errors.push(error));
    await boss.start();
    return boss;
  };
  const worker = await start({ useListenNotify: true });
  await worker.createQueue(name, { notify: true, partition: true });
  const producers = await Promise.all(
    Array.from({ length: clients }, () => start({ supervise: false, schedule: false })),
  );
  const options = (): object => (jobs === 'named' ? { id: randomUUID() } : {});
  let workerId = '';
  return {
    wake: () => worker.notifyWorker(workerId),
    add: (value, client) => producers[client]!.send(name, value, options()),
    addAll: (values) =>
      producers[0]!.insert(
        name,
        values.map((data) => ({ data, ...options() })),
      ),
    async work(handler) {
      // Without `perJobResults`, the results of a batch are not stored.
      const settings = { ...FAST_POLLING, batchSize: handlers, perJobResults: jobs !== 'plain' };
      const run = async ({ id, data }: Job): Promise<object> => ({
        id,
        status: 'completed',
        output: await handler(data),
      });
      workerId = await worker.work(name, settings, (batch) => Promise.all(batch.map(run)));
    },
    async drain() {
      await worker.offWork(name);
      if (errors.length > 0) throw errors[0];
    },
    async remove() {
      await worker.deleteQueue(name);
      await Promise.all([worker, ...producers].map((boss) => boss.stop({ graceful: false })));
    },
  };
}
