/** How an attempt with steps and answers ends, on a real broker in memory. */
// @module-tag slow
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, type JobInfo, type JobState, utf8, type WorkOptions } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

type Order = Job<string, string>;

const DAY_MS = 86_400_000;

async function scene(settings = {}, records = 1) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, backoffMs: [1], ...settings });
  const orders = client.topic('orders', utf8);
  await orders.appendBatch(Array.from({ length: records }, () => ({ value: 'book' })));
  const queue = orders.queue('ship');
  const jobs = async (state: JobState): Promise<JobInfo[]> => {
    const listed: JobInfo[] = [];
    for await (const job of client.admin.listJobs('orders', 'ship', { state })) listed.push(job);
    return listed;
  };
  const failures: string[] = [];
  const onFailed = (_: unknown, error: unknown): unknown => failures.push((error as Error).message);
  const id = (await jobs('waiting'))[0]!.job;
  return {
    broker,
    client,
    queue,
    jobs,
    failures,
    id,
    work: (handler: (job: Order) => unknown, options: WorkOptions = {}) =>
      queue.work(handler, { onFailed, ...options }),
    waitsFor: (names: string) =>
      eventually(async () => (await jobs('postponed'))[0]?.error === `waits for ${names}`, { what: 'the job waits' }),
    isDone: () =>
      eventually(
        async () => (await client.admin.describeQueue('orders', 'ship')).partitions[0]!.firstOpen === records,
        {
          what: 'the job is done',
        },
      ),
    /** Takes as long as the cluster needs to deliver a released job again. */
    slowly: async (): Promise<void> => {
      for (let time = 0; time < 10; time += 1) await client.topic('orders.steps', utf8).stream('other').append('x');
    },
  };
}

/** A step that takes long beside one that fails in the first attempt. */
function slowBesideFailing(slowly: () => Promise<void>) {
  const runs: string[] = [];
  const steps = (job: Order): Promise<unknown> =>
    Promise.all([
      job.step('parcel', async () => {
        runs.push('parcel');
        await slowly();
        runs.push('parcel ordered');
      }),
      job.step('mail', () => {
        runs.push('mail');
        if (job.deliveries === 1) throw new Error('no mail');
      }),
    ]);
  return { runs, steps };
}

describe('the next attempt begins after the running steps', () => {
  const ONCE = ['parcel', 'mail', 'parcel ordered', 'mail'];

  test('when the handler throws', async () => {
    const { work, slowly, isDone, failures } = await scene();
    const { runs, steps } = slowBesideFailing(slowly);
    work(steps);
    await isDone();
    expect([runs, failures]).toEqual([ONCE, ['no mail']]);
  });

  test('when the handler calls retry()', async () => {
    const { work, slowly, isDone } = await scene();
    const { runs, steps } = slowBesideFailing(slowly);
    work((job) => steps(job).catch(() => job.retry()));
    await isDone();
    expect(runs).toEqual(ONCE);
  });

  test('when a loop calls retry()', async () => {
    const { queue, slowly } = await scene();
    const { runs, steps } = slowBesideFailing(slowly);
    for await (const job of queue.jobs()) {
      await steps(job).then(
        () => job.ack(),
        () => job.retry(),
      );
      if (job.deliveries === 2) break;
    }
    expect(runs).toEqual(ONCE);
  });

  test('when a step postpones its own job, and waits for that', async () => {
    const { work, isDone } = await scene();
    let runs = 0;
    work((job) =>
      job.step('pause', async () => {
        runs += 1;
        await job.postpone({ afterMs: 1 });
      }),
    );
    await isDone();
    expect(runs).toBe(1);
  });

  test('unless one of them hangs for timeoutMs', async () => {
    const { work, isDone, failures } = await scene();
    const hang = (job: Order) => job.step('hang', () => job.deliveries > 1 || new Promise(() => undefined));
    work((job) => Promise.all([hang(job), job.deliveries === 1 && Promise.reject(new Error('no mail'))]), {
      timeoutMs: 500,
      waitForHandler: false,
    });
    await isDone();
    expect(failures).toEqual(['no mail']);
  });
});

describe('waitFor()', () => {
  test.each(['any', 'race'] as const)('in Promise.%s() continues with either answer', async (kind) => {
    const { work, queue, id, waitsFor, isDone, failures } = await scene();
    const mails: unknown[] = [];
    work(async (job) => {
      const answers = [job.waitFor('approved'), job.waitFor('canceled')];
      const verdict = await (kind === 'any' ? Promise.any(answers) : Promise.race(answers));
      await job.step('mail', () => mails.push(verdict));
    });
    await waitsFor('"approved", "canceled"');
    await queue.answer(id, 'canceled', 'no');
    await isDone();
    expect([mails, failures]).toEqual([['no'], []]);
  });

  test('in Promise.all() continues with both answers', async () => {
    const { work, queue, id, waitsFor, isDone, failures } = await scene();
    const results: unknown[] = [];
    work(async (job) => results.push(await Promise.all([job.waitFor('ann'), job.waitFor('bob')])));
    await waitsFor('"ann", "bob"');
    await queue.answer(id, 'bob', 2);
    await waitsFor('"ann"');
    await queue.answer(id, 'ann', 1);
    await isDone();
    expect([results, failures]).toEqual([[[1, 2]], []]);
  });

  const same = (answer: unknown): unknown => answer;
  test.each<[string, (job: Order) => Promise<unknown>]>([
    ['Promise.all()', (job) => Promise.all([job.waitFor('ann'), job.waitFor('bob')])],
    ['one callback for both', (job) => Promise.all(['ann', 'bob'].map((name) => job.waitFor(name).then(same)))],
    ['Promise.allSettled()', (job) => Promise.allSettled([job.waitFor('ann'), job.waitFor('bob')])],
    ['one after the other', (job) => job.waitFor('ann').catch(() => job.waitFor('bob'))],
  ])('keeps a partly answered job whose handler catches everything: %s', async (_, both) => {
    const { work, queue, id, waitsFor, isDone } = await scene();
    await queue.answer(id, 'bob', 2);
    work((job) => both(job).catch(() => undefined));
    await waitsFor('"ann"');
    await queue.answer(id, 'ann', 1);
    await isDone();
  });

  test('in Promise.any() continues through then(), and with other work after it', async () => {
    const { work, queue, id, slowly, isDone } = await scene();
    const verdicts: string[] = [];
    await queue.answer(id, 'canceled', true);
    work(async (job) => {
      const either = () => Promise.any(['approved', 'canceled'].map((name) => job.waitFor(name).then(() => name)));
      verdicts.push(await either());
      await slowly();
    });
    await isDone();
    expect(verdicts).toEqual(['canceled']);
  });

  test('holds the job back even if the handler catches its error', async () => {
    const { work, waitsFor, failures } = await scene();
    const codes: unknown[] = [];
    const caught = ({ code }: { code: string }): unknown => codes.push(code);
    work(async (job) => {
      await job.waitFor('approval').catch(caught);
      await job.step('ship', () => codes.push('shipped')).catch(caught);
      await job.ack().catch(caught);
    });
    await waitsFor('"approval"');
    expect([codes, failures]).toEqual([['NOT_HELD', 'NOT_HELD', 'INVALID'], []]);
  });

  test('beside a step that fails later is a failure, so that the step is tried again', async () => {
    const { work, slowly, waitsFor, failures } = await scene();
    let asked = 0;
    work((job) => {
      const ask = job.step('ask', async () => {
        await slowly();
        asked += 1;
        if (asked === 1) throw new Error('no mail');
      });
      return Promise.all([ask, job.waitFor('approval')]);
    });
    await waitsFor('"approval"');
    expect([asked, failures]).toEqual([2, ['no mail']]);
  });

  test('beside a step that fails before the lookup ends is a failure, also if the handler catches it', async () => {
    const { work, waitsFor, failures } = await scene();
    let asked = 0;
    work(async (job) => {
      await job.step('prepare', () => undefined);
      const ask = job.step('ask', () => {
        asked += 1;
        if (asked === 1) throw new Error('no mail');
      });
      await Promise.allSettled([ask, job.waitFor('approval')]);
    });
    await waitsFor('"approval"');
    expect([asked, failures]).toEqual([2, ['no mail']]);
  });

  test('waits after a step that has returned its failure beside a call with an answer', async () => {
    const { work, queue, id, waitsFor, failures } = await scene();
    await queue.answer(id, 'ann', 1);
    work(async (job) => {
      await job.step('prepare', () => undefined);
      await Promise.allSettled([job.step('notify', () => false), job.waitFor('ann')]);
      await job.waitFor('bob');
    });
    await waitsFor('"bob"');
    expect(failures).toEqual([]);
  });

  test('in a loop ends the attempt', async () => {
    const { queue, jobs } = await scene();
    for await (const job of queue.jobs()) {
      await expect(job.waitFor('approval')).rejects.toMatchObject({ code: 'NOT_HELD' });
      break;
    }
    expect(await jobs('postponed')).toMatchObject([{ error: 'waits for "approval"' }]);
  });

  test('in a loop does not wait if drain() interrupts the step that asks', async () => {
    const { broker, client, jobs } = await scene();
    const worker = broker.client();
    for await (const job of worker.topic('orders', utf8).queue('ship').jobs()) {
      await new Promise((begun) => void job.step('ask', () => new Promise(() => begun(true))));
      await expect(job.waitFor('approval')).rejects.toMatchObject({ code: 'NOT_HELD' });
      await worker.drain({ timeoutMs: 1 });
    }
    expect(await jobs('postponed')).toEqual([]);
    for await (const job of client.topic('orders', utf8).queue('ship').jobs()) {
      await job.ack();
      break;
    }
  });

  test('finds the answer within an hour if the job has the id of its origin', async () => {
    const { broker, client, work, queue, id, waitsFor } = await scene();
    const answers: unknown[] = [];
    await client.topic('orders', utf8).append({ value: 'copy', headers: { 'logdrive-origin': id } });
    work(async (job) =>
      job.value === 'copy' ? answers.push(await job.waitFor('approval')) : job.reject('no address'),
    );
    await waitsFor('"approval"');
    await queue.answer(id, 'approval', true);
    await broker.advance(DAY_MS / 24);
    await eventually(() => answers.length === 1, { what: 'the job continues' });
  });

  test('keeps steps and answers for months without running the job, and only while the job exists', async () => {
    // More jobs than the search for idle streams has in one page.
    const { broker, client, work, queue, id, jobs } = await scene({}, 120);
    const runs: string[] = [];
    let attempts = 0;
    const streams = async (): Promise<string[]> => {
      const names: string[] = [];
      for await (const { stream } of client.admin.listStreams('orders.steps')) names.push(stream);
      return names;
    };
    await queue.answer(id, 'landlord', true);
    work(async (job) => {
      attempts += 1;
      await job.step('ask', () => runs.push('ask'));
      await job.waitFor('landlord');
      await job.waitFor('tenant');
      runs.push('signed');
    });
    await eventually(async () => (await jobs('postponed')).length === 120, { what: 'all jobs wait' });
    const dropped = (await jobs('postponed'))[1]!.job;
    await client.admin.dropJobs('orders', 'ship', { job: dropped });
    await broker.advance(120 * DAY_MS);
    await eventually(async () => !(await streams()).includes(`ship/${dropped}`), { what: 'idle steps are deleted' });
    expect([attempts, (await streams()).length]).toEqual([120, 120]);
    await queue.answer(id, 'tenant', true);
    await eventually(() => runs.includes('signed'), { what: 'the job continues' });
    expect([attempts, runs.length]).toEqual([121, 121]);
  });
});
