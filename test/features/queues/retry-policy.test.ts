/** Retries per job and per step, and the budget for crashes. */
// @module-tag slow
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, utf8 } from '../../../src/client/index.ts';
import { LEASE_EXPIRED_REASON, type QueueSettings } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { listOf } from '../../support/copies.ts';
import { enqueue, jobsIn, PLACE, poll, settle, type TestJob } from './enqueued-jobs.ts';
import { B, changeLeader, withQueue } from './workers.ts';

const ONCE: TestJob = ['once', { maxDeliveries: 1 }];

/** Takes a job, and lets its lease expire. @returns the number of the delivery. */
async function crash(cluster: SimCluster): Promise<number | undefined> {
  const { taken } = await poll(cluster, { max: 1 });
  await cluster.time.advance(5_000);
  return taken[0]?.deliveries;
}

const errorsOfDead = async (cluster: SimCluster): Promise<unknown[]> =>
  (await jobsIn(cluster, 'dead')).map(({ offset, error }) => [offset, error]);

describe("a job's own options", () => {
  test('replace those of the queue, also within one settlement and after a leader change', async () => {
    const cluster = await withQueue(0, { maxDeliveries: 2, backoffMs: [1_000] });
    await enqueue(cluster, [ONCE, 'plain', ['patient', { maxDeliveries: 3, backoffMs: [5_000, 60_000] }]]);
    await changeLeader(cluster);
    const fail = async (afterMs: number): Promise<readonly string[]> => {
      await cluster.time.advance(afterMs);
      const { taken, values } = await poll(cluster, { waitMs: 500 });
      await settle(cluster, taken, { how: 'retry' });
      return values;
    };
    const rounds = [await fail(0), await fail(1_000), await fail(4_000), await fail(50_000), await fail(10_000)];
    expect(rounds).toEqual([['once', 'plain', 'patient'], ['plain'], ['patient'], [], ['patient']]);
    expect((await jobsIn(cluster, 'dead')).map(({ deliveries }) => deliveries)).toEqual([1, 2, 3]);
  });

  describe.each([{}, { share: 'key' }])('with maxDeliveries: 1 and %o', (settings) => {
    test.each([0, 1])('keep it from being prefetched, or anything beside it (priority %i)', async (priority) => {
      const cluster = await withQueue(0, settings);
      const jobs = ['a', 'b', 'once', 'c'];
      await enqueue(
        cluster,
        jobs.map((value) => [value, { priority, maxDeliveries: value === 'once' ? 1 : 2 }]),
      );
      expect((await poll(cluster, { ahead: 9 })).values).toEqual(['a', 'b']);
      expect((await poll(cluster, { ahead: 9 }, B)).values).toEqual(['once']);
    });
  });

  test('with maxDeliveries: 1 keep it from being resent to a worker that may have started it', async () => {
    const cluster = await withQueue(0);
    await enqueue(cluster, [ONCE, 'plain']);
    expect((await poll(cluster, { mayResend: false })).values).toEqual(['once', 'plain']);
    expect((await poll(cluster, { mayResend: false })).values).toEqual(['plain']);
  });

  test.each([
    { reason: 'interrupted by the end of its worker' },
    { reason: 'step refused: no permission', delayMs: 30_000 },
  ])('with maxDeliveries: 1 end it after %o', async (fields) => {
    const cluster = await withQueue(0);
    await enqueue(cluster, [ONCE, 'plain']);
    await settle(cluster, (await poll(cluster)).taken, { how: 'return', ...fields });
    expect(await errorsOfDead(cluster)).toEqual([[0, fields.reason]]);
  });

  test('with maxDeliveries: 1 end it after a crash', async () => {
    const cluster = await withQueue(0);
    await enqueue(cluster, [ONCE]);
    expect([await crash(cluster), await crash(cluster)]).toEqual([1, undefined]);
    expect(await errorsOfDead(cluster)).toEqual([[0, 'given up after 1 deliveries']]);
  });
});

describe('maxCrashes', () => {
  test('is a budget of its own, which survives a leader change and starts over after a redrive', async () => {
    const cluster = await withQueue(1, { maxDeliveries: 1, maxCrashes: 2 });
    expect([await crash(cluster), await crash(cluster)]).toEqual([1, 2]);
    await changeLeader(cluster);
    expect([await crash(cluster), await crash(cluster)]).toEqual([3, undefined]);
    expect(await errorsOfDead(cluster)).toEqual([[0, 'given up after 3 crashes']]);
    await cluster.wait(cluster.broker('n1').run('redriveQueue', PLACE));
    expect([await crash(cluster), await crash(cluster)]).toEqual([1, 2]);
    await settle(cluster, (await poll(cluster)).taken, { how: 'retry', reason: 'failed' });
    expect(await errorsOfDead(cluster)).toEqual([[0, 'failed']]);
  });

  test('counts a job that its worker gave up once, and no interruption', async () => {
    const cluster = await withQueue(1, { maxDeliveries: 1, maxCrashes: 1 });
    const givenUp = { how: 'retry', delayMs: 0, reason: LEASE_EXPIRED_REASON } as const;
    await settle(cluster, (await poll(cluster)).taken, { how: 'return', reason: 'interrupted' });
    const { taken } = await poll(cluster);
    await settle(cluster, taken, givenUp);
    await settle(cluster, taken, givenUp);
    const second = await poll(cluster);
    expect(second.taken).toMatchObject([{ deliveries: 2 }]);
    await settle(cluster, second.taken, givenUp);
    expect((await poll(cluster)).values).toEqual([]);
  });

  test('does not count the loss of a prefetched job', async () => {
    const cluster = await withQueue(2, { maxDeliveries: 1, maxCrashes: 1 });
    expect((await poll(cluster, { max: 2, ahead: 1 })).values).toEqual(['m0', 'm1']);
    await cluster.time.advance(5_000);
    const { taken } = await poll(cluster, {}, B);
    expect(taken.map(({ deliveries }) => deliveries)).toEqual([2, 1]);
  });
});

describe('with a client', () => {
  async function setUp(settings: Partial<QueueSettings>, options = {}) {
    const broker = await testBroker(options);
    onTestFinished(() => broker.stop());
    const client = broker.client();
    const { admin } = client;
    await admin.createTopic({ name: 'mails' });
    await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true, backoffMs: [0], ...settings });
    const mails = client.topic('mails', utf8);
    await mails.append({ value: 'a' });
    const work = async (handler: (job: Job<string, string>) => unknown): Promise<void> => {
      mails.queue('send').work(handler, { concurrency: 1, onFailed: () => {} });
      await broker.idle();
    };
    const dead = async () =>
      (await listOf(admin.listJobs('mails', 'send', { state: 'dead' }))).map((job) => job.deliveries);
    return { broker, admin, mails, work, dead };
  }

  test.each([
    ['step', 1, 11, []],
    ['job', 1, 2, [2]],
    ['step', 2, 2, [2]],
  ] as const)("retries: '%s' with ten steps that each fail %i times", async (retries, failures, deliveries, dead) => {
    const scene = await setUp({ retries, maxDeliveries: 2 });
    const failed = new Array<number>(10).fill(0);
    let last = 0;
    await scene.work(async (job) => {
      last = job.deliveries;
      for (const at of failed.keys()) {
        await job.step(`step ${at}`, () => {
          failed[at]! += 1;
          if (failed[at]! <= failures) throw new Error('not yet');
        });
      }
    });
    expect([last, await scene.dead()]).toEqual([deliveries, dead]);
  });

  test("retries: 'step' resets the budget and the backoff also if the job sleeps after the step", async () => {
    const { broker, work, dead } = await setUp({ retries: 'step', maxDeliveries: 3, backoffMs: [0, 60_000] });
    const deliveries: number[] = [];
    await work(async (job) => {
      deliveries.push(job.deliveries);
      await job.step('first', () => {
        if (job.deliveries === 1) throw new Error('not yet');
      });
      await job.sleep('pause', 10_000);
      throw new Error('never');
    });
    await broker.advance(11_000);
    await broker.idle();
    expect([deliveries, await dead()]).toEqual([[1, 2, 2, 3], []]);
    await broker.advance(60_000);
    await broker.idle();
    expect(await dead()).toEqual([4]);
  });

  test.each(['retry', 'postpone'] as const)('%s() sets a priority', async (method) => {
    const { mails, work } = await setUp({});
    await mails.append({ value: 'b' });
    const [seen, refusals]: [string[], unknown[]] = [[], []];
    await work(async (job) => {
      if (seen.push(job.value) > 1) return;
      await job[method]({ afterMs: 0, priority: 32 }).catch((error: unknown) => refusals.push(error));
      await job[method]({ afterMs: 0, priority: 3 });
    });
    expect(refusals).toMatchObject([{ code: 'INVALID' }]);
    expect(seen.toSorted()).toEqual(['a', 'a', 'b']);
  });

  test('the settings are checked, and can be removed', async () => {
    const { admin } = await setUp({ retries: 'step', maxCrashes: 3 });
    await expect(admin.setQueue('mails', 'send', { maxCrashes: 10_001 })).rejects.toThrow('from 1 to 10000');
    await expect(admin.setQueue('mails', 'send', { retries: 'run' as 'job' })).rejects.toThrow("'job' or 'step'");
    const { retries, maxCrashes } = await admin.setQueue('mails', 'send', { retries: 'job', maxCrashes: null });
    expect([retries, maxCrashes]).toEqual([undefined, undefined]);
  });
});
