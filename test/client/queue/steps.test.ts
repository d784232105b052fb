/** Steps of a job that are remembered, on a real broker in memory. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Job, type JobInfo, json, LogError, Reject, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

let topics = 0;
async function queueWith(values: readonly string[], settings = {}): Promise<string> {
  topics += 1;
  const topic = `orders-${topics}`;
  const client = connect();
  await client.admin.createTopic({ name: topic, partitions: 2 });
  await client.admin.ensureQueue({ topic, name: 'ship', steps: true, backoffMs: [10], ...settings });
  for (const value of values) await client.topic(topic, utf8).append({ value });
  return topic;
}

/** Works until as many jobs have ended well. @returns what their handlers returned. */
async function work<T>(topic: string, jobs: number, handler: (job: Job<string, string>) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  const options = { onFailed: () => undefined };
  const queue = connect().topic(topic, utf8).queue('ship');
  const worker = queue.work(async (job) => void results.push(await handler(job)), options);
  await eventually(() => results.length >= jobs, { what: 'all jobs are done', timeoutMs: 50_000 });
  await worker.drain();
  return results;
}

async function streamsOf(topic: string): Promise<string[]> {
  const names: string[] = [];
  for await (const { stream } of connect().admin.listStreams(`${topic}.steps`)) names.push(stream);
  return names;
}

test('a job that fails goes on at the step that failed, with the results of those before it', async () => {
  const topic = await queueWith(['book']);
  const runs: string[] = [];
  const keys = new Set<string>();
  const [result] = await work(topic, 1, async (job) => {
    const step = (name: string, value: unknown): Promise<unknown> =>
      job.step(name, (key) => {
        runs.push(name);
        keys.add(key);
        if (name === 'ship' && runs.length < 5) throw new Error('no parcel');
        return value;
      });
    const date = new Date(86_400_000);
    const nested = { $date: 'text', at: [date, undefined], bytes: new Uint8Array([1, 255]), file: new ArrayBuffer(2) };
    return [await step('charge', nested), await step('nothing', undefined), await step('ship', 'sent')];
  });
  expect(runs).toEqual(['charge', 'nothing', 'ship', 'ship', 'ship']);
  const nested = {
    $date: 'text',
    at: [new Date(86_400_000), undefined],
    bytes: new Uint8Array([1, 255]),
    file: new Uint8Array(2),
  };
  expect(result).toEqual([nested, undefined, 'sent']);
  expect(keys.size).toBe(3);
  for (const key of keys) expect(key).toMatch(/^[\w-]+\/ship\/(charge|nothing|ship)$/);
  await eventually(async () => (await streamsOf(topic)).length === 0, { what: 'the steps of the job are deleted' });
});

test('steps run side by side, and a name that is used twice is refused', async () => {
  const topic = await queueWith(['book']);
  const [results] = await work(topic, 1, async (job) => {
    const names = Array.from({ length: 20 }, (_, at) => `part ${at}`);
    const parts = await Promise.all(names.map((name) => job.step(name, () => name)));
    expect(parts).toEqual(names);
    return await job.step('part 3', () => 'again').catch((error: unknown) => (error as Error).message);
  });
  expect(results).toContain('step "part 3" before');
});

test('a worker that another one has replaced can add no result, and begins no step', async () => {
  const topic = await queueWith(['book']);
  const first = connect();
  let [isShipping, isReplaced] = [false, false];
  const ends: unknown[] = [];
  first
    .topic(topic, utf8)
    .queue('ship')
    .work(async (job) => {
      // In this test the cluster has no other worker for it.
      if (isReplaced) return;
      await job.step('charge', () => 'card 1');
      const slow = job.step('ship', async () => {
        isShipping = true;
        await eventually(() => isReplaced, { what: 'another worker has done the step' });
        return 'late';
      });
      ends.push(await slow.catch((error: unknown) => error), job.signal.aborted);
      ends.push(await job.step('mail', () => 'never').catch((error: unknown) => error));
    });
  await eventually(async () => isShipping && (await streamsOf(topic)).length === 1, { what: 'the second step runs' });
  // What another worker does first.
  const [name] = (await streamsOf(topic)) as [string];
  await connect().topic(`${topic}.steps`, json<object>()).stream(name).append({ attempt: 2 });
  isReplaced = true;
  await eventually(() => ends.length === 3, { what: 'the first worker has stopped' });
  expect(ends).toMatchObject([{ code: 'NOT_HELD' }, true, { code: 'NOT_HELD' }]);
  expect(ends[0]).toBeInstanceOf(LogError);
});

test('a result that cannot be kept ends the job at once, and a redrive goes on at that step', async () => {
  const topic = await queueWith(['book']);
  const runs: string[] = [];
  let size = 2_000_000;
  const handler = async (job: Job<string, string>): Promise<number> => {
    await job.step('charge', () => void runs.push('charge'));
    const text = await job.step('report', () => {
      runs.push('report');
      return 'x'.repeat(size);
    });
    return text.length;
  };
  const failures: unknown[] = [];
  const queue = connect().topic(topic, utf8).queue('ship');
  const worker = queue.work(handler, { onFailed: (_, error) => failures.push(error) });
  await eventually(() => failures.length === 1, { what: 'the result is refused' });
  expect(failures[0]).toBeInstanceOf(Reject);
  expect((failures[0] as Error).message).toMatch(/^The result of step "report" cannot be kept: .* limit is/);
  await worker.drain();
  size = 2;
  const { admin } = connect();
  await eventually(async () => (await admin.redriveQueue(topic, 'ship')) === 1, { what: 'the job is sent back' });
  expect(await work(topic, 1, handler)).toEqual([2]);
  expect(runs).toEqual(['charge', 'report', 'report']);
});

test('a queue without steps says what is missing', async () => {
  const topic = await queueWith(['book'], { steps: false });
  const [error] = await work(topic, 1, (job) => job.step('charge', () => 1).catch((caught: unknown) => caught));
  expect(error).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect((error as Error).message).toContain('ensureQueue({ steps: true })');
});

async function jobsOf(topic: string): Promise<JobInfo[]> {
  const jobs: JobInfo[] = [];
  for await (const job of connect().admin.listJobs(topic, 'ship')) jobs.push(job);
  return jobs;
}

test('a job waits for an answer without a worker, says for what, and continues with it', async () => {
  const topic = await queueWith(['refund', 'next']);
  const queue = connect().topic(topic, utf8).queue('ship');
  const [runs, results, failures]: [string[], unknown[], unknown[]] = [[], [], []];
  const handler = async (job: Job<string, string>): Promise<void> => {
    await job.step('ask', () => void runs.push(job.value));
    results.push(job.value === 'refund' ? await job.waitFor('approval') : job.value);
  };
  const worker = queue.work(handler, { concurrency: 1, onFailed: (_, error) => failures.push(error) });
  await eventually(() => results.length === 1, { what: 'the other job is done' });
  const states = async (): Promise<string> => (await jobsOf(topic)).map(({ state }) => state).join();
  await eventually(async () => (await states()) === 'postponed', { what: 'the job waits, and the other is settled' });
  const [job, ...others] = (await jobsOf(topic)) as [JobInfo];
  expect([job.error, job.deliveries, others]).toEqual(['waits for "approval"', 0, []]);
  await queue.answer(job.job, 'approval', { by: 'ann' });
  await eventually(() => results.length === 2, { what: 'the job is done' });
  expect([runs.sort(), results, failures]).toEqual([['next', 'refund'], ['next', { by: 'ann' }], []]);
  await worker.drain();
  await expect(queue.answer(job.job, 'approval', true)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await eventually(async () => (await streamsOf(topic)).length === 0, { what: 'the answer is deleted' });
});

test('a job that may be begun once can wait for an answer, too', async () => {
  const topic = await queueWith(['refund'], { maxDeliveries: 1 });
  const queue = connect().topic(topic, utf8).queue('ship');
  const answered = eventually(async () => (await jobsOf(topic))[0]?.state === 'postponed', { what: 'the job waits' });
  const answering = answered.then(async () => queue.answer((await jobsOf(topic))[0]!.job, 'approval', true));
  expect(await work(topic, 1, (job) => job.waitFor('approval'))).toEqual([true]);
  await answering;
});

test('an answer that comes before the wait counts, and a second one is refused', async () => {
  const topic = await queueWith(['refund'], { paused: true });
  const client = connect();
  const queue = client.topic(topic, utf8).queue('ship');
  const [{ job }] = (await jobsOf(topic)) as [JobInfo];
  // The second time, as after a response that was lost.
  for (let time = 0; time < 2; time += 1) await queue.answer(job, 'approval', 'ann');
  await expect(queue.answer(job, 'approval', 'bob')).rejects.toThrow('already: the first one counts');
  await client.admin.setQueue(topic, 'ship', { paused: false });
  expect(await work(topic, 1, (each) => each.waitFor('approval'))).toEqual(['ann']);
});

test('an answer is found at whatever moment it comes', async () => {
  const values = Array.from({ length: 12 }, (_, at) => String(at));
  const topic = await queueWith(values);
  const queue = connect().topic(topic, utf8).queue('ship');
  const answers: Promise<unknown>[] = [];
  const results = await work(topic, values.length, async (job) => {
    await job.step('ask', () => {
      const answer = new Promise((resolve) => setTimeout(resolve, Number(job.value) * 2));
      answers.push(answer.then(() => queue.answer(job.id, 'approval', job.value)).catch((error: unknown) => error));
    });
    return await job.waitFor('approval');
  });
  expect(await Promise.all(answers)).toEqual(values.map(() => ({ wasWaiting: expect.any(Boolean) })));
  expect(results.sort()).toEqual(values.sort());
});

test('a Set that cannot be stored is refused, and never becomes an empty object', async () => {
  const circle = new Set<unknown>();
  const sets = [new Set([() => 1]), new Set(['x'.repeat(2_000_000)]), circle.add(circle)];
  const failures: unknown[] = [];
  const topic = connect().topic(await queueWith(['0', '1', '2']), utf8);
  const worker = topic.queue('ship').work((job) => job.step('collect', () => sets[Number(job.value)]), {
    onFailed: (_, error) => failures.push(error),
  });
  await eventually(() => failures.length === sets.length, { what: 'each result is refused' });
  await worker.drain();
  expect(failures).toEqual(sets.map(() => expect.any(Reject)));
});
