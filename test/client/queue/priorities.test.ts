/** One worker for several queues. Only jobs move the client's monotonic clock, so a stall changes no order. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform, type PriorityOptions, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

const SLOW = { tags: 'slow' } as const;

/** @param backlog The number of jobs of each topic, in the order of their priority. */
async function scene(backlog: Readonly<Record<string, number>>, partitions = 1) {
  let nowMs = nodePlatform.clock.monotonicMs();
  const clock = vi.spyOn(nodePlatform.clock, 'monotonicMs').mockImplementation(() => nowMs);
  onTestFinished(() => clock.mockRestore());
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const append = async (topic: string, count: number): Promise<void> => {
    for (let partition = 0; partition < partitions && count > 0; partition += 1) {
      const records = Array.from({ length: count / partitions }, () => ({ value: 'x', partition }));
      await client.topic(topic, utf8).appendBatch(records);
    }
  };
  for (const [name, count] of Object.entries(backlog)) {
    await client.admin.createTopic({ name, partitions });
    await client.admin.ensureQueue({ topic: name, name: `${name}-queue`, holdMs: 600_000, deadLetters: false });
    await append(name, count);
  }
  const queues = Object.keys(backlog).map((name) => client.topic(name, utf8).queue(`${name}-queue`));
  const started: string[] = [];
  return {
    client,
    queues,
    append,
    started,
    /** By default, each job takes 100 ms on the client's clock. */
    work: (options: PriorityOptions, during: () => unknown = () => undefined, jobMs = 100) =>
      client.work(
        queues,
        async (job) => {
          started.push(job.topic);
          await during();
          nowMs += jobMs;
        },
        options,
      ),
    hasStarted: (count: number) => eventually(() => started.length >= count, { what: `${count} jobs` }),
  };
}

const times = (count: number, name: string): string[] => Array<string>(count).fill(name);

test.each([1, 3])('a strict worker empties queues of %i partitions in their order', SLOW, async (partitions) => {
  const { work, started, hasStarted } = await scene({ high: 24, middle: 12, low: 6 }, partitions);
  work({ concurrency: 1, strict: true });
  await hasStarted(42);
  expect(started).toEqual([...times(24, 'high'), ...times(12, 'middle'), ...times(6, 'low')]);
});

test('by default, a queue gets one job for every nine before it', SLOW, async () => {
  const { work, started, hasStarted } = await scene({ high: 30, low: 6 });
  work({ concurrency: 1 });
  await hasStarted(36);
  const round = [...times(9, 'high'), 'low'];
  expect(started).toEqual([...round, ...round, ...round, ...times(3, 'high'), ...times(3, 'low')]);
});

describe('with fast handlers, the shares hold for jobs that cannot be prefetched', () => {
  async function expectShares({ client, work, started, hasStarted }: Awaited<ReturnType<typeof scene>>): Promise<void> {
    // The round trips keep the slot busy while the worker could request more jobs.
    const during = async (): Promise<void> => {
      for (let trips = 0; trips < 3; trips += 1) await client.admin.describeTopic('high');
    };
    work({ concurrency: 1 }, during, 1);
    await hasStarted(24);
    const round = [...times(9, 'high'), 'low'];
    expect(started).toEqual([...round, ...round, 'high', 'high', 'low', 'low']);
  }

  test.each(['high', 'low'])('the only deliveries of queue %s', SLOW, async (topic) => {
    const given = await scene({ high: 20, low: 4 });
    await given.client.admin.setQueue(topic, `${topic}-queue`, { maxDeliveries: 1 });
    await expectShares(given);
  });

  test('retries', SLOW, async () => {
    const given = await scene({ high: 20, low: 4 });
    await given.client.admin.setQueue('high', 'high-queue', { backoffMs: [60_000] });
    const failing = given.queues[0]!.work((job) => job.retry());
    const postponed = async () => (await given.client.admin.describeQueue('high', 'high-queue')).partitions[0]!.waiting;
    await eventually(async () => (await postponed()) === 20, { what: 'the first attempts' });
    await failing.drain();
    for await (const { job } of given.client.admin.listJobs('high', 'high-queue', { state: 'postponed' })) {
      await given.client.admin.runJob('high', 'high-queue', job);
    }
    await expectShares(given);
  });
});

test('a value that is still being converted occupies only its own slot', SLOW, async () => {
  const { client, queues } = await scene({ high: 30, low: 5 });
  const low = client.topic('low', { ...utf8, convertValue: () => new Promise<string>(() => undefined) });
  let count = 0;
  client.work([queues[0]!, low.queue('low-queue')], () => (count += 1), { concurrency: 5 });
  await eventually(() => count === 30, { what: 'the jobs of the first queue' });
});

test('jobs that cannot be decoded use up the turns of their queue', SLOW, async () => {
  const { client, queues } = await scene({ high: 20, low: 20 });
  const events: string[] = [];
  const decodeValue = (): string => {
    events.push('low');
    throw new Error('unreadable');
  };
  void client.events()[Symbol.asyncIterator]().next();
  const low = client.topic('low', { ...utf8, decodeValue }).queue('low-queue');
  client.work([queues[0]!, low], () => events.push('high'), { concurrency: 1 });
  await eventually(() => events.length === 40, { what: 'all jobs' });
  expect(events.slice(0, events.lastIndexOf('high')).filter((event) => event === 'low').length).toBeLessThan(5);
});

test('jobs that arrive in an earlier queue overtake a backlog', SLOW, async () => {
  const { work, append, started, hasStarted } = await scene({ high: 0, low: 30 });
  work({ concurrency: 1, strict: true }, () => started.length === 5 && append('high', 10));
  await hasStarted(40);
  // A request that is in flight when the jobs arrive still gets its job.
  expect(started.lastIndexOf('high')).toBeLessThan(20);
});

test('the queues share one concurrency limit, and drain() returns what has not started', SLOW, async () => {
  const { client, work, append, started, hasStarted } = await scene({ high: 2, low: 20 });
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  const worker = work({ concurrency: 5 }, () => released);
  await hasStarted(5);
  await append('high', 4);
  const drained = worker.drain();
  release();
  await drained;
  expect(started).toEqual(['high', 'high', 'low', 'low', 'low']);
  const left = async (topic: string): Promise<number[]> => {
    const [partition] = (await client.admin.describeQueue(topic, `${topic}-queue`)).partitions;
    return [partition!.held, partition!.lag + partition!.waiting];
  };
  expect([await left('high'), await left('low')]).toEqual([
    [0, 4],
    [0, 17],
  ]);
});

test('a paused or deleted queue does not hold back the next one', SLOW, async () => {
  const { client, work, append, started, hasStarted } = await scene({ high: 3, low: 3 });
  await client.admin.setQueue('high', 'high-queue', { paused: true });
  work({ strict: true });
  await hasStarted(3);
  await client.admin.deleteQueue('high', 'high-queue');
  await append('low', 3);
  await hasStarted(6);
  expect(started).toEqual(times(6, 'low'));
});

test('a missing queue ends the worker, and failures name their queue', SLOW, async () => {
  const { client, queues } = await scene({ high: 0, low: 1 });
  const failures: string[] = [];
  void (async () => {
    for await (const event of client.events()) if ('queue' in event) failures.push(`${event.kind} ${event.queue}`);
  })();
  const failing = client.work(queues, (job) => Promise.reject(new Error(job.queue)));
  await eventually(() => failures.length > 0, { what: 'a failure' });
  await failing.drain();
  const worker = client.work([queues[0]!, client.topic('low', utf8).queue('none')], () => undefined);
  await expect(worker.closed).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  await eventually(() => failures.includes('worker-ended none'), { what: 'the end of the worker' });
  expect(failures[0]).toBe('job-failed low-queue');
});

test('work() refuses what is not a list of distinct queues of its client', async () => {
  await using broker = await testBroker();
  const [client, other] = [broker.client(), broker.client()];
  const queue = client.topic('a').queue('q');
  for (const queues of [[], queue, ['q'], [other.topic('a').queue('q')], [queue, client.topic('a').queue('q')]]) {
    expect(() => client.work(queues as never, () => undefined)).toThrow('work() takes');
  }
  expect(() => client.work([queue], () => undefined, { strict: 'yes' as never })).toThrow('strict is true or false');
  expect(() => queue.work(() => undefined, { strict: true } as never)).toThrow('has no option');
});
