// @module-tag slow
/** Every option of a job in every setting: it works, or is refused with its cause. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { utf8, type WorkQueue } from '../../../src/client/index.ts';
import { JOB_OPTION_NAMES } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';
import { COARSE_TICKS, startNodesWith } from '../support/node-options.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const name = 'order-7';

type Fields = Record<string, unknown>;
type Handler = Parameters<WorkQueue<string, string>['work']>[0];
type Scene = Awaited<ReturnType<typeof sceneOf>>;

interface Row {
  readonly topic?: Fields;
  readonly queue?: Fields;
  /** What every job has. */
  readonly job?: Fields;
  readonly codec?: Fields;
  prepare?(scene: Scene): Promise<unknown>;
  /** Adds a job in another way than enqueue(). */
  add?(scene: Scene, job: Fields): Promise<unknown>;
  /** Happens to the added jobs before a worker sees them. */
  meanwhile?(scene: Scene): Promise<unknown>;
}

async function sceneOf(row: Row) {
  startNodesWith(COARSE_TICKS);
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', ...row.topic });
  await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, history: true, ...row.queue });
  const mails = client.topic('mails', { ...utf8, ...row.codec });
  const queue = mails.queue('send');
  const [added, ran] = [[] as Fields[], [] as string[]];
  const scene = {
    broker,
    client,
    admin,
    mails,
    queue,
    ran,
    key: row.job?.key as string | undefined,
    added,
    add(fields: Fields): Promise<unknown> {
      const job = { ...row.job, ...fields };
      added.push(job);
      return row.add?.(scene, job) ?? mails.enqueue(job as never);
    },
    /** Runs the jobs that are due, one at a time. */
    async work(handler?: Handler): Promise<void> {
      await row.meanwhile?.(scene);
      const handle: Handler = (job) => {
        ran.push(job.value);
        return handler?.(job);
      };
      queue.work(handle, { concurrency: 1, onFailed: () => {} });
      await broker.idle();
    },
    async pass(ms: number): Promise<void> {
      await broker.advance(ms);
      await broker.idle();
    },
  };
  await row.prepare?.(scene);
  return scene;
}

const COLUMNS = {
  async name({ add, work, pass, ran }: Scene) {
    await add({ name, value: 'first' });
    await add({ name, value: 'duplicate' });
    const names: unknown[] = [];
    await work((job) => void names.push(job.name));
    await add({ name, value: 'again' });
    await pass(0);
    expect([ran, names]).toEqual([
      ['first', 'again'],
      [name, name],
    ]);
  },
  async keepNameMs({ add, work, pass, ran }: Scene) {
    const kept = { name, keepNameMs: 30 * DAY_MS };
    await add({ ...kept, value: 'first' });
    await work();
    await pass(29 * DAY_MS);
    await add({ ...kept, value: 'duplicate' });
    await pass(2 * DAY_MS);
    await add({ ...kept, value: 'again' });
    await pass(0);
    expect(ran).toEqual(['first', 'again']);
  },
  async replace({ add, work, ran }: Scene) {
    await add({ name, value: 'old' });
    await add({ name, value: 'new', replace: true });
    await work();
    expect(ran).toEqual(['new']);
  },
  async delay({ add, work, pass, ran }: Scene) {
    // Only a job can wait for more than 90 days.
    await add({ value: 'in 100 days', afterMs: 100 * DAY_MS });
    await add({ value: 'in a month', at: new Date(Date.now() + 30 * DAY_MS) });
    await add({ value: 'now' });
    await work();
    await pass(25 * DAY_MS);
    expect(ran).toEqual(['now']);
    await pass(70 * DAY_MS);
    expect(ran).toEqual(['now', 'in a month']);
    await pass(6 * DAY_MS);
    expect(ran).toEqual(['now', 'in a month', 'in 100 days']);
  },
  async priority({ add, work, ran }: Scene) {
    for (const priority of [0, 1, 31, 7]) await add({ value: `${priority}`, priority });
    await work();
    expect(ran).toEqual(['31', '7', '1', '0']);
  },
  async 'own retries'({ admin, add, work, pass, ran }: Scene) {
    await add({ value: 'fails', maxDeliveries: 2, backoffMs: [10 * MINUTE_MS] });
    await work(() => Promise.reject(new Error('the mail server is down')));
    await pass(8 * MINUTE_MS);
    expect(ran).toHaveLength(1);
    for (let round = 0; round < 3; round += 1) await pass(10 * MINUTE_MS);
    expect(ran).toHaveLength(2);
    expect(await listOf(admin.listJobs('mails', 'send', { state: 'dead' }))).toMatchObject([{ deliveries: 2 }]);
  },
  async 'all options, with steps and a result'({ queue, add, work, pass, ran, key = '"ann"' }: Scene) {
    const options = { key, name, keepNameMs: DAY_MS, priority: 2, maxDeliveries: 2, backoffMs: [HOUR_MS] };
    await add({ ...options, value: 'old', afterMs: 10 * DAY_MS });
    await add({ ...options, value: 'new', afterMs: 20 * DAY_MS, replace: true });
    await add({ ...options, value: 'duplicate' });
    const [steps, ids] = [[] as string[], new Set<string>()];
    await work(async (job) => {
      ids.add(job.id);
      await job.step('charge', () => void steps.push('charge'));
      await job.sleep('rest', 20 * DAY_MS);
      await job.step('ship', () => void steps.push('ship'));
      return 'sent';
    });
    await pass(12 * DAY_MS);
    expect(ran).toEqual([]);
    for (let round = 0; round < 3; round += 1) await pass(10 * DAY_MS + HOUR_MS);
    expect([ran, steps, ids.size]).toEqual([['new', 'new'], ['charge', 'ship'], 1]);
    expect(await queue.result({ name, key })).toBe('sent');
  },
};

const key = 'ann';

/** Time passes until retention has removed all that it can. */
function retained(retention: Fields): Row {
  return {
    topic: { retention },
    async meanwhile({ broker }) {
      for (let round = 0; round < 3; round += 1) await broker.advance(DAY_MS);
    },
  };
}

async function throughOutbox({ client, mails }: Scene, job: Fields): Promise<void> {
  await using outbox = client.outbox('orders', { check: () => 'commit' });
  await (await outbox.prepare({ topic: mails, ...job } as never)).commit();
}

async function throughSchedule({ broker, client, mails, added }: Scene, job: Fields): Promise<void> {
  const schedule = await client.schedule(`job-${added.length}`, { everyMs: 10_000 }, { topic: mails, ...job } as never);
  await broker.advance(10_000);
  await schedule.stop();
}

const ROWS: Record<string, Row> = {
  'a topic without streams': {},
  'a topic with streams': { topic: { streams: true } },
  'a key on a topic with streams': { topic: { streams: true }, job: { key } },
  'added partitions': { job: { key }, prepare: ({ admin }) => admin.setPartitions('mails', 3, { anyOrder: true }) },
  'a key': { job: { key } },
  perKey: { queue: { perKey: 1 }, job: { key } },
  ratePerKey: { queue: { ratePerKey: 1_000 }, job: { key } },
  share: { queue: { share: 'key' }, job: { key } },
  order: { queue: { order: 'key' }, job: { key } },
  concurrency: { queue: { concurrency: 1 } },
  'retries per step, and a budget for crashes': { queue: { retries: 'step', maxCrashes: 2 } },
  'a second queue': {
    async prepare({ admin, mails }) {
      await admin.ensureQueue({ topic: 'mails', name: 'audit' });
      mails.queue('audit').work(() => {});
    },
  },
  'a queue that is created later': {
    async meanwhile({ admin }) {
      await admin.deleteQueue('mails', 'send');
      await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, history: true, from: 'earliest' });
    },
  },
  'a restart': {
    async meanwhile({ broker, admin }) {
      await admin.snapshot('mails', 0);
      await broker.kill('n1');
      await broker.restart();
    },
  },
  'a list': { add: ({ mails }, job) => mails.enqueue([job as never]) },
  'an outbox': { add: throughOutbox },
  'an outbox on a topic with streams': { topic: { streams: true }, add: throughOutbox },
  'a schedule': { add: throughSchedule },
  maxAgeMs: retained({ maxAgeMs: HOUR_MS }),
  settled: retained({ settled: true }),
  'a codec with decodeKey()': {
    codec: { decodeKey: (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString()) },
  },
};

describe.each(Object.entries(ROWS))('%s', (_, row) => {
  test.each(Object.keys(COLUMNS) as (keyof typeof COLUMNS)[])('%s', async (column) => {
    await COLUMNS[column](await sceneOf(row));
  });
});

describe('a refusal names the combination, and enqueues nothing', () => {
  const value = 'refused';
  const refusals: [string, Fields, RegExp][] = [
    ['replace without a name', { replace: true }, /replace needs the name/],
    ['keepNameMs without a name', { keepNameMs: 1 }, /keepNameMs needs the name/],
    ['afterMs with at', { afterMs: 1, at: 1 }, /afterMs or at, not both/],
    ['a delay beyond ten years', { afterMs: 11 * 365 * DAY_MS }, /at most ten years/],
    ['a priority beyond 31', { priority: 32 }, /priority is a whole number from 0 to 31/],
    ['a name with a very long key', { name, key: 'k'.repeat(513) }, /key of a named job has 1 to 512 bytes/],
  ];
  const ways: Record<string, Row['add']> = {
    alone: undefined,
    'in a list': ({ mails }, job) => mails.enqueue([{ value: 'valid' }, job as never]),
    'in an outbox': throughOutbox,
  };
  describe.each(Object.entries(ways))('%s', (_, add) => {
    test.each(refusals)('%s', async (_, job, message) => {
      const scene = await sceneOf(add === undefined ? {} : { add });
      await expect(scene.add({ ...job, value })).rejects.toThrow(message);
      expect(await scene.mails.tail()).toMatchObject({ offset: 0 });
    });
  });

  test.each<[string, (mails: Scene['mails'], job: never) => Promise<unknown>]>([
    ['append()', (mails, job) => mails.append(job)],
    ['appendBatch()', (mails, job) => mails.appendBatch([job])],
    ['appendLater()', (mails, job) => mails.appendLater(job, { afterMs: 1 })],
  ])('any option in %s', async (_, call) => {
    const { mails } = await sceneOf({});
    for (const option of JOB_OPTION_NAMES) {
      await expect(call(mails, { value, [option]: 1 } as never)).rejects.toThrow(`A record has no field "${option}"`);
    }
  });

  test('added partitions while a name is taken', async () => {
    const { admin, add, work } = await sceneOf({});
    await add({ name, value });
    await expect(admin.setPartitions('mails', 2)).rejects.toThrow(/name/);
    await work();
    await admin.setPartitions('mails', 2);
  });
});

describe('a job with options', () => {
  const reminder = { name, key, value: 'reminder', afterMs: 30 * DAY_MS, priority: 1 };

  test.each([{ perKey: 1 }, { order: 'key' }])('shares the rule %o with the other jobs of its key', async (queue) => {
    const scene = await sceneOf({ queue, job: { key } });
    for (const job of [{ name: 'a' }, { name: 'b', priority: 1 }, { afterMs: 1_000 }, {}]) {
      await scene.add({ ...job, value: 'job' });
    }
    await scene.broker.advance(1_000);
    const running: number[] = [];
    let count = 0;
    const handler = async (): Promise<void> => {
      running.push(++count);
      await sleep(100);
      count -= 1;
    };
    scene.queue.work(handler, { concurrency: 4 });
    await scene.broker.idle();
    expect(running).toEqual([1, 1, 1, 1]);
  });

  test('is not replaced by an older transaction that commits late', async () => {
    const { client, mails, add, work, pass, ran } = await sceneOf({});
    await using outbox = client.outbox('orders', { check: () => 'commit' });
    const older = await outbox.prepare({ topic: mails, ...reminder, value: 'older' });
    await add(reminder);
    await older.commit();
    await work();
    await pass(31 * DAY_MS);
    expect(ran).toEqual(['reminder']);
  });

  test.each([{ maxAgeMs: DAY_MS }, { maxRecords: 10 }, { settled: true }, { maxBytes: 64 * 1024 }])(
    'outlives the finished traffic that the retention %o removes',
    async (retention) => {
      startNodesWith({ segmentBytes: 1024 * 1024, batchBytesMax: 512 * 1024, recordBytesMax: 256 * 1024 });
      const { mails, add, work, pass, ran } = await sceneOf({ topic: { retention } });
      await add(reminder);
      await work();
      // A size limit removes only full segments.
      const value = 'x'.repeat('maxBytes' in retention ? 16_000 : 1);
      for (let round = 0; round < 12; round += 1) {
        for (let job = 0; job < 6; job += 1) await add({ value });
        await pass(6 * HOUR_MS);
      }
      expect((await mails.tail()).earliest).toBeGreaterThan(30);
      expect(await add(reminder)).toMatchObject({ isNew: false });
      await pass(30 * DAY_MS);
      expect(ran.filter((each) => each !== value)).toEqual(['reminder']);
    },
  );

  test('frees its name when it is canceled', async () => {
    const { admin, add, queue } = await sceneOf({});
    await add(reminder);
    expect(await admin.dropJobs('mails', 'send', { name, key })).toBe(1);
    await expect(queue.result({ name, key })).rejects.toMatchObject({ code: 'JOB_FAILED' });
    expect(await add(reminder)).toMatchObject({ isNew: true });
  });

  test('frees its name when it dies, and runs again after a redrive', async () => {
    const { admin, add, work, pass, ran } = await sceneOf({});
    await add({ name, value: 'dies', maxDeliveries: 1 });
    await work(() => (ran.length === 1 ? Promise.reject(new Error('no address')) : undefined));
    await pass(MINUTE_MS);
    expect(await add({ name, value: 'successor', afterMs: DAY_MS })).toMatchObject({ isNew: true });
    await admin.redriveQueue('mails', 'send');
    await pass(0);
    expect(await admin.getJob('mails', 'send', { name })).toMatchObject({ state: 'postponed' });
    await pass(DAY_MS);
    expect(ran).toEqual(['dies', 'dies', 'successor']);
  });

  test('starts early with runJob()', async () => {
    const { admin, add, work, pass, ran } = await sceneOf({ queue: { order: 'key' } });
    const { id } = (await add(reminder)) as { id: string };
    await work();
    await admin.runJob('mails', 'send', id);
    await pass(0);
    expect(ran).toEqual(['reminder']);
  });

  test.each([2_000, 12_000])('that replaces a job running for %i ms answers the waits that follow', async (ms) => {
    const { add, queue } = await sceneOf({});
    let isStarted = false;
    queue.work(async ({ value }) => {
      isStarted = true;
      await sleep(value === 'old' ? ms : 0);
      return value;
    });
    await add({ name, value: 'old' });
    await eventually(() => isStarted, { what: 'the start of the old job' });
    await add({ name, value: 'new', replace: true });
    expect(await queue.result({ name })).toBe('new');
  });

  test('that replaces a sleeping job begins with steps of its own', async () => {
    const { add, work, pass } = await sceneOf({});
    const steps: string[] = [];
    await add({ name, value: 'old' });
    await work(async (job) => {
      await job.step('charge', () => void steps.push(`charge ${job.value}`));
      await job.sleep('rest', DAY_MS);
      await job.step('ship', () => void steps.push(`ship ${job.value}`));
    });
    await add({ name, value: 'new', replace: true });
    await pass(0);
    await pass(2 * DAY_MS);
    expect(steps).toEqual(['charge old', 'charge new', 'ship new']);
  });

  test("survives ten steps that each fail once, with retries: 'step'", async () => {
    const { queue, add, work, pass } = await sceneOf({ queue: { retries: 'step' } });
    const failed = new Set<number>();
    await add({ name, value: 'long', maxDeliveries: 3, backoffMs: [MINUTE_MS] });
    await work(async (job) => {
      for (let step = 0; step < 10; step += 1) {
        await job.step(`step ${step}`, () => {
          if (failed.size === step && failed.add(step)) throw new Error('once');
        });
      }
      return job.deliveries;
    });
    for (let step = 0; step < 10; step += 1) await pass(2 * MINUTE_MS);
    expect(await queue.result({ name })).toBe(11);
  });

  test('finds its finished children again when it is retried', async () => {
    const { client, admin, add, work, pass } = await sceneOf({});
    await admin.createTopic({ name: 'parts' });
    await admin.ensureQueue({ topic: 'parts', name: 'make', history: true });
    const parts = client.topic('parts', utf8);
    const [made, results] = [[] as string[], [] as unknown[]];
    parts.queue('make').work(({ value }) => `part ${made.push(value)}`, { concurrency: 1 });
    await add({ value: 'parent', backoffMs: [HOUR_MS] });
    await work(async (job) => {
      const children = ['a', 'b'].map((value) => ({ value, name: `${job.id}/${value}`, keepNameMs: DAY_MS }));
      const enqueued = await parts.enqueue(children);
      results.push(await Promise.all(enqueued.map(({ id }) => parts.queue('make').result(id))));
      if (job.deliveries === 1) throw new Error('once');
    });
    await pass(2 * HOUR_MS);
    expect([made, results]).toEqual([['a', 'b'], Array(2).fill(['part 1', 'part 2'])]);
  });
});
