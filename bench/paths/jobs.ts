/** Work queues and stored schedules: lookups and lists beside a backlog, failures, turns among keys, and runs. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { Reject, utf8 } from '../../src/client/index.ts';
import { forEachBelow, Settled } from '../peers/pace.ts';
import { appendBacklog, listsOf, nearSite, type Path, type PathContext, range, type Site, timed } from './path.ts';

const TOPIC = 'jobs';
const QUEUE = 'work';
const BACKLOG = 100_000;
const STEPS = 10;
const CALLS_IN_FLIGHT = 128;
const DAY_MS = 24 * 3_600_000;

/** @param store Stores the jobs. It returns a function that looks one of them up, and checks the result. */
function lookups(name: string, store: (site: Site, backlog: number) => Promise<() => Promise<void>>): Path {
  return {
    name,
    item: 'lookup',
    async prepare(context) {
      const site = await nearSite(context);
      const lookUp = await store(site, context.scaled(BACKLOG));
      const count = context.scaled(50);
      return () => timed(site, count, () => forEachBelow(count, 1, lookUp));
    },
  };
}

const byName = lookups('job-by-name', async ({ client }, backlog) => {
  const queue = await client.queue<number>(TOPIC);
  for (const list of listsOf(range(backlog), 100)) {
    await queue.enqueue(list.map((value) => ({ name: `job-${value}`, value })));
  }
  return async () => {
    const name = `job-${Math.floor(Math.random() * backlog)}`;
    assert.equal((await queue.getJob({ name }))?.name, name);
  };
});

/** Stores a dead job with steps under the key `oldest`, and then a backlog. @returns the id of the dead job. */
async function storeDeadJob(site: Site, backlog: number): Promise<string> {
  await site.cluster.createTopic(TOPIC);
  await site.client.admin.ensureQueue({ topic: TOPIC, name: QUEUE, steps: true });
  const topic = site.client.topic(TOPIC, utf8);
  await topic.append({ key: 'oldest', value: 'fails after its steps' });
  const failed = Promise.withResolvers<string>();
  const worker = topic.queue(QUEUE).work(
    async (job) => {
      for (const step of range(STEPS)) await job.step(`step ${step}`, () => ({ step }));
      throw new Reject('no address');
    },
    { onFailed: ({ id }) => failed.resolve(id) },
  );
  const id = await failed.promise;
  await worker.drain();
  await appendBacklog(site, TOPIC, backlog, (at) => `order-${at}`);
  return id;
}

const byId = lookups('job-by-id', async (site, backlog) => {
  const id = await storeDeadJob(site, backlog);
  return async () => assert.ok((await site.client.admin.getJob(TOPIC, QUEUE, id)).steps!.length > STEPS);
});

const byKey = lookups('job-by-key', async (site, backlog) => {
  const id = await storeDeadJob(site, backlog);
  return async () => assert.equal((await site.client.admin.getJob(TOPIC, QUEUE, { key: 'oldest' })).job, id);
});

/** Lists the newest tenth of the jobs with their values, as an admin page does. */
function lists(state: 'waiting' | 'completed'): Path {
  return {
    name: `list-${state}`,
    item: 'job',
    async prepare(context) {
      const site = await nearSite(context);
      const queue = await site.client.queue<string>(TOPIC);
      const count = context.scaled(1_000);
      const { value } = context.events[0]!;
      for (const list of listsOf(range(10 * count), 250)) await queue.enqueue(list.map(() => ({ value })));
      if (state === 'completed') {
        const settled = new Settled();
        const worker = queue.work(() => undefined, { concurrency: 100, onCompleted: () => settled.add() });
        await settled.all(10 * count);
        await worker.drain();
      }
      return () =>
        timed(site, count, async () => {
          const jobs = await Array.fromAsync(queue.listJobs({ state, values: true, newest: true, count }));
          assert.equal(jobs.filter((job) => job.value === value).length, count);
        });
    },
  };
}

/** Each job fails once with a stack of 4 KB, and then waits for its retry. */
const failures: Path = {
  name: 'job-failure',
  item: 'job',
  async prepare(context) {
    const site = await nearSite(context);
    await site.cluster.createTopic(TOPIC);
    await site.client.admin.ensureQueue({ topic: TOPIC, name: QUEUE, backoffMs: [DAY_MS] });
    const queue = site.client.topic(TOPIC).queue(QUEUE);
    const count = context.scaled(10_000);
    const fail = ({ id }: { readonly id: string }): never => {
      const message = `job ${id} has failed`;
      throw Object.assign(new Error(message), { stack: message.padEnd(4_096, ' at handle (worker.js:1:1)') });
    };
    return async () => {
      await appendBacklog(site, TOPIC, count);
      return timed(site, count, async () => {
        const failed = new Settled();
        const worker = queue.work(fail, { concurrency: 100, onFailed: () => failed.add() });
        await failed.all(count);
        await worker.drain();
      });
    };
  },
};

/** From the append of a single job to its start, while the worker is busy with the backlog of another key. */
const turns: Path = {
  name: 'job-turn',
  item: 'job',
  async prepare(context) {
    const site = await nearSite(context);
    const { client } = site;
    await site.cluster.createTopic(TOPIC);
    await client.admin.ensureQueue({ topic: TOPIC, name: QUEUE, share: 'key' });
    const topic = client.topic(TOPIC, utf8);
    const count = context.scaled(50);
    let keys = 0;
    return async () => {
      await appendBacklog(site, TOPIC, 2_000 * count, () => 'busy');
      let started = Promise.withResolvers<void>();
      const worker = topic.queue(QUEUE).work(({ value }) => (value === 'single' ? started.resolve() : delay(5)), {
        concurrency: 20,
      });
      const cost = await timed(site, count, async () => {
        for (const _ of range(count)) {
          started = Promise.withResolvers();
          await Promise.all([topic.append({ key: `customer-${keys++}`, value: 'single' }), started.promise]);
        }
      });
      await worker.drain();
      const { partitions } = await client.admin.describeQueue(TOPIC, QUEUE);
      assert.notEqual(partitions[0]!.lag, 0, 'The backlog ended before the measurement did.');
      return cost;
    };
  },
};

interface Schedules {
  readonly site: Site;
  readonly count: number;
  /** Stores or replaces all schedules, so that they are due in the second of `atMs`. */
  storeAll(atMs: number): Promise<void>;
}

async function schedules(context: PathContext): Promise<Schedules> {
  const site = await nearSite(context);
  await site.cluster.createTopic(TOPIC);
  const count = context.scaled(5_000);
  const storeAll = (atMs: number): Promise<void> => {
    // Tokyo has no daylight saving time, so its time of day can be computed here.
    const at = new Date(atMs + 9 * 3_600_000);
    const cron = `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} * * *`;
    return forEachBelow(count, CALLS_IN_FLIGHT, (user) => {
      const name = `user-${user}`;
      return site.client.admin.storeSchedule(name, { cron, timeZone: 'Asia/Tokyo' }, { topic: TOPIC, value: name });
    });
  };
  return { site, count, storeAll };
}

const storedSchedules: Path = {
  name: 'schedule-store',
  item: 'schedule',
  async prepare(context) {
    const { site, count, storeAll } = await schedules(context);
    return () => timed(site, count, () => storeAll(Date.now() + DAY_MS / 2));
  },
};

/** All schedules are due in the same second. */
const runs: Path = {
  name: 'schedule-run',
  item: 'run',
  async prepare(context) {
    const { site, count, storeAll } = await schedules(context);
    const { cluster } = site;
    const { micros } = await timed(site, 1, () => storeAll(Date.now() + DAY_MS / 2));
    let stored = 0;
    return async () => {
      const dueMs = 1_000 * Math.ceil((Date.now() + 2 * (micros / 1_000)) / 1_000 + 2);
      await storeAll(dueMs);
      assert.ok(Date.now() < dueMs, 'The schedules came due before all were stored. Is the machine idle?');
      await delay(dueMs - Date.now());
      stored += count;
      const cost = await timed(site, count, () => cluster.caughtUp(cluster.nodes[0]!, TOPIC, stored, 300_000));
      await cluster.checkTail(TOPIC, stored);
      return cost;
    };
  },
};

export const JOB_PATHS: readonly Path[] = [
  byName,
  byId,
  byKey,
  lists('waiting'),
  lists('completed'),
  failures,
  turns,
  storedSchedules,
  runs,
];
