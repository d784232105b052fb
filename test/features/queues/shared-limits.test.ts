/** One topic reaches a limit that the topics of a node share, and the others keep working. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Broker, type BrokerOptions } from '../../../src/api/index.ts';
import type { MetricLabels, MetricName } from '../../../src/base/metrics.ts';
import { type QueueSpec, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

const MiB = 1024 * 1024;
const codeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => 'no error',
    ({ code }) => code,
  );

async function setUp(optionsOf: (nodeId: string) => Partial<BrokerOptions>, nodes: 1 | 3 = 1) {
  const used = new Map<string, number>();
  const { start } = Broker;
  const spy = vi.spyOn(Broker, 'start').mockImplementation((options, dependencies) => {
    const { metrics } = dependencies;
    const set = (name: MetricName, value: number, labels?: MetricLabels): void => {
      if (name === 'logdrive_limit_used_ratio') used.set(`${options.nodeId} ${labels?.limit}`, value);
      metrics.set(name, value, labels);
    };
    const watched = { add: metrics.add.bind(metrics), observe: metrics.observe.bind(metrics), set };
    return start({ ...options, ...optionsOf(options.nodeId) }, { ...dependencies, metrics: watched });
  });
  onTestFinished(() => spy.mockRestore());
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const queueOf = async (name: string, settings: Partial<QueueSpec> = { history: true }) => {
    const { id } = await admin.ensureTopic({ name });
    await admin.ensureQueue({ topic: name, name: 'run', ...settings });
    const topic = client.topic(name, utf8);
    const queue = topic.queue('run');
    let tail = 0;
    /** @returns the ids of the new jobs. */
    const add = async (length: number, value = ''): Promise<string[]> => {
      await topic.appendBatch(Array.from({ length }, () => ({ value })));
      return Array.from({ length }, () => `${id}-0-${tail++}`);
    };
    return {
      topic,
      queue,
      add,
      /** Runs jobs to their end, and waits for their history and the next look at the limit. */
      complete: async (length: number): Promise<string[]> => {
        const ids = await add(length);
        const worker = queue.work(() => 'done', { concurrency: 200 });
        await codeOf(queue.result(ids.at(-1)!));
        await worker.drain();
        await sleep(2_000);
        return ids;
      },
      retained: async () => (await listOf(admin.listJobs(name, 'run', { state: 'finished' }))).map(({ job }) => job),
    };
  };
  /** Adds streams until the topic refuses them. @returns the error. */
  const fillStreams = async (name: string): Promise<unknown> => {
    for (let from = 0; ; from += 4_000) {
      const records = Array.from({ length: 4_000 }, (_, at) => ({ key: `s${from + at}`, value: '' }));
      try {
        await client.topic(name, utf8).appendBatch(records);
      } catch (error) {
        return error;
      }
      await sleep(1_100);
    }
  };
  return { client, admin, queueOf, fillStreams, used: (limit: string, node = 'n1') => used.get(`${node} ${limit}`) };
}

describe('when history outgrows its share', () => {
  test('a quiet queue keeps its results, even those older than what the busy queue loses', async () => {
    const { queueOf, used } = await setUp(() => ({ historyStreamsMax: 100 }));
    const [busy, quiet] = [await queueOf('mails'), await queueOf('refunds')];
    const refunds = await quiet.complete(2);
    const mails = await busy.complete(90);
    expect(used('history')).toBe(0.92);
    for (let round = 0; round < 5; round += 1) {
      mails.push(...(await busy.complete(30)));
      refunds.push(...(await quiet.complete(1)));
    }
    expect(await quiet.retained()).toEqual(refunds.toReversed());
    expect(await busy.retained()).toEqual(mails.slice(-93).toReversed());
    expect(await codeOf(busy.queue.result(mails[0]!))).toBe('RESULT_UNAVAILABLE');
  });

  test('busy queues lose their results up to one cutoff time, and keep an equal part', async () => {
    const { queueOf } = await setUp(() => ({ historyStreamsMax: 90 }));
    const [early, late, quiet] = [await queueOf('early'), await queueOf('late'), await queueOf('quiet')];
    const counts = () => Promise.all([early, late, quiet].map(async ({ retained }) => (await retained()).length));
    await quiet.complete(1);
    await early.complete(45);
    await late.complete(54);
    expect(await counts()).toEqual([35, 54, 1]);
    await late.complete(20);
    expect(await counts()).toEqual([30, 59, 1]);
  });

  test('the steps of unfinished jobs stay, and cost a quiet queue nothing', async () => {
    const { admin, queueOf } = await setUp(() => ({ historyStreamsMax: 20 }));
    const [asleep, quiet] = [await queueOf('trials'), await queueOf('refunds')];
    const trials = await asleep.add(40);
    asleep.queue.work(async (job) => {
      await job.step('welcome', () => 1);
      await job.waitFor('approval');
    });
    await sleep(2_000);
    const refunds = await quiet.complete(10);
    await sleep(5_000);
    expect(await quiet.retained()).toEqual(refunds.toReversed());
    for (const job of trials) {
      expect((await admin.getJob('trials', 'run', job)).steps).toContainEqual(
        expect.objectContaining({ name: 'welcome' }),
      );
    }
  });

  test('a node that only follows the busy queue frees its memory there, and spares the queue that it leads', async () => {
    const { admin, queueOf, used } = await setUp((id) => ({ historyStreamsMax: id === 'n2' ? 80 : 10_000 }), 3);
    const [busy, quiet] = [await queueOf('mails'), await queueOf('refunds')];
    await admin.transferLeader('mails.steps', 0, 'n1');
    await admin.transferLeader('refunds.steps', 0, 'n2');
    const refunds = await quiet.complete(1);
    const mails = await busy.complete(200);
    refunds.push(...(await quiet.complete(1)));
    await sleep(3_000);
    const leaders = ['mails.steps', 'refunds.steps'].map(
      async (name) => (await admin.describeTopic(name)).partitions[0]!.leader,
    );
    expect(await Promise.all(leaders)).toEqual(['n1', 'n2']);
    expect(await quiet.retained()).toEqual(refunds.toReversed());
    expect(await busy.retained()).toEqual(mails.slice(-79).toReversed());
    expect(used('history', 'n2')).toBe(81 / 80);
  });
});

describe('when streams fill their memory', () => {
  /** Uses every feature that creates streams in a steps topic or an internal topic. */
  async function expectFeaturesWork({ client, admin, queueOf }: Awaited<ReturnType<typeof setUp>>): Promise<void> {
    const { topic, queue, add } = await queueOf('orders', { history: true, backoffMs: [10] });
    const [id] = await add(1);
    const worker = queue.work(
      (job) => (job.deliveries === 1 ? Promise.reject(new Error('busy')) : job.step('charge', () => 'paid')),
      { onFailed: () => undefined },
    );
    expect(await queue.result(id!)).toBe('paid');
    await worker.drain();
    await sleep(2_000);
    expect(await admin.getJob('orders', 'run', id!)).toMatchObject({ result: 'paid', attempts: [{}] });
    await topic.appendLater({ value: 'later' }, { afterMs: 86_400_000 });
    await (await client.outbox('shop', { check: () => 'commit' }).prepare([{ topic, value: 'a' }])).commit();
    let runs = 0;
    await client.schedule('report', { everyMs: 1_000 }, () => {
      runs += 1;
    });
    await eventually(() => runs > 1, { what: 'two scheduled runs' });
  }

  test.each(['chats', 'mails.steps', '.schedules'])('in %s, other topics and features have room', async (name) => {
    const scene = await setUp(() => ({ streamsBytesMax: MiB }));
    const { client, admin, fillStreams, queueOf, used } = scene;
    for (const topic of ['chats', 'feeds']) await admin.createTopic({ name: topic, streams: true });
    await queueOf('mails', { steps: true });
    await client.schedule('report', { everyMs: 3_600_000 }, () => undefined).then((schedule) => schedule.stop());
    const message = expect.stringContaining('streams.memoryBytes');
    expect(await fillStreams(name)).toMatchObject({ code: 'STREAMS_FULL', message });
    expect(used('streams.memoryBytes')).toBeGreaterThanOrEqual(1);
    await client.topic('feeds', utf8).stream('ann').append('hello');
    await expectFeaturesWork(scene);
  });

  test('in one topic after another, jobs and internal topics still have their reserves', async () => {
    const scene = await setUp(() => ({ streamsBytesMax: MiB }));
    for (const name of ['a', 'b', 'c', 'd']) {
      await scene.admin.createTopic({ name, streams: true });
      await sleep(1_100);
      await scene.fillStreams(name);
    }
    expect(await codeOf(scene.client.topic('d', utf8).stream('ann').append('hello'))).toBe('STREAMS_FULL');
    await expectFeaturesWork(scene);
  });
});

test('a queue that fills the store of failed attempts costs another job neither its state nor its last error', async () => {
  const attemptsRetention = { maxAgeMs: 86_400_000, maxBytes: 128 * 1024 };
  const { admin, queueOf, used } = await setUp(() => ({ attemptsRetention, segmentBytes: 64 * 1024 }));
  const settings = { backoffMs: [3_600_000] };
  const [storm, quiet] = [await queueOf('mails', settings), await queueOf('refunds', settings)];
  const [refund] = await quiet.add(1);
  quiet.queue.work(() => Promise.reject(new Error('the bank is closed')), { onFailed: () => undefined });
  await sleep(1_000);
  await storm.add(500);
  storm.queue.work(({ id }) => Promise.reject(new Error(id.repeat(100))), { onFailed: () => undefined });
  await sleep(5_000);
  expect(used('attempts.retentionBytes')).toBeGreaterThan(0.8);
  const error = expect.stringContaining('the bank is closed');
  expect(await admin.getJob('refunds', 'run', refund!)).toMatchObject({ state: 'postponed', deliveries: 1, error });
});
