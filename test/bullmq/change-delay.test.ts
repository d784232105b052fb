/** changeDelay() either moves a job or fails, whenever it is called. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { QueueLog } from '../../src/features/queues/leader/queue-log.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { Application, HOUR_MS, TOKEN } from './scenarios/application.ts';

let broker: TestBroker;
let app: Application;

beforeEach(async () => {
  broker = await testBroker();
  app = new Application('mails', () => createBackendFactory(broker.client()));
});
afterEach(async () => {
  vi.restoreAllMocks();
  await using _ = broker;
  await app[Symbol.asyncDispose]();
});

test('a job whose delay is changed around its due time runs once, at the time that the call reports', async () => {
  const runs: { id?: string; atMs: number }[] = [];
  app.worker(async ({ id }) => runs.push({ id: id!, atMs: Date.now() }), { concurrency: 20 });
  const moves = Array.from({ length: 30 }, async (_, at) => {
    await sleep(60 * at);
    const job = await app.queue.add('close', {}, { delay: 1_000, ...(at % 2 === 0 && { jobId: `cart-${at}` }) });
    await sleep(job.timestamp + 985 + at - Date.now());
    const dueMs = Date.now() + 1_500;
    const isMoved = await job.changeDelay(1_500).then(
      () => true,
      (error) => (error.code === -3 ? false : Promise.reject(error)),
    );
    return { id: job.id!, dueMs, isMoved };
  });
  const jobs = await Promise.all(moves);
  await sleep(4_000);
  expect(new Set(jobs.map(({ isMoved }) => isMoved)).size).toBe(2);
  for (const { id, dueMs, isMoved } of jobs) {
    expect(runs.filter((run) => run.id === id).map(({ atMs }) => atMs >= dueMs - 1)).toEqual([isMoved]);
  }
});

test('a job that becomes due while its change is being stored does not start', async () => {
  const processor = vi.fn(async () => 1);
  app.worker(processor);
  const job = await app.queue.add('a', {}, { delay: 1_000 });
  const { propose } = QueueLog.prototype;
  let stored: Promise<unknown> = Promise.resolve();
  vi.spyOn(QueueLog.prototype, 'propose').mockImplementation(function (this: QueueLog, command) {
    if (command.kind === 'delay') stored = sleep(3_000);
    return stored.then(() => propose.call(this, command));
  });
  await job.changeDelay(10_000);
  await sleep(5_000);
  expect(processor).not.toHaveBeenCalled();
  await sleep(3_000);
  expect(processor).toHaveBeenCalledOnce();
});

test('a longer delay outlasts the backoff that it replaces', async () => {
  const job = await app.queue.add('a', {}, { attempts: 2, backoff: 1_000 });
  await (await app.take()).moveToFailed(new Error('busy'), TOKEN);
  await job.changeDelay(HOUR_MS);
  await sleep(5_000);
  expect(await job.getState()).toBe('delayed');
});
