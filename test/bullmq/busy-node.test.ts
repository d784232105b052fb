/** Lookups of jobs on a node whose reads wait for longer than getJob() does, or are refused. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { ReadScheduler } from '../../src/broker/reads/read-scheduler.ts';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { LogError, nodePlatform } from '../../src/client/index.ts';
import { RecordReader } from '../../src/features/queues/pages/record-reader.ts';
import { testBroker } from '../../src/testing/index.ts';
import { Application, HOUR_MS } from './scenarios/application.ts';

/** Makes each read use up its time slice, and each event-loop tick of the scheduler last this long. */
function slowDownReads(tickMs: number): void {
  const { clock, timers } = nodePlatform;
  const nextTick = (run: () => void) => timers.after(tickMs, run);
  let spentMs = 0;
  const scheduler = new ReadScheduler({
    clock: { ...clock, monotonicMs: () => spentMs },
    timers: { ...timers, after: (_, run) => nextTick(run), soon: nextTick },
  });
  const run = scheduler.run.bind(scheduler);
  const spy = vi.spyOn(ReadScheduler.prototype, 'run').mockImplementation((client, work) =>
    run(client, () => {
      spentMs += tickMs;
      return work();
    }),
  );
  onTestFinished(() => spy.mockRestore());
}

test('repeated lookups do not keep each other from reading their records', async () => {
  await using broker = await testBroker();
  await using app = new Application('mails', () => createBackendFactory(broker.client()));
  const jobs = await app.queue.addBulk(Array(60).fill({ name: 'a', data: {}, opts: { delay: HOUR_MS } }));
  slowDownReads(100);
  await Promise.all(jobs.map((job) => job.promote()));
  expect(await app.queue.getWaitingCount()).toBe(jobs.length);
});

test('a list of jobs is repeated while the node refuses to read their records', async () => {
  await using broker = await testBroker();
  await using app = new Application('mails', () => createBackendFactory(broker.client()));
  const { id } = await app.queue.add('a', {});
  const read = vi.spyOn(RecordReader.prototype, 'take');
  onTestFinished(() => read.mockRestore());
  read.mockRejectedValueOnce(new LogError('OVERLOADED')).mockRejectedValueOnce(new LogError('OVERLOADED'));
  expect(await app.queue.getWaiting()).toMatchObject([{ id }]);
  expect(read).toHaveBeenCalledTimes(3);
});
