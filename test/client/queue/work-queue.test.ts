/** Work queues, as applications use them, on a real broker in memory. */

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Job, Reject, utf8 } from '../../../src/client/index.ts';
import { BATCH_OVERHEAD_BYTES, crc32cPortable, encodeRecordBatch } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

let topics = 0;
async function queueWith(records: number, settings = {}, partitions = 3): Promise<string> {
  topics += 1;
  const topic = `mails-${topics}`;
  const client = connect();
  await client.admin.createTopic({ name: topic, partitions });
  await client.admin.ensureQueue({ topic, name: 'send', holdMs: 2_000, ...settings });
  const producer = client.topic(topic, utf8).producer();
  for (let at = 0; at < records; at += 1) void producer.send({ key: `k${at}`, value: String(at) });
  await producer.close();
  return topic;
}

/** Value and reason. */
async function firstDeadLetter(topic: string): Promise<[string, string]> {
  for await (const { value, headers } of connect().topic(`${topic}.dead`, utf8).subscribe({ from: 'earliest' })) {
    const { reason } = JSON.parse(new TextDecoder().decode(headers[0]!.value));
    return [value, reason];
  }
  throw new Error('the subscription ended');
}

const numbers = (count: number) => Array.from({ length: count }, (_, at) => String(at)).sort();

describe('workers', () => {
  test('handle each record once, however many there are', { tags: 'slow' }, async () => {
    const topic = await queueWith(500);
    const seen: string[] = [];
    const workers = [1, 2, 3].map(() =>
      connect()
        .topic(topic, utf8)
        .queue('send')
        .work(async (job) => {
          await new Promise((resolve) => setTimeout(resolve, 1));
          seen.push(job.value);
        }),
    );
    await eventually(() => seen.length >= 500, { what: 'all are handled' });
    await Promise.all(workers.map((worker) => worker.drain()));
    expect(seen.sort()).toEqual(numbers(500));
    const { partitions } = await connect().admin.describeQueue(topic, 'send');
    expect(partitions.map(({ held, waiting, lag }) => [held, waiting, lag])).toEqual([
      [0, 0, 0],
      [0, 0, 0],
      [0, 0, 0],
    ]);
  });

  test('get a job again when its handler throws, and not when it rejects', { tags: 'slow' }, async () => {
    const topic = await queueWith(2, { backoffMs: [50] }, 1);
    const seen: string[] = [];
    const worker = connect()
      .topic(topic, utf8)
      .queue('send')
      .work((job) => {
        seen.push(`${job.value}.${job.deliveries}`);
        if (job.value === '0' && job.deliveries < 3) throw new Error('not yet');
        if (job.value === '1') throw new Reject('never');
      });
    await eventually(() => seen.length === 4, { what: 'all is done' });
    await worker.drain();
    expect(seen.sort()).toEqual(['0.1', '0.2', '0.3', '1.1']);
    expect(await firstDeadLetter(topic)).toEqual(['1', 'never']);
  });

  test('leave a job as its handler has settled it', { tags: 'slow' }, async () => {
    const topic = await queueWith(3, { backoffMs: [60_000] }, 1);
    const seen: string[] = [];
    const worker = connect()
      .topic(topic, utf8)
      .queue('send')
      .work(async (job) => {
        seen.push(`${job.value}.${job.deliveries}`);
        if (job.value === '0' && job.deliveries === 1) await job.retry({ afterMs: 10 });
        if (job.value === '1' && seen.filter((value) => value === '1.1').length === 1) await job.handBack();
        if (job.value === '2') {
          await job.reject('never');
          throw new Error('too late to matter');
        }
      });
    await eventually(() => seen.length === 5, { what: 'all is done' });
    await worker.drain();
    expect(seen.sort()).toEqual(['0.1', '0.2', '1.1', '1.1', '2.1']);
    expect(await firstDeadLetter(topic)).toEqual(['2', 'never']);
  });

  test('get dead letters again under the first id, and not those of another queue', { tags: 'slow' }, async () => {
    const topic = await queueWith(3, {}, 2);
    const client = connect();
    await client.admin.ensureQueue({ topic, name: 'other' });
    const seen: string[] = [];
    let isBroken = true;
    let rejected = 0;
    const work = (queue: string) =>
      client
        .topic(topic, utf8)
        .queue(queue)
        .work((job) => {
          if (queue === 'send' && isBroken) {
            rejected += 1;
            throw new Reject('broken');
          }
          seen.push(`${queue} ${job.id}`);
        });
    const workers = [work('send'), work('other')];
    await eventually(() => seen.length === 3 && rejected === 3, { what: 'both queues have had all jobs' });
    isBroken = false;
    for (let sent = 0; sent < 3;) sent += await client.admin.redriveQueue(topic, 'send');
    await eventually(() => seen.length >= 6, { what: 'all are handled' });
    for (let open = 1; open > 0;) {
      const { partitions } = await client.admin.describeQueue(topic, 'other');
      open = partitions.reduce((sum, { held, lag }) => sum + held + lag, 0);
    }
    await Promise.all(workers.map((worker) => worker.drain()));
    const ids = (queue: string) => seen.filter((line) => line.startsWith(queue)).map((line) => line.split(' ')[1]);
    expect(ids('send').sort()).toEqual(ids('other').sort());
  });

  test('try a job again whose handler takes too long', { tags: 'slow' }, async () => {
    const topic = await queueWith(1, { backoffMs: [10] }, 1);
    const aborted: boolean[] = [];
    const handler = async (job: { readonly deliveries: number; readonly signal: AbortSignal }) => {
      if (job.deliveries > 1) return;
      await new Promise((resolve) => job.signal.addEventListener('abort', resolve));
      aborted.push(job.signal.aborted);
    };
    const worker = connect().topic(topic, utf8).queue('send').work(handler, { timeoutMs: 100 });
    await eventually(() => aborted.length === 1, { what: 'its signal is aborted' });
    const { admin } = connect();
    const isDone = async () => (await admin.describeQueue(topic, 'send')).partitions[0]!;
    while ((await isDone()).held + (await isDone()).waiting > 0)
      await new Promise((resolve) => setTimeout(resolve, 20));
    await worker.drain();
  });

  test('reject what was appended without being records, and continue', { tags: 'slow' }, async () => {
    const topic = await queueWith(1, {}, 1);
    const client = connect();
    const malformed = encodeRecordBatch([{ value: Buffer.from('b') }, { value: Buffer.from('c') }], {
      nowMs: 1,
      crc32c: crc32cPortable,
    });
    malformed.fill(0xff, BATCH_OVERHEAD_BYTES);
    new DataView(malformed.buffer, malformed.byteOffset).setUint32(17, crc32cPortable(malformed.subarray(21)));
    const appender = await client.topic(topic).batchAppender(0);
    await appender.append(malformed, 2);
    await appender.close();
    await client.topic(topic, utf8).append({ value: 'last' });
    const seen: string[] = [];
    const worker = client
      .topic(topic, utf8)
      .queue('send')
      .work((job) => void seen.push(job.value), { concurrency: 1 });
    await eventually(() => seen.length === 2, { what: 'the others are handled' });
    const letters = client.topic(`${topic}.dead`, utf8);
    const { records } = await letters.read({ waitMs: 5_000 });
    const [header] = records[0]!.headers;
    expect(JSON.parse(Buffer.from(header!.value).toString())).toMatchObject({
      reason: expect.stringContaining('cannot be read as records'),
      missing: 'malformed',
    });
    await worker.drain();
    expect(seen).toEqual(['0', 'last']);
  });

  test('return what they did not begin', { tags: 'slow' }, async () => {
    const topic = await queueWith(30, {}, 1);
    const begun: string[] = [];
    let finish!: () => void;
    const finished = new Promise<void>((resolve) => (finish = resolve));
    const slow = connect()
      .topic(topic, utf8)
      .queue('send')
      .work(
        async (job) => {
          begun.push(job.value);
          await finished;
        },
        { concurrency: 5 },
      );
    await eventually(() => begun.length === 5, { what: 'it has begun some' });
    const drained = slow.drain();
    finish();
    await drained;
    const seen: string[] = [];
    const worker = connect()
      .topic(topic, utf8)
      .queue('send')
      .work((job) => void seen.push(`${job.value}.${job.deliveries}`));
    await eventually(() => seen.length === 30 - begun.length, { what: 'the others are handled' });
    expect(seen.every((value) => value.endsWith('.1'))).toBe(true);
    await worker.drain();
  });

  test('are replaced when they die, and notice when they lose a job', { tags: 'slow' }, async () => {
    const holdMs = 1_000;
    const topic = await queueWith(1, { holdMs }, 1);
    const dying = connect();
    let signal: AbortSignal | undefined;
    void dying
      .topic(topic, utf8)
      .queue('send')
      .work(async (job) => {
        signal = job.signal;
        await new Promise(() => undefined);
      });
    await eventually(() => signal !== undefined, { what: 'it has the job' });
    const seen: number[] = [];
    const worker = connect()
      .topic(topic, utf8)
      .queue('send')
      .work((job) => void seen.push(job.deliveries));
    await dying.close();
    await sleep(holdMs / 2);
    expect(seen).toEqual([]);
    await eventually(() => seen.length > 0, { what: 'the redelivery', timeoutMs: 2 * holdMs });
    expect(seen).toEqual([2]);
    await worker.drain();
  });

  test('end with the client', async () => {
    const topic = await queueWith(30, {}, 1);
    const begun: number[] = [];
    const client = connect();
    const worker = client
      .topic(topic, utf8)
      .queue('send')
      .work(
        async (job) => {
          begun.push(job.offset);
          await new Promise((resolve) => setTimeout(resolve, 50));
        },
        { concurrency: 5 },
      );
    await eventually(() => begun.length > 0, { what: 'it has begun some' });
    await client.close();
    await worker.closed;
  });
});

test('a worker ends when no node answers', { tags: 'slow' }, async () => {
  await using alone = await testBroker();
  const setup = alone.client();
  await setup.admin.createTopic({ name: 'mails' });
  await setup.admin.ensureQueue({ topic: 'mails', name: 'send' });
  await setup.topic('mails', utf8).append({ value: 'a' });
  const client = alone.client({ requestTimeoutMs: 500 });
  let finish: (() => void) | undefined;
  const handler = () => new Promise<void>((resolve) => (finish = resolve));
  const worker = client.topic('mails', utf8).queue('send').work(handler);
  await eventually(() => finish !== undefined, { what: 'it has the job' });
  await alone.kill('n1');
  finish!();
  await expect(worker.drain()).rejects.toMatchObject({ retriable: true });
});

test('a handler need not wait for its settlement, even when the client is closed', { tags: 'slow' }, async () => {
  const topic = await queueWith(2, {}, 1);
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on('unhandledRejection', note);
  try {
    const client = connect();
    const worker = client
      .topic(topic, utf8)
      .queue('send')
      .work((job) => {
        void (job.value === '0' ? job.ack() : job.retry({ afterMs: 10 }));
        void client.close();
      });
    await worker.closed;
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(unhandled).toEqual([]);
  } finally {
    process.off('unhandledRejection', note);
  }
});

test('a worker continues whatever its handler throws', async () => {
  const thrown = [undefined, Object.create(null), Object.assign(new Error(), { message: 7 }), new Error('half \ud83d')];
  const topic = await queueWith(thrown.length, { maxDeliveries: 1 }, 1);
  let begun = 0;
  const worker = connect()
    .topic(topic, utf8)
    .queue('send')
    .work(
      () => {
        begun += 1;
        throw thrown[begun - 1];
      },
      { concurrency: 1, onFailed: () => undefined },
    );
  await eventually(() => begun === thrown.length, { what: 'all have failed' });
  await worker.drain();
  const { partitions } = await connect().admin.describeQueue(topic, 'send');
  expect(partitions.map(({ held, lag }) => [held, lag])).toEqual([[0, 0]]);
});

test('jobs by hand', { tags: 'slow' }, async () => {
  const topic = await queueWith(10, {}, 1);
  const seen: string[] = [];
  for await (const job of connect().topic(topic, utf8).queue('send').jobs({ inHand: 3 })) {
    seen.push(job.value);
    await job.ack();
    if (seen.length === 10) break;
  }
  expect(seen.sort()).toEqual(numbers(10));
});

test('a job that is in hand when the loop ends can still be settled, and no others are taken', {
  tags: 'slow',
}, async () => {
  const topic = await queueWith(10, { holdMs: 1_000 }, 1);
  let inHand: Job<string, string> | undefined;
  for await (const job of connect().topic(topic, utf8).queue('send').jobs({ inHand: 3 })) {
    inHand = job;
    break;
  }
  const seen: string[] = [];
  const worker = connect()
    .topic(topic, utf8)
    .queue('send')
    .work((job) => void seen.push(`${job.value}.${job.deliveries}`));
  await eventually(() => seen.length === 9, { what: 'the others are handled' });
  // Longer than the queue waits for a silent worker.
  await sleep(1_500);
  await inHand!.ack();
  const { partitions } = await connect().admin.describeQueue(topic, 'send');
  expect(partitions).toMatchObject([{ held: 0, waiting: 0, lag: 0 }]);
  expect(seen.sort()).toEqual(
    numbers(10)
      .filter((value) => value !== inHand!.value)
      .map((value) => `${value}.1`),
  );
  await worker.drain();
});

test('a settlement that the loop does not wait for is sent before the worker leaves', { tags: 'slow' }, async () => {
  const topic = await queueWith(1, {}, 1);
  for await (const job of connect().topic(topic, utf8).queue('send').jobs()) {
    void job.ack();
    break;
  }
  const { partitions } = await connect().admin.describeQueue(topic, 'send');
  expect(partitions).toMatchObject([{ held: 0, waiting: 0, lag: 0 }]);
});
