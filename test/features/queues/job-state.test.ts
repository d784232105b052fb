/** Lists, counts, drops, ages and metrics agree on the state and the due time of a job. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, type QueueSpec, Reject, utf8 } from '../../../src/client/index.ts';
import type { JobState } from '../../../src/protocol/index.ts';
import { type TestBrokerOptions, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const forever = (): Promise<never> => new Promise(() => {});

async function scene(settings: Partial<QueueSpec> = {}, options?: TestBrokerOptions) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', streams: true });
  await admin.ensureQueue({ topic: 'mails', name: 'send', backoffMs: [DAY_MS], steps: true, ...settings });
  const mails = client.topic('mails', utf8);
  const info = async () => (await admin.describeQueue('mails', 'send')).partitions[0]!;
  const get = (path: string): Promise<Response> => fetch(new URL(path, broker.url!.replace(/^ws/, 'http')));
  return {
    broker,
    admin,
    mails,
    info,
    get,
    remind: async (afterMs = DAY_MS) => (await mails.enqueue({ value: 'renew' }, { afterMs })).id,
    list: async (state: JobState) => (await listOf(admin.listJobs('mails', 'send', { state }))).map(({ job }) => job),
    hours: async () => Math.round((await info()).oldestSeconds! / 3_600),
    metric: async (name: string) =>
      Number(
        new RegExp(`^logdrive_queue_${name}\\{.*"send".* (\\S+)$`, 'm').exec(await (await get('/metrics')).text())?.[1],
      ),
    /** Runs the handler once. The worker then leaves, unless the handler never ends. */
    async once(handler: (job: Job<string, string>) => unknown) {
      const worker = mails.queue('send').work(handler, { concurrency: 1 });
      await sleep(1_000);
      if (handler !== forever) await worker.drain();
    },
  };
}

describe('a delayed job is postponed from its acknowledgment on', () => {
  test('in lists, counts and metrics', async () => {
    const { remind, list, info, metric, get } = await scene({}, { listen: true });
    const first = await remind();
    expect(await list('postponed')).toEqual([first]);
    await remind();
    expect(await list('waiting')).toEqual([]);
    await remind();
    expect((await info()).jobs).toEqual({ waiting: 0, running: 0, postponed: 3, dead: 0 });
    await remind();
    expect(await metric('waiting')).toBe(0);
    const status = await get(`/v1/topics/mails/queues/send/result?job=${await remind()}`);
    expect(await status.json()).toMatchObject({ state: 'postponed' });
  });

  test('in a search', async () => {
    const { admin, mails } = await scene();
    await mails.append({ key: 'cart', value: 'plain' });
    await mails.enqueue({ key: 'cart', name: 'cart', value: 'renew' }, { afterMs: DAY_MS, replace: true });
    const found = await listOf(admin.findJobs('mails', 'send', 'cart'));
    expect(found.map(({ state }) => state)).toEqual(['postponed', 'waiting']);
  });

  test.each<[string, Partial<QueueSpec>]>([
    ['a queue', {}],
    ['a paused queue', { paused: true }],
  ])('in the drops of %s', async (_, settings) => {
    const { admin, remind, list } = await scene(settings);
    const [, kept] = [await remind(0), await remind()];
    expect(await admin.dropJobs('mails', 'send', { state: 'waiting' })).toBe(1);
    expect(await list('postponed')).toEqual([kept]);
    await remind();
    expect(await admin.dropJobs('mails', 'send', { state: 'postponed' })).toBe(2);
  });

  test('in the drops of a restored queue that is paused', async () => {
    const { admin, remind } = await scene();
    await admin.run('createQueue', { topic: 'mails', queue: 'copy', paused: true, originalPartitions: 1 });
    expect(await admin.dropJobs('mails', 'copy', { job: await remind(), state: 'waiting' })).toBe(0);
    await Promise.all([remind(0), remind()]);
    expect(await admin.dropJobs('mails', 'copy', { state: 'waiting' })).toBe(1);
  });

  test('while more of them arrive during a drop', async () => {
    const { admin, remind, list } = await scene({}, { nodes: 3 });
    const reminders = Array.from({ length: 100 }, (_, at) => sleep(at / 4).then(() => remind()));
    for (let round = 0; round < 30; round += 1)
      expect(await admin.dropJobs('mails', 'send', { state: 'waiting' })).toBe(0);
    await Promise.all(reminders);
    expect(await list('postponed')).toHaveLength(100);
  });
});

describe('the age of a job counts from its due time', () => {
  test.each<[string, (job: Job<string, string>) => unknown]>([
    ['a postponement', (job) => job.postpone({ afterMs: DAY_MS })],
    ['a sleep', (job) => job.sleep('pause', DAY_MS)],
  ])('after %s', async (_, handler) => {
    const { broker, remind, once, hours } = await scene();
    await remind(0);
    await once(handler);
    await broker.advance(DAY_MS / 2);
    expect(await hours()).toBe(0);
    await broker.advance(DAY_MS / 2 + 2 * HOUR_MS);
    expect(await hours()).toBe(2);
    await once(forever);
    expect(await hours()).toBe(2);
  });

  test('and grows while it keeps failing', async () => {
    const { broker, remind, once, hours } = await scene({ backoffMs: [HOUR_MS], maxDeliveries: 100 });
    await remind(DAY_MS);
    await broker.advance(DAY_MS);
    for (const expected of [1, 2, 3]) {
      await broker.advance(HOUR_MS);
      await once(() => Promise.reject(new Error('no mail server')));
      expect(await hours()).toBe(expected);
    }
  });

  test('which a sleep resets, unlike a failure', async () => {
    const { broker, remind, once, hours } = await scene({ backoffMs: [HOUR_MS] });
    const fail = (): Promise<never> => Promise.reject(new Error('no mail server'));
    await remind(0);
    await once(fail);
    await broker.advance(HOUR_MS);
    await once((job) => job.sleep('pause', DAY_MS));
    expect(await hours()).toBe(0);
    await broker.advance(DAY_MS + 2 * HOUR_MS);
    await once(fail);
    expect(await hours()).toBe(2);
    await broker.advance(HOUR_MS);
    await once(forever);
    expect(await hours()).toBe(3);
  });

  test('after a delay', async () => {
    const { broker, remind, once, hours } = await scene();
    await remind(30 * DAY_MS);
    await remind(DAY_MS);
    await broker.advance(DAY_MS + 2 * HOUR_MS);
    expect(await hours()).toBe(2);
    await once(forever);
    expect(await hours()).toBe(2);
  });

  test.each(['redrive', 'run'])('after a %s', async (how) => {
    const { broker, admin, remind, once, hours } = await scene();
    const job = await remind(0);
    await once(() => Promise.reject(how === 'run' ? new Error('busy') : new Reject('no address')));
    await broker.advance(DAY_MS / 2);
    await (how === 'run' ? admin.runJob('mails', 'send', job) : admin.redriveQueue('mails', 'send'));
    expect(await hours()).toBe(0);
    await broker.advance(2 * HOUR_MS);
    expect(await hours()).toBe(2);
    await once(forever);
    expect(await hours()).toBe(2);
  });

  test('although a job with a lower offset became due later', async () => {
    const { broker, remind, hours } = await scene();
    await Promise.all([remind(4 * HOUR_MS), remind(0)]);
    await broker.advance(5 * HOUR_MS);
    expect(await hours()).toBe(5);
  });
});

test('the counts by state have due jobs as waiting, and the other metrics and fields do not', async () => {
  const { broker, admin, remind, info, metric, get } = await scene({}, { listen: true });
  for (const afterMs of [0, HOUR_MS, HOUR_MS, DAY_MS]) await remind(afterMs);
  expect((await info()).jobs).toMatchObject({ waiting: 1, postponed: 3 });
  await broker.advance(2 * HOUR_MS);
  expect([await metric('waiting'), await metric('lag_records'), await metric('open')]).toEqual([3, 1, 3]);
  const jobs = { waiting: 3, running: 0, postponed: 1, dead: 0 };
  expect((await admin.run('overview', {})).queues).toMatchObject([{ waiting: 1, postponed: 3, jobs }]);
  expect(await (await get('/v1/overview')).json()).toMatchObject({ queues: [{ jobs }] });
});
