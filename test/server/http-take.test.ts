/** The timing of one HTTP take, on a simulated cluster. */
import { afterEach, expect, test, vi } from 'vitest';
import { ReadScheduler } from '../../src/api/index.ts';
import { takeJobs } from '../../src/server/http/take.ts';
import { TakeLatencies } from '../../src/server/http/take-latencies.ts';
import { crashAll } from '../broker/support/endings.ts';
import { batchOf, type SimCluster } from '../broker/support/sim-cluster.ts';
import { simEnv } from '../broker/support/sim-env.ts';
import { withQueue } from '../features/queues/workers.ts';

afterEach(crashAll);

async function takeValues(cluster: SimCluster, fields: object, env = simEnv(cluster.time, 1, [])): Promise<string[]> {
  const dependencies = {
    broker: cluster.broker('n1'),
    env,
    turns: new ReadScheduler(env),
    onRead: () => undefined,
    latencies: new TakeLatencies(),
  };
  const body = Buffer.from(JSON.stringify(fields));
  const json = await takeJobs(dependencies, { topic: 'mails', queue: 'send' }, body, new AbortController().signal);
  return JSON.parse(json).jobs.map(({ value }: { value: string }) => value);
}

test.each([false, true])('a surplus job that was resent goes to one worker, with resend: %s', async (resend) => {
  const cluster = await withQueue(0, { holdMs: 60_000 });
  const broker = cluster.broker('n1');
  await cluster.wait(broker.run('setPartitions', { topic: 'mails', partitions: 2 }));
  await cluster.time.advance(2_000);
  const { timers } = simEnv(cluster.time, 1, []);
  const take = broker.take.bind(broker);
  // The second job is in transit when the first one ends the long polls.
  vi.spyOn(broker, 'take').mockImplementation(async (request) => {
    const response = await take(request);
    await new Promise<void>((resolve) => timers.after(request.partition === 0 ? 20 : 60, resolve));
    return response;
  });
  const first = takeValues(cluster, { worker: 'first', waitMs: 5_000, resend });
  await cluster.time.advance(500);
  const appends = ['a', 'b'].map((value, partition) =>
    broker.append({
      topic: { name: 'mails' },
      partition,
      batch: batchOf([value]),
      producer: undefined,
      redirect: false,
    }),
  );
  await cluster.wait(Promise.all(appends));
  const values = [await cluster.wait(first), await cluster.wait(takeValues(cluster, { worker: 'second' }))];
  expect(values).toEqual([['a'], ['b']]);
});

test.each([
  ['yields between its errors', { how: 'retry', error: { message: 'failed' } }, 49],
  ['does not yield between its acks', { how: 'ack' }, 0],
])('a take %s', async (_, how, yields) => {
  const cluster = await withQueue(0);
  const env = simEnv(cluster.time, 1, []);
  const soon = vi.fn((resume: () => void) => env.timers.soon(resume));
  const settle = Array.from({ length: 1_000 }, (_, offset) => ({ partition: 0, offset, grant: 1, ...how }));
  // The last field is invalid, so that the request ends after parsing.
  const taking = takeValues(cluster, { worker: 'w', settle, resend: 1 }, { ...env, timers: { ...env.timers, soon } });
  await cluster.wait(expect(taking).rejects.toThrow(/resend/));
  expect(soon).toHaveBeenCalledTimes(yields);
});
