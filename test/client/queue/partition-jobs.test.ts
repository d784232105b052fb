/** The requests of a worker to one partition, when answers overtake each other. */
import { expect, test } from 'vitest';
import type { SubscriptionHost } from '../../../src/client/consumer/topic-subscription.ts';
import type { HeldJob } from '../../../src/client/queue/client-job.ts';
import { PartitionJobs } from '../../../src/client/queue/partition-jobs.ts';
import { crc32cPortable, encodeRecordBatch, LogError, type TakeBody } from '../../../src/protocol/index.ts';
import { World } from '../support/world.ts';

interface Request {
  readonly body: TakeBody;
  readonly answer: (jobs: 'nothing' | 'the job' | 'not held') => void;
}

const GRANT = 5;
const HOLD_MS = 30_000;

interface Setup {
  readonly world: World;
  readonly requests: readonly Request[];
  readonly received: readonly HeldJob[];
  readonly jobs: PartitionJobs;
}

async function withRequest(): Promise<Setup> {
  const world = new World();
  const requests: Request[] = [];
  const send = (body: TakeBody) =>
    new Promise((resolve) => {
      const answer: Request['answer'] = (jobs) => {
        const taken = jobs === 'the job' ? [{ first: 0, last: 0, grant: GRANT, deliveries: 1 }] : [];
        const notHeld = jobs === 'not held' ? body.held : [];
        const batch = encodeRecordBatch([{ value: Buffer.from('a') }], { nowMs: 1, crc32c: crc32cPortable });
        const payload = jobs === 'the job' ? batch : new Uint8Array(0);
        resolve({ body: { taken, notHeld, holdMs: HOLD_MS }, payload });
      };
      requests.push({ body, answer });
    });
  const host = {
    platform: world.platform,
    requests: { send },
    failures: world.platform,
    directory: { known: () => undefined },
    settings: { retries: true, requestTimeoutMs: 10_000, backoff: { minDelayMs: 1, maxDelayMs: 1, factor: 1 } },
  } as unknown as SubscriptionHost;
  const received: HeldJob[] = [];
  const ref = { topic: 'orders', topicId: 1, partition: 0 };
  const ask = (): void => {
    if (jobs.mayAsk) void jobs.ask({ slots: 1, ahead: 0, waits: true });
  };
  const jobs: PartitionJobs = new PartitionJobs(host, ref, 'mails', 'ab'.repeat(16), {
    isSerial: () => false,
    onAnswer: () => undefined,
    onJobs: (given) => received.push(...given),
    onChange: () => world.soon(ask),
    onFailure: (error) => {
      throw error;
    },
  });
  ask();
  await world.settle();
  return { world, requests, received, jobs };
}

test('a job that an older answer brings once more, after it was settled, is not handled again', async () => {
  const { world, requests, received, jobs } = await withRequest();
  requests[0]!.answer('the job');
  await world.settle();
  expect(received).toHaveLength(1);
  // Sent while the worker has the job, and answered late.
  const late = requests[1]!;
  const settled = jobs.settle(received[0]!, { how: 'ack' });
  await world.settle();
  expect(requests[2]!.body.settle).toMatchObject([{ first: 0, last: 0, grant: GRANT, how: 'ack' }]);
  requests[2]!.answer('nothing');
  await settled;
  late.answer('the job');
  await world.settle();
  expect(received).toHaveLength(1);
  jobs.stop(new LogError('CLOSED'));
});

test('a job is settled by the answer to the request that named it, not by one to an older request', async () => {
  const { world, requests, received, jobs } = await withRequest();
  requests[0]!.answer('the job');
  await world.settle();
  let isSettled = false;
  const settled = jobs.settle(received[0]!, { how: 'ack' }).then(() => {
    isSettled = true;
  });
  await world.settle();
  requests[1]!.answer('nothing');
  await world.settle();
  expect(isSettled).toBe(false);
  requests[2]!.answer('nothing');
  await settled;
  jobs.stop(new LogError('CLOSED'));
});

test('jobs of an answer that is older than a hold are not begun: another worker may have them', async () => {
  const { world, requests, received, jobs } = await withRequest();
  await world.advance(HOLD_MS);
  requests[0]!.answer('the job');
  await world.settle();
  expect(received).toHaveLength(0);
  expect(requests[1]!.body.held).toEqual([]);
  requests[1]!.answer('the job');
  await world.settle();
  expect(received).toHaveLength(1);
  jobs.stop(new LogError('CLOSED'));
});

test('a started job that was given up is reported as a retry, and does not start again under its grant', async () => {
  const { world, requests, received, jobs } = await withRequest();
  requests[0]!.answer('the job');
  await world.settle();
  received[0]!.isBegun = true;
  await world.advance(HOLD_MS);
  expect(received[0]!.signal.aborted).toBe(true);
  expect(requests[2]!.body.settle).toMatchObject([{ first: 0, grant: GRANT, how: 'retry', delayMs: 0 }]);
  void jobs.ask({ slots: 1, ahead: 0, waits: false });
  expect(requests[3]!.body.held).toEqual([{ first: 0, last: 0, grant: GRANT }]);
  requests[3]!.answer('the job');
  await world.settle();
  expect(received).toHaveLength(1);
  jobs.stop(new LogError('CLOSED'));
});

test('the requests in flight share one budget, and prefetching is cut first', async () => {
  const { requests, jobs } = await withRequest();
  void jobs.ask({ slots: 1_200, ahead: 600, waits: false });
  void jobs.ask({ slots: 10, ahead: 0, waits: false });
  expect(requests.map(({ body }) => `${body.recordsMax} ${body.ahead}`)).toEqual(['1 0', '999 399', '0 0']);
  jobs.stop(new LogError('CLOSED'));
});

test('a job that was taken for lost can be settled while the worker ends, and is not held after that', async () => {
  const { world, requests, received, jobs } = await withRequest();
  requests[0]!.answer('the job');
  await world.advance(HOLD_MS);
  expect(received[0]!.isLost).toBe(true);
  const settled = jobs.settle(received[0]!, { how: 'ack' });
  const left = jobs.leave();
  await world.settle();
  expect(requests.at(-1)!.body.settle).toMatchObject([{ first: 0, grant: GRANT, how: 'ack' }]);
  requests.at(-1)!.answer('nothing');
  await settled;
  await world.settle();
  requests.at(-1)!.answer('nothing');
  await left;
  await expect(jobs.settle(received[0]!, { how: 'ack' })).rejects.toMatchObject({ code: 'NOT_HELD' });
});

test('requests are numbered, and a late response does not restart a job that was revoked', async () => {
  const { world, requests, received, jobs } = await withRequest();
  void jobs.ask({ slots: 0, ahead: 0, waits: false });
  requests[1]!.answer('the job');
  await world.settle();
  void jobs.ask({ slots: 0, ahead: 0, waits: false });
  requests[2]!.answer('not held');
  await world.settle();
  expect(received[0]!.signal.aborted).toBe(true);
  requests[0]!.answer('the job');
  await world.settle();
  expect(received).toHaveLength(1);
  expect(requests.map(({ body }) => body.sequence)).toEqual([1, 2, 3, 4]);
  jobs.stop(new LogError('CLOSED'));
});

test('a resent job does not pass for prefetched because its request had no free handler', async () => {
  const { world, requests, received, jobs } = await withRequest();
  void jobs.ask({ slots: 5, ahead: 5, waits: false });
  requests[1]!.answer('the job');
  await world.settle();
  expect(received).toMatchObject([{ isPrefetched: false }]);
});
