/** Long jobs, and how an application steers and observes a worker. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, json, nodePlatform, type QueueOptions, type WorkOptions } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

const QUIET = { onFailed: () => undefined };

async function scene(jobs: number, options: QueueOptions = {}, nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<number>('videos', { backoffMs: [0], ...options });
  const ids = (await queue.enqueue(Array.from({ length: jobs }, (_, value) => ({ value })))).map(({ id }) => id);
  /** The handlers that have started. Each runs until the test ends it. */
  const runs: { job: Job<number, string>; end(result?: unknown): void }[] = [];
  const handler = (job: Job<number, string>) => new Promise((end) => runs.push({ job, end }));
  const started = async (count: number): Promise<void> => {
    await sleep(1_500);
    expect(runs).toHaveLength(count);
  };
  return { broker, client, queue, ids, runs, handler, started };
}

describe('a time limit', () => {
  test('is absent by default, and may exceed a day', async () => {
    const { client, queue, handler, started } = await scene(3);
    const delays: number[] = [];
    const { after } = nodePlatform.timers;
    Object.assign(nodePlatform.timers, {
      after: (ms: number, fn: () => void) => after(delays[delays.push(ms) - 1]!, fn),
    });
    onTestFinished(() => void Object.assign(nodePlatform.timers, { after }));
    queue.work(handler, { concurrency: 1 });
    queue.work(handler, { concurrency: 1, timeoutMs: 48 * 3_600_000 });
    client.work([client.topic('videos', json<number>()).queue('videos')], handler, { concurrency: 1 });
    await started(3);
    expect(delays.filter((ms) => ms >= 600_000)).toEqual([48 * 3_600_000]);
  });

  test.each(['client.queue()', 'topic.queue()', 'client.work()'])('keeps slot and lease with %s', async (how) => {
    const { client, queue, runs, handler, started } = await scene(1, { holdMs: 1_000 });
    const errors: unknown[] = [];
    const options: WorkOptions = { concurrency: 1, timeoutMs: 100, onFailed: (_, error) => errors.push(error) };
    if (how === 'client.queue()') queue.work(handler, options);
    else if (how === 'client.work()') client.work([await client.queue<number>('other'), queue], handler, options);
    else client.topic('videos', json<number>()).queue('videos').work(handler, options);
    await started(1);
    expect(runs[0]!.job.signal.reason).toMatchObject({ code: 'TIMEOUT' });
    await expect(runs[0]!.job.step('late', () => 1)).rejects.toMatchObject({ code: 'NOT_HELD' });
    queue.work(handler);
    await started(1);
    expect(errors).toEqual([]);
    runs[0]!.end('too late');
    await started(2);
    expect(errors).toMatchObject([{ code: 'TIMEOUT' }]);
  });

  test('keeps the job until a step ends that the handler has left running', async () => {
    const { queue, ids, runs, handler, started } = await scene(1);
    queue.work(
      async (job) => {
        void job.step('slow', () => handler(job));
        if (job.deliveries === 1) await job.retry();
      },
      { timeoutMs: 100 },
    );
    await started(1);
    expect(await queue.counts()).toMatchObject({ running: 1 });
    runs[0]!.end();
    await queue.result(ids[0]!);
  });

  test('frees the slot at once with waitForHandler: false', async () => {
    const { queue, handler, started } = await scene(1, { maxDeliveries: 3 });
    queue.work(handler, { concurrency: 1, timeoutMs: 100, waitForHandler: false, ...QUIET });
    await started(3);
  });

  test('shows a handler that ignores it to operators until it ends, even if its job is dropped', async () => {
    const { client, queue, ids, runs, handler } = await scene(1, {}, 3);
    const shownAfter = async (seconds: number): Promise<unknown[]> => {
      await sleep(seconds * 1_000);
      const { problems } = await client.admin.overview();
      const { partitions } = await client.admin.describeQueue('videos', 'videos');
      const texts = problems.filter(({ kind }) => kind === 'queue-stuck').map(({ text }) => text);
      return [...texts, ...partitions.flatMap(({ stuck }) => stuck ?? [])];
    };
    const stuck = Array(2).fill(expect.stringContaining(`the handler of job ${ids[0]} on worker`));
    queue.work(handler, { timeoutMs: 1_000, ...QUIET });
    expect(await shownAfter(55)).toEqual([]);
    expect(await shownAfter(15)).toEqual(stuck);
    await queue.dropJobs({ job: ids[0]! });
    expect(await shownAfter(45)).toEqual(stuck);
    runs[0]!.end();
    expect(await shownAfter(10)).toEqual([]);
  });
});

describe('a worker', () => {
  test('starts nothing while it is paused, and lets running jobs finish', async () => {
    const { broker, queue, runs, handler, started } = await scene(3);
    const worker = queue.work(handler, { concurrency: 1 });
    await started(1);
    let isIdle = false;
    void worker.pause().then(() => (isIdle = true));
    await started(1);
    expect([worker.isPaused, isIdle, runs[0]!.job.signal.aborted]).toEqual([true, false, false]);
    runs[0]!.end();
    await broker.idle();
    expect([isIdle, await queue.counts()]).toMatchObject([true, { waiting: 2, running: 0 }]);
    worker.resume();
    await started(2);
  });

  test.each([1, 2])('of %i queues returns its prefetched jobs uncounted when it pauses', async (count) => {
    const { client, queue } = await scene(200, { maxDeliveries: 2 });
    const deliveries: number[] = [];
    const queues = [queue, await client.queue<number>('other')].slice(0, count);
    const worker = client.work(queues, (job) => void (deliveries.push(job.deliveries) === 50 && worker.pause()));
    await sleep(1_000);
    expect([deliveries.length, await queue.counts()]).toMatchObject([50, { waiting: 150, running: 0 }]);
    worker.resume();
    await sleep(1_000);
    expect(deliveries).toEqual(Array(200).fill(1));
  });

  test('leaves new jobs to others as soon as it pauses, and can drain while paused', async () => {
    const { queue, handler, started } = await scene(0);
    const worker = queue.work(handler);
    await started(0);
    await worker.pause();
    await queue.enqueue({ value: 1 });
    await started(0);
    expect(await queue.counts()).toMatchObject({ waiting: 1, running: 0 });
    await worker.drain();
  });

  test('changes its concurrency without disturbing running jobs', async () => {
    const { queue, runs, handler, started } = await scene(9);
    const worker = queue.work(handler, { concurrency: 1 });
    await started(1);
    worker.setConcurrency(3);
    await started(3);
    worker.setConcurrency(1);
    for (const run of runs.slice(0, 2)) run.end();
    await started(3);
    expect(runs[2]!.job.signal.aborted).toBe(false);
    runs[2]!.end();
    await started(4);
    expect(() => worker.setConcurrency(0)).toThrow('concurrency is an integer from 1 to 1000');
    expect(worker.concurrency).toBe(1);
  });

  test('reports a result once the completion is durable, whoever acknowledges, and survives its listener', async () => {
    const { client, queue } = await scene(3, { maxDeliveries: 1 });
    const [events, seen] = [client.events(), [] as unknown[]];
    const handle = (job: Job<number, string>): unknown =>
      [job.ack.bind(job, 'own'), () => 'returned', () => job.reject('no')][job.value]!();
    queue.work(handle, {
      concurrency: 1,
      onCompleted: async (job, result) => {
        seen.push([result, (await queue.getJob(job.id)).state]);
        throw new Error('no metrics');
      },
    });
    await sleep(1_000);
    expect(seen).toEqual([
      ['own', 'completed'],
      ['returned', 'completed'],
    ]);
    for await (const event of events) {
      if (event.kind !== 'job-failed') continue;
      expect(event.error.message).toContain('onCompleted threw');
      break;
    }
  });

  test.each([true, false])('reports a canceled job as lost, not as completed (noticed: %s)', async (isNoticed) => {
    const { queue, ids, runs, handler, started } = await scene(2);
    const reports: string[] = [];
    queue.work(handler, {
      concurrency: 2,
      onCompleted: () => reports.push('completed'),
      onLost: ({ id }) => reports.push(id),
    });
    await started(2);
    await queue.dropJobs({ job: ids[0]! });
    if (isNoticed) await started(2);
    expect(runs[0]!.job.signal.aborted).toBe(isNoticed);
    for (const run of runs) run.end();
    await started(2);
    expect(reports.sort()).toEqual([ids[0], 'completed']);
  });

  test.each([false, true])('reports a job that is back after a lost lease, once (election: %s)', async (elects) => {
    const { broker, queue, ids, handler, started } = await scene(1, { holdMs: 1_000 }, 3);
    const dying = broker.client();
    (await dying.queue<number>('videos')).work(handler);
    await started(1);
    await dying.close();
    await eventually(async () => (await queue.counts()).waiting === 1, { what: 'the end of the lease' });
    if (elects) await broker.kill('leader', 'videos');
    const events: string[] = [];
    const retryOnce = (job: Job<number, string>): unknown => events.push('run') === 2 && job.retry();
    queue.work(retryOnce, { onStalled: ({ id }) => events.push(id) });
    await queue.result(ids[0]!);
    expect(events).toEqual([ids[0], 'run', 'run']);
  });
});

test.each([true, false])('a worker paused from its start keeps its queue (known: %s)', async (isKnown) => {
  const { broker, client } = await scene(1, { expiresAfterMs: 60_000 });
  const queue = (isKnown ? client : broker.client()).topic('videos', json<number>()).queue('videos');
  await queue.work(() => undefined).pause();
  await sleep(150_000);
  expect(await client.admin.describeQueue('videos', 'videos')).toMatchObject({ workers: 1 });
});

test('a worker keeps a queue that the long job of a more urgent one holds back', async () => {
  const { client, queue, handler } = await scene(1);
  const bulk = await client.queue<number>('bulk', { expiresAfterMs: 60_000 });
  await bulk.enqueue({ value: 1 });
  client.work([queue, bulk], handler, { concurrency: 1 });
  await sleep(150_000);
  expect(await bulk.counts()).toMatchObject({ waiting: 1, running: 0 });
});

test('a worker finds and keeps a held-back queue that is created after its start', async () => {
  const { client, queue, runs, handler, started } = await scene(1);
  await client.admin.ensureTopic({ name: 'bulk' });
  const bulk = client.topic('bulk', json<number>());
  await bulk.append({ value: 7 });
  client.work([queue, bulk.queue('late')], handler, { concurrency: 1 });
  await started(1);
  await client.admin.ensureQueue({ topic: 'bulk', name: 'late', expiresAfterMs: 60_000 });
  await sleep(150_000);
  runs[0]!.end();
  await started(2);
  expect(runs[1]!.job.value).toBe(7);
});

test.each([true, false])('a full worker outlasts its deleted queue (recreated: %s)', async (isRecreated) => {
  const { client, queue, runs, handler, started } = await scene(1);
  const worker = queue.work(handler, { concurrency: 1 });
  await started(1);
  await client.admin.deleteQueue('videos', 'videos');
  await sleep(40_000);
  if (isRecreated) await client.queue('videos', { from: 'earliest' });
  runs[0]!.end();
  if (isRecreated) await started(2);
  else await expect(worker.closed).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
});

test('a worker calls the listeners that its options inherit', async () => {
  const { queue } = await scene(1, { maxDeliveries: 1 });
  const errors: unknown[] = [];
  class Options {
    onFailed(_: unknown, error: unknown): void {
      errors.push(error);
    }
  }
  queue.work(() => Promise.reject(new Error('no codec')), new Options());
  await sleep(1_000);
  expect(errors).toMatchObject([{ message: 'no codec' }]);
});
