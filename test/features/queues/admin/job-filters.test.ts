/** The filters of dropJobs and redriveQueue in each job state, on simulated nodes. */
import { afterEach, expect, test } from 'vitest';
import { changeJobs } from '../../../../src/features/queues/leader/jobs/job-changes.ts';
import { Queue } from '../../../../src/features/queues/machine/queue.ts';
import type { JobInfo, JobList } from '../../../../src/protocol/index.ts';
import { crashAll } from '../../../broker/support/endings.ts';
import type { SimCluster } from '../../../broker/support/sim-cluster.ts';
import { A, take, withQueue } from '../workers.ts';

afterEach(crashAll);

const run = (cluster: SimCluster, name: string, fields: object = {}): Promise<object> =>
  cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', queue: 'send', ...fields }));
const jobsIn = async (cluster: SimCluster, state: string): Promise<readonly JobInfo[]> =>
  ((await run(cluster, 'listJobs', { state })) as JobList).jobs;

async function failNext(cluster: SimCluster, how: 'retry' | 'reject', reason: string): Promise<void> {
  const { taken } = await cluster.wait(take(cluster, A, { max: 1 }));
  await cluster.wait(take(cluster, A, { settle: taken.map((range) => ({ ...range, how, reason })), max: 0 }));
}

test('an age filter is refused for jobs that are not dead, and drops none', async () => {
  const cluster = await withQueue(3, { backoffMs: [60_000], holdMs: 60_000 });
  await failNext(cluster, 'retry', 'no route');
  await cluster.wait(take(cluster, A, { max: 1 }));
  for (const state of ['waiting', 'running', 'postponed']) {
    const { job } = (await jobsIn(cluster, state))[0]!;
    for (const age of [{ newerThanMs: 300_000 }, { olderThanMs: 1 }]) {
      for (const which of [{ state }, { job }, { state, job }]) {
        await expect(run(cluster, 'dropJobs', { ...which, ...age })).rejects.toMatchObject({ code: 'INVALID' });
      }
    }
    expect(await jobsIn(cluster, state)).toMatchObject([{ job }]);
  }
});

test('the leader refuses an age filter for jobs that are not dead', async () => {
  const parts = {
    view: () => ({ queue: new Queue('send', 1, 0), tail: 5, nowMs: 0, nameOf: () => undefined }),
    monotonicMs: () => 0,
    change: async (offsets: readonly number[]) => offsets.length,
    isLetterLost: async () => false,
    reasonIn: async () => undefined,
    nextTick: async () => {},
  };
  for (const which of [{ state: 'waiting' }, { offset: 1 }] as const) {
    const steered = changeJobs(parts, { ...which, newerThanMs: 1_000, from: 0, max: 10 });
    await expect(steered).rejects.toMatchObject({ code: 'INVALID' });
  }
});

test('an age filter selects dead jobs by the time since they died', { tags: 'slow' }, async () => {
  const cluster = await withQueue(3);
  await failNext(cluster, 'reject', 'old');
  await failNext(cluster, 'reject', 'old');
  await cluster.time.advance(10_000);
  await failNext(cluster, 'reject', 'new');
  expect(await run(cluster, 'dropJobs', { state: 'dead', newerThanMs: 5_000 })).toMatchObject({ records: 1 });
  const { job } = (await jobsIn(cluster, 'dead'))[0]!;
  expect(await run(cluster, 'dropJobs', { job, newerThanMs: 5_000 })).toMatchObject({ records: 0 });
  expect(await run(cluster, 'dropJobs', { job, olderThanMs: 5_000 })).toMatchObject({ records: 1 });
  expect(await jobsIn(cluster, 'dead')).toMatchObject([{ offset: 1 }]);
});

test('an error is compared whole, in postponed jobs and in dead jobs with long errors', async () => {
  const cluster = await withQueue(4, { backoffMs: [60_000] });
  await failNext(cluster, 'reject', `${'x'.repeat(300)} timeout`);
  await failNext(cluster, 'reject', 'x'.repeat(300));
  await failNext(cluster, 'retry', 'timeout');
  await cluster.time.advance(1_000);
  for (const [state, records] of Object.entries({ dead: 0, postponed: 1, waiting: 0 })) {
    expect(await run(cluster, 'dropJobs', { state, error: 'timeout' })).toMatchObject({ records });
  }
  expect(await run(cluster, 'dropJobs', { state: 'dead', error: 'x'.repeat(300) })).toMatchObject({ records: 1 });
  expect(await jobsIn(cluster, 'dead')).toMatchObject([{ offset: 0 }]);
});

test.each(['dropJobs', 'redriveQueue'])('%s refuses to select jobs by a part of their error', async (name) => {
  const cluster = await withQueue(1);
  await failNext(cluster, 'reject', 'db lock timeout');
  const fields = { reason: 'timeout', ...(name === 'dropJobs' && { state: 'dead' }) };
  await expect(run(cluster, name, fields)).rejects.toMatchObject({ code: 'INVALID' });
  expect(await jobsIn(cluster, 'dead')).toHaveLength(1);
});

test.each([{ state: 'dead' }, { offset: 0 }] as const)(
  'a job that is redriven while its dead letter is read is not dropped by %o',
  async (which) => {
    const queue = new Queue('send', 1, 1);
    queue.adopt([{ offset: 0, timeMs: 1, deliveries: 1, share: 0, copy: { group: 2, offset: 0 }, reason: '' }], true);
    const parts = {
      view: () => ({ queue, tail: 1, nowMs: 2, nameOf: () => undefined }),
      monotonicMs: () => 0,
      change: async (offsets: readonly number[]) => offsets.length,
      isLetterLost: async () => false,
      reasonIn: async () => {
        expect(queue.reopen([{ first: 0, last: 0 }], queue, 2, 0)).toBe(1);
        return 'no address';
      },
      nextTick: async () => {},
    };
    expect(await changeJobs(parts, { ...which, error: 'no address', from: 0, max: 1 })).toMatchObject({ records: 0 });
  },
);

test.each([{ state: 'dead' }, { offset: 0 }] as const)(
  'a job that dies of another error while its first dead letter is read is not dropped by %o',
  async (which) => {
    function withDeath(timeMs: number, letterOffset: number) {
      const queue = new Queue('send', 1, 1);
      const copy = { group: 2, offset: letterOffset };
      queue.adopt([{ offset: 0, timeMs, deliveries: 1, share: 0, copy, reason: '' }], true);
      return queue;
    }
    let queue = withDeath(1, 0);
    const parts = {
      view: () => ({ queue, tail: 1, nowMs: 3, nameOf: () => undefined }),
      monotonicMs: () => 0,
      change: async (offsets: readonly number[]) => offsets.length,
      isLetterLost: async () => false,
      reasonIn: async ({ offset }: { offset: number }) => {
        queue = withDeath(2, 1);
        return ['no address', 'timeout'][offset];
      },
      nextTick: async () => {},
    };
    expect(await changeJobs(parts, { ...which, error: 'no address', from: 0, max: 1 })).toMatchObject({ records: 0 });
    expect(await changeJobs(parts, { ...which, error: 'timeout', from: 0, max: 1 })).toMatchObject({ records: 1 });
  },
);
