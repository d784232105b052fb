/** Prefetching does not show in the order in which one handler starts its jobs. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Job, json, type QueueOptions, type StandardSchema } from '../../../src/client/index.ts';
import { disorderOf, type StartedJob } from '../../sim/queues/order-oracle.ts';
import { eventually } from '../../support/eventually.ts';
import { distantClient, listeningBroker } from '../support/distant.ts';

const JOBS = 90;

interface Backlog {
  readonly keyOf: (at: number) => string;
  readonly priorityOf?: (at: number) => number;
  readonly bytes?: number;
}

async function scene(options: QueueOptions, roundTripMs: number, backlog: Backlog, count = JOBS) {
  const { keyOf, priorityOf = () => 0, bytes = 0 } = backlog;
  const broker = await listeningBroker();
  const near = await broker.client().queue<string>('updates', options);
  const jobs = Array.from({ length: count }, (_, at) => ({
    key: keyOf(at),
    value: `${at}`.padEnd(bytes),
    ...(priorityOf(at) && { priority: priorityOf(at) }),
  }));
  if (bytes === 0) await near.enqueue(jobs);
  else for (const job of jobs) await near.enqueue(job);
  const { client, sent } = distantClient(broker, roundTripMs);
  const started: StartedJob[] = [];
  const handle = async ({ offset }: Job<string, unknown>): Promise<void> => {
    started.push({ offset, key: keyOf(offset), priority: priorityOf(offset) });
    await sleep(offset % 30 === 10 ? 300 : offset % 30 === 25 ? 70 : 1);
  };
  const order = async (): Promise<readonly StartedJob[]> => {
    await eventually(() => started.length === count, { what: 'all jobs', timeoutMs: 60_000 });
    return started;
  };
  return { near, client, queue: client.topic('updates', json<string>()).queue('updates'), sent, handle, order };
}

const OWN_KEYS: Backlog = { keyOf: (at) => `user-${at}`, priorityOf: (at) => (at < 40 ? 0 : at % 2) };
const FEW_KEYS: Backlog = { keyOf: (at) => `user-${at % 7}` };
const URGENT_KEY: Backlog = {
  keyOf: (at) => (at % 5 === 4 ? 'paying' : `user-${at}`),
  priorityOf: (at) => (at % 5 === 4 ? 31 : 0),
};

describe.each([2, 46])('one handler, %i ms away', (roundTripMs) => {
  test.each<[QueueOptions, string, Backlog]>([
    [{}, 'priorities', OWN_KEYS],
    [{ maxDeliveries: 1, maxCrashes: 5 }, 'no options', FEW_KEYS],
    [{ order: 'key' }, 'priorities', OWN_KEYS],
    [{ order: 'key' }, 'an urgent key', URGENT_KEY],
    [{ order: 'key' }, 'few keys', FEW_KEYS],
    [{ perKey: 1 }, 'an urgent key', URGENT_KEY],
    [{ perKey: 2 }, 'few keys', FEW_KEYS],
    [{ share: 'key' }, 'few keys', FEW_KEYS],
  ])('keeps the order with %j and %s', async (options, _, backlog) => {
    const { queue, sent, handle, order } = await scene(options, roundTripMs, backlog);
    queue.work(handle, { concurrency: 1 });
    const takesTurns = (options.order ?? options.perKey ?? options.share) !== undefined;
    expect(disorderOf(await order(), takesTurns)).toBeUndefined();
    expect(JSON.stringify(sent)).toContain('"isSurplus":true');
  });

  test.each([
    ['later values sooner', (at: number) => 4 - (at % 5)],
    ['some values at once', (at: number) => (at % 2 === 0 ? 2 : undefined)],
    ['a value while the job before it is late', (at: number) => (at % 30 === 12 ? 290 : undefined)],
  ])('keeps the order with a schema that validates %s', async (_, delayMsOf) => {
    const { client, handle, order } = await scene({}, roundTripMs, FEW_KEYS);
    const validate = (value: unknown) => {
      const [delayMs, result] = [delayMsOf(Number(value)), { value: String(value) }];
      return delayMs === undefined ? result : sleep(delayMs, result);
    };
    const schema: StandardSchema<string, string> = { '~standard': { version: 1, vendor: 'test', validate } };
    client.topic('updates', json(schema)).queue('updates').work(handle, { concurrency: 1 });
    expect(disorderOf(await order(), false)).toBeUndefined();
  });

  test('keeps the order in a loop', async () => {
    const { queue, handle, order } = await scene({}, roundTripMs, FEW_KEYS);
    for await (const job of queue.jobs()) {
      await handle(job);
      void job.ack();
      if (job.offset === JOBS - 1) break;
    }
    expect(disorderOf(await order(), false)).toBeUndefined();
  });
});

test('jobs that do not fit into a response keep their place', async () => {
  const { queue, handle, order } = await scene({}, 46, { ...FEW_KEYS, bytes: 400_000 }, 10);
  queue.work(handle, { concurrency: 1 });
  expect(disorderOf(await order(), false)).toBeUndefined();
});

test('a distant worker with many handlers prefetches beside the backlog of an urgent key', async () => {
  const { queue } = await scene({ perKey: 1 }, 46, URGENT_KEY, 600);
  let started = 0;
  queue.work(async () => {
    started += 1;
    await sleep(20);
  });
  await eventually(() => started >= 100, { what: '100 started jobs' });
  const before = started;
  await sleep(500);
  expect((started - before) / 250).toBeGreaterThan(0.9);
});

test('the jobs that arrive during a drain keep their place', async () => {
  const { queue, handle, order } = await scene({}, 46, FEW_KEYS);
  for (const runMs of [210, 225, 240, 255]) {
    const worker = queue.work(handle, { concurrency: 1 });
    await sleep(runMs);
    await worker.drain();
  }
  queue.work(handle, { concurrency: 1 });
  expect(disorderOf(await order(), false)).toBeUndefined();
});
