/** Which worker gets a job, over all partitions, and when it gives one back. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { type Job, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

let topics = 0;
async function queueWith(records: number, settings = {}, partitions = 3): Promise<string> {
  topics += 1;
  const topic = `places-${topics}`;
  const client = connect();
  await client.admin.createTopic({ name: topic, partitions });
  await client.admin.ensureQueue({ topic, name: 'send', holdMs: 1_000, ...settings });
  await append(topic, records);
  return topic;
}

async function append(topic: string, records: number): Promise<void> {
  const producer = connect().topic(topic, utf8).producer();
  for (let at = 0; at < records; at += 1) void producer.send({ key: `k${at}`, value: String(at) });
  await producer.close();
}

const queueOf = (topic: string) => connect().topic(topic, utf8).queue('send');
const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

describe('a worker', () => {
  test('never has more jobs than handlers, however many partitions have some', async () => {
    const topic = await queueWith(30, {}, 6);
    let [running, most, done] = [0, 0, 0];
    const worker = queueOf(topic).work(
      async () => {
        running += 1;
        most = Math.max(most, running);
        await sleep(30);
        running -= 1;
        done += 1;
      },
      { concurrency: 2 },
    );
    await eventually(() => done === 30, { what: 'all jobs' });
    expect(most).toBe(2);
    await worker.drain();
  });

  test('that is busy keeps no job from one that is idle', async () => {
    const topic = await queueWith(1);
    const begun: string[] = [];
    let finish = (): void => undefined;
    const busy = queueOf(topic).work(
      ({ value }) => {
        begun.push(`busy ${value}`);
        return new Promise<void>((resolve) => {
          finish = resolve;
        });
      },
      { concurrency: 1 },
    );
    await eventually(() => begun.length === 1, { what: 'the long job' });
    const idle = queueOf(topic).work(({ value }) => void begun.push(`idle ${value}`), { concurrency: 1 });
    await append(topic, 9);
    await eventually(() => begun.length === 10, { what: 'the others, while the long job runs' });
    expect(begun.filter((line) => line.startsWith('busy'))).toHaveLength(1);
    finish();
    await Promise.all([busy.drain(), idle.drain()]);
  });

  test('gives all partitions a turn while one of them always has jobs', async () => {
    const topic = await queueWith(0, {}, 2);
    const client = connect();
    const records = Array.from({ length: 400 }, () => ({ value: 'many', partition: 0 }));
    await client.topic(topic, utf8).appendBatch(records);
    const seen: string[] = [];
    const worker = queueOf(topic).work(
      async ({ value }) => {
        seen.push(value);
        await sleep(10);
      },
      { concurrency: 1 },
    );
    await eventually(() => seen.length > 10, { what: 'the first jobs' });
    await client.topic(topic, utf8).append({ value: 'single', partition: 1 });
    await eventually(() => seen.includes('single'), { what: 'the job of the other partition' });
    expect(seen.length).toBeLessThan(400);
    await worker.drain();
  });
});

describe('a loop', () => {
  test('holds no more jobs than it requested, across all partitions', async () => {
    const topic = await queueWith(60, {}, 6);
    const inHand: Job<string, string>[] = [];
    const end = new AbortController();
    let done = 0;
    for await (const job of queueOf(topic).jobs({ inHand: 5, signal: end.signal })) {
      inHand.push(job);
      // What arrives by several waiting requests at once, without a place, is handed back at once.
      const hasFive = async (): Promise<boolean> => {
        const { partitions } = await connect().admin.describeQueue(topic, 'send');
        return partitions.reduce((sum, { held }) => sum + held, 0) <= 5;
      };
      await eventually(hasFive, { what: 'five jobs in hand at most' });
      if (inHand.length < 5) continue;
      done += inHand.length;
      await Promise.all(inHand.splice(0).map((each) => each.ack()));
      if (done === 60) end.abort();
    }
    expect(done).toBe(60);
  });

  test('that throws loses its job after a while, so that it comes again', async () => {
    const topic = await queueWith(1, {}, 1);
    const fail = async (): Promise<void> => {
      for await (const _ of queueOf(topic).jobs()) throw new Error('the database is away');
    };
    await expect(fail()).rejects.toThrow('the database is away');
    const seen: number[] = [];
    const worker = queueOf(topic).work(({ deliveries }) => void seen.push(deliveries));
    await eventually(() => seen.length === 1, { what: 'the job once more' });
    await worker.drain();
  });
});

test('a worker continues after its queue is recreated', async () => {
  const topic = await queueWith(1, {}, 1);
  const { admin } = connect();
  const seen: string[] = [];
  const worker = queueOf(topic).work(({ value }) => void seen.push(value));
  await eventually(() => seen.length === 1, { what: 'the first job' });
  await admin.deleteQueue(topic, 'send');
  await sleep(1_000);
  await admin.ensureQueue({ topic, name: 'send', from: 'latest' });
  await connect().topic(topic, utf8).append({ value: 'new' });
  await eventually(() => seen.includes('new'), { what: 'the job of the new queue' });
  await worker.drain();
});

test('a worker for a queue that there never was ends at once', async () => {
  const topic = await queueWith(0, {}, 1);
  const sinceMs = performance.now();
  const worker = connect()
    .topic(topic, utf8)
    .queue('sned')
    .work(() => undefined);
  await expect(worker.closed).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  // One of a queue that was deleted waits 20 s for a new one.
  expect(performance.now() - sinceMs).toBeLessThan(15_000);
});

test('a job that is postponed comes later, without an attempt more', async () => {
  const topic = await queueWith(1, { maxDeliveries: 2 }, 1);
  const seen: number[] = [];
  const sinceMs = performance.now();
  const worker = queueOf(topic).work(async (job) => {
    seen.push(job.deliveries);
    if (seen.length < 4) await job.postpone({ afterMs: 100 });
  });
  await eventually(() => seen.length === 4, { what: 'four deliveries' });
  expect(seen).toEqual([1, 1, 1, 1]);
  expect(performance.now() - sinceMs).toBeGreaterThan(290);
  await worker.drain();
});
