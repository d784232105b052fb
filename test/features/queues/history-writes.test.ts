// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../../src/client/connection/connection.ts';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';

test('a busy queue writes its history in few batches, and serves results meanwhile', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails' });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  const queue = client.topic('mails', utf8).queue('send');
  queue.work(({ value }) => value, { concurrency: 50 });
  const startMs = Date.now();
  for (let round = 0; round < 25; round++) {
    const [first] = await queue.enqueue(Array.from({ length: 50 }, () => ({ value: `${round}` })));
    expect(await queue.result(first!.id)).toBe(`${round}`);
    await sleep(20);
  }
  const busyMs = Date.now() - startMs;
  await sleep(1_000);
  const { batches, tail } = await client.topic('mails.steps').readBatches();
  expect(tail).toBe(1_250);
  expect(batches.length).toBeLessThanOrEqual(3 + busyMs / 1_000);
});

async function mailer(nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<string>('mails', { partitions: nodes });
  const worker = queue.work(({ value }) => value);
  const run = async (): Promise<string> => {
    const { id } = await queue.enqueue({ value: 'hello' });
    await queue.result(id);
    return id;
  };
  const written = async (): Promise<number> => (await client.topic('mails.steps').readBatches()).batches.length;
  return { broker, client, queue, worker, run, written };
}

test('lone jobs share one write of their history each second', async () => {
  const { run, written } = await mailer();
  for (let left = 8; left > 0; left -= 1) await Promise.all([run(), sleep(100)]);
  expect(await written()).toBe(0);
  await sleep(300);
  expect(await written()).toBe(1);
});

test.each([{}, { values: true }])('a list with %o has the jobs that have just ended, without a delay', async (how) => {
  const { queue, run } = await mailer();
  const id = await run();
  const startMs = Date.now();
  expect(await listOf(queue.listJobs({ state: 'finished', ...how }))).toMatchObject([{ job: id }]);
  expect(Date.now() - startMs).toBeLessThan(50);
});

test('the history of a job that has just ended outlasts its queue', async () => {
  const { client, worker, run, written } = await mailer();
  await run();
  await worker.drain();
  await client.admin.deleteQueue('mails', 'mails');
  expect(await written()).toBe(1);
});

test('the history of a job that has just ended outlasts a queue that expires', async () => {
  const { client, worker, run, written } = await mailer();
  await client.admin.setQueue('mails', 'mails', { expiresAfterMs: 100 });
  await run();
  // Only a worker with a request in flight says that it leaves.
  await sleep(50);
  await worker.drain();
  await sleep(2_000);
  expect([await listOf(client.admin.listQueues('mails')), await written()]).toEqual([[], 1]);
});

test('the result of a job that has just ended is back when history is turned off and on', async () => {
  const { client, queue, run } = await mailer();
  const id = await run();
  for (const history of [false, true]) {
    await client.admin.setQueue('mails', 'mails', { history });
    await sleep(500);
  }
  expect(await queue.result(id)).toBe('hello');
});

test('result() asks the leader of the job, by id and by name', async () => {
  const { broker } = await mailer(3);
  await broker.idle();
  const client = broker.client();
  const queue = await client.queue<string>('mails');
  const jobs = [...'abcdef'].map((name, at) => ({ name, ...(at % 2 === 0 && { key: `key ${at}` }) }));
  const enqueued = await queue.enqueue(jobs.map((job) => ({ ...job, value: 'hello' })));
  // The client connects to each leader meanwhile.
  await sleep(100);
  const { partitions } = await client.admin.describeTopic('mails');
  const request = vi.spyOn(Connection.prototype, 'request');
  onTestFinished(() => request.mockRestore());
  const leaders = new Set<string | undefined>();
  for (const [at, { id }] of enqueued.entries()) {
    const { leader } = partitions[Number(id.split('-')[1])]!;
    leaders.add(leader);
    for (const job of [id, jobs[at]!]) {
      await queue.result(job);
      const last = request.mock.calls.findLastIndex(([body]) => body.kind === 'operation' && body.name === 'jobResult');
      expect((request.mock.contexts[last] as Connection).welcome.nodeId).toBe(leader);
    }
  }
  expect(leaders.size).toBeGreaterThan(1);
});
