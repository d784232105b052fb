/** Waits in nested combinators, on a real broker in memory. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform } from '../../../src/client/connection/platform-node.ts';
import { type Job, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';

type Flow = (job: Job<string, string>) => Promise<unknown>;

const DAY_MS = 86_400_000;
const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const both: Flow = (job) => Promise.all([job.waitFor('ann'), job.waitFor('bob')]);
const deadline: Flow = (job) => job.sleep('deadline', DAY_MS);

/** Runs one job through the flow and two steps. */
async function scene(flow: Flow, answers: readonly string[] = [], timeoutMs = 60_000) {
  const warn = vi.spyOn(nodePlatform, 'warn').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, backoffMs: [DAY_MS] });
  await client.topic('orders', utf8).append({ value: 'book' });
  const queue = client.topic('orders', utf8).queue('ship');
  const id = (await listOf(admin.listJobs('orders', 'ship', { state: 'waiting' })))[0]!.job;
  for (const name of answers) await queue.answer(id, name, name);
  const [results, failures]: [unknown[], string[]] = [[], []];
  const handler: Flow = async (job) => {
    const result = await flow(job);
    await job.step('first', () => undefined);
    await job.step('second', () => results.push(result));
  };
  queue.work(handler, { timeoutMs, waitForHandler: false, onFailed: (_, error) => void failures.push(String(error)) });
  const reaches = (state: string) =>
    eventually(
      async () => {
        const job = await admin.getJob('orders', 'ship', id);
        return job.state === state && job;
      },
      { what: `the job is ${state}` },
    );
  return { broker, queue, id, results, failures, reaches, warn };
}

const RACES: [string, Flow][] = [
  ['all() in race()', (job) => Promise.race([both(job), deadline(job)])],
  ['all() in any()', (job) => Promise.any([deadline(job), both(job)])],
];

test.each(RACES)('%s ends at the deadline if an answer is missing', async (_, flow) => {
  const { broker, results, failures, reaches } = await scene(flow, ['ann']);
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"', dueMs: expect.any(Number) });
  await broker.advance(2 * DAY_MS);
  await reaches('completed');
  expect([results.length, failures]).toEqual([1, []]);
});

test.each(RACES)('%s ends before the deadline with all answers', async (_, flow) => {
  const { results, failures, reaches } = await scene(flow, ['ann', 'bob']);
  await reaches('completed');
  expect([results, failures]).toEqual([[['ann', 'bob']], []]);
});

test.each([[['ann', 'bob']], [['canceled']]])(
  'all() beside two waits in race() ends with the answers %j',
  async (answers) => {
    const { results, reaches } = await scene(
      (job) => Promise.race([both(job), job.waitFor('canceled'), deadline(job)]),
      answers,
    );
    await reaches('completed');
    expect(results.flat()).toEqual(answers);
  },
);

test.each<[string, Flow]>([
  [
    'of async functions',
    (job) => Promise.race(['ann', 'canceled'].map(async (name) => ({ name, by: await job.waitFor(name) }))),
  ],
  ['without a wait of its own', (job) => Promise.race([both(job), Promise.all([deadline(job)])])],
  [
    'whose winner runs a step',
    (job) => Promise.race([both(job).then(() => job.step('slow', () => pause(1_500))), deadline(job)]),
  ],
])('a race %s ends with its winner', async (_, flow) => {
  const { results, failures, reaches, warn } = await scene(flow, ['ann', 'bob']);
  await reaches('completed');
  expect([results.length, failures, warn.mock.calls]).toEqual([1, [], []]);
});

test('all() of waits with timeoutMs ends at the deadline without a warning', async () => {
  const { broker, results, reaches, warn } = await scene(
    (job) => Promise.all(['ann', 'bob'].map((name) => job.waitFor(name, { timeoutMs: DAY_MS }))),
    ['ann'],
  );
  await reaches('postponed');
  await broker.advance(2 * DAY_MS);
  await reaches('completed');
  expect([results, warn.mock.calls]).toEqual([[['ann', undefined]], []]);
});

const raceAndBob: Flow = (job) => Promise.all([Promise.race([job.waitFor('ann'), deadline(job)]), job.waitFor('bob')]);

test.each<[string, Flow]>([
  ['race() in all()', raceAndBob],
  ['all() in all() with a catch', (job) => Promise.all([both(job), job.sleep('now', 0)]).catch(() => undefined)],
])('%s keeps waiting for the missing answer', async (_, flow) => {
  const { queue, id, results, failures, reaches } = await scene(flow, ['ann']);
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"' });
  expect([results, failures]).toEqual([[], []]);
  await queue.answer(id, 'bob', 'bob');
  await reaches('completed');
});

test('race() in all() begins to wait before a short timeoutMs ends the handler', async () => {
  const { reaches } = await scene(raceAndBob, ['ann'], 500);
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"', attempts: [] });
});

test.each<[string, Flow]>([
  ['race() in all()', raceAndBob],
  ['all() and race() in all()', (job) => Promise.all([both(job), Promise.race([job.sleep('now', 0), deadline(job)])])],
  ['an undecided race', (job) => Promise.race([both(job), deadline(job)])],
  ['all() in all()', (job) => Promise.all([both(job), job.sleep('now', 0)])],
])('%s with a slow catch looks like a race that was won, and is refused', async (_, flow) => {
  const { results, failures, reaches } = await scene((job) => flow(job).catch(() => pause(20)), ['ann']);
  await reaches('dead');
  expect([results, failures]).toEqual([[], [expect.stringContaining('rethrow that error')]]);
});

test('a single wait with a slow catch keeps waiting, without failing or spinning', async () => {
  const swallow = vi.fn(() => pause(20));
  const { queue, id, results, failures, reaches } = await scene((job) => job.waitFor('bob').catch(swallow));
  await pause(30_000);
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"', attempts: [] });
  expect([swallow.mock.calls.length, results, failures]).toEqual([1, [], []]);
  await queue.answer(id, 'bob', 'bob');
  await reaches('completed');
});

test.each(RACES)('%s is refused if work outside of steps follows', async (_, flow) => {
  const { results, failures, reaches } = await scene((job) => flow(job).then(() => pause(50)), ['ann', 'bob']);
  await reaches('dead');
  expect([results, failures]).toEqual([[], [expect.stringContaining('pass it directly to Promise.race()')]]);
});

test('a plain race ends although work outside of steps follows', async () => {
  const flow: Flow = (job) => Promise.race([job.waitFor('ann'), deadline(job)]).then(() => pause(5_000));
  const { results, failures, reaches } = await scene(flow, ['ann']);
  await reaches('completed');
  expect([results.length, failures]).toEqual([1, []]);
});

type Race = () => Promise<unknown>;

test.each<[string, (loser: Promise<unknown>, race: Race, job: Job<string, string>) => Promise<unknown>]>([
  ['awaited at once', async (loser, race) => (await race()) ?? (await loser)],
  ['awaited later', async (loser, race) => (await race()) ?? (await pause(50)) ?? (await loser)],
  ['returned later', (loser, race) => race().then(() => pause(50).then(() => loser))],
  ['awaited beside the race', async (loser, race) => (await Promise.all([(async () => await loser)(), race()]))[0]],
  [
    'raced again',
    async (loser, race, job) => {
      await race();
      await pause(50);
      await Promise.race([loser, job.sleep('again', 0)]);
      await pause(50);
      return await Promise.race([loser, deadline(job)]);
    },
  ],
])('the loser of a race that is %s keeps its job waiting, and no step runs in its catch', async (_, use) => {
  const refund = vi.fn();
  const { queue, id, results, failures, reaches } = await scene((job) => {
    const loser = job.waitFor('ann');
    const race: Race = () => Promise.race([loser, job.sleep('now', 0)]);
    return use(loser, race, job).catch(() => job.step('refund', refund));
  });
  await pause(2_000);
  expect(refund).not.toHaveBeenCalled();
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "ann"', attempts: [] });
  await queue.answer(id, 'ann', 'yes');
  await reaches('completed');
  expect([results, failures, refund.mock.calls]).toEqual([['yes'], [], []]);
});

test('the loser of a race calls none of its callbacks, and they do not keep its job waiting', async () => {
  const callback = vi.fn();
  const { failures, reaches } = await scene(async (job) => {
    const loser = job.waitFor('ann');
    await Promise.race([loser.catch(callback).finally(callback), job.sleep('now', 0)]);
    loser.catch(callback);
    await pause(50);
  });
  await reaches('completed');
  expect([failures, callback.mock.calls]).toEqual([[], []]);
});

test('an answer reaches its job under an id with leading zeros', async () => {
  const { queue, id, results, reaches } = await scene((job) => job.waitFor('ann'));
  await reaches('postponed');
  await queue.answer(id.replace(/\d+/g, '0$&'), 'ann', 'yes');
  await reaches('completed');
  expect(results).toEqual(['yes']);
});

test.each<[string, (wait: Promise<unknown>) => unknown]>([
  ['awaits', async (wait) => await wait],
  ['returns', (wait) => wait],
  ['combines', async (wait) => (await Promise.all([wait, pause(10)]))[0]],
  ['works and then awaits', (wait) => pause(1_500).then(() => wait)],
])('a step that %s an earlier wait frees its slot long before timeoutMs', async (_, use) => {
  const flow: Flow = async (job) => {
    const [ann, bob] = [job.waitFor('ann'), job.waitFor('bob')];
    await ann;
    return await job.step('use', () => use(bob));
  };
  const { queue, id, results, failures, reaches } = await scene(flow, ['ann'], 600_000);
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"', attempts: [] });
  await queue.answer(id, 'bob', 'bob');
  await reaches('completed');
  expect([results, failures]).toEqual([['bob'], []]);
});

test('a step that awaits an earlier wrapped wait makes the job wait at once', async () => {
  const flow: Flow = async (job) => {
    const [ann, bob] = ['ann', 'bob'].map(async (name) => await job.waitFor(name));
    await ann;
    return await job.step('use', async () => await bob);
  };
  const { queue, id, results, failures, reaches } = await scene(flow, ['ann'], DAY_MS);
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"', attempts: [] });
  await queue.answer(id, 'bob', 'bob');
  await reaches('completed');
  expect([results, failures]).toEqual([['bob'], []]);
});

test('a step that hangs after a nested race times out', async () => {
  const flow: Flow = (job) =>
    Promise.race([both(job), deadline(job)]).then(() => job.step('hang', () => pause(DAY_MS)));
  const { failures, reaches } = await scene(flow, ['ann', 'bob'], 3_000);
  await reaches('postponed');
  expect(failures).toEqual([expect.stringContaining('took longer than 3000 ms')]);
});

test('a race of more names than fit into a reason does not wake hourly, and its last name wakes it', async () => {
  const names = Array.from({ length: 40 }, (_, at) => String(at).padStart(100, '0'));
  const flow = vi.fn<Flow>((job) => Promise.race(names.map((name) => job.waitFor(name))));
  const { broker, queue, id, results, reaches } = await scene(flow);
  await reaches('postponed');
  await broker.advance(DAY_MS);
  expect(await queue.answer(id, names.at(-1)!, 'last')).toMatchObject({ wasWaiting: true });
  await reaches('completed');
  expect([results, flow.mock.calls.length]).toEqual([['last'], 2]);
});

const remind = (job: Job<string, string>, other: Promise<unknown>): Promise<unknown> =>
  Promise.race([job.sleep('now', 0), other]).then(() => job.step('remind', () => undefined));

test.each<[string, Flow]>([
  ['beside a race', (job) => Promise.all([both(job), remind(job, deadline(job))])],
  ['beside a race with one wait', (job) => Promise.all([both(job), remind(job, new Promise(() => undefined))])],
  [
    'that is awaited after a race',
    async (job) => {
      const approvals = both(job);
      approvals.catch(() => undefined);
      await remind(job, deadline(job));
      await approvals;
    },
  ],
])('an unrelated all() %s keeps its job waiting, and no step runs in its catch', async (_, flow) => {
  const refund = vi.fn();
  const saga: Flow = (job) => flow(job).catch(() => job.step('refund', refund));
  const { queue, id, reaches } = await scene(saga, ['ann']);
  await pause(1_000);
  expect(refund).not.toHaveBeenCalled();
  expect(await reaches('postponed')).toMatchObject({ error: 'waits for "bob"' });
  await queue.answer(id, 'bob', 'bob');
  await reaches('completed');
});

test('a wait that has lost a race suspends the job when compiled code awaits it through then()', async () => {
  const { queue, id, results, reaches } = await scene(async (job) => {
    const approval = job.waitFor('ann');
    await Promise.race([approval, job.sleep('now', 0)]);
    return await new Promise((resolve, reject) => {
      approval.then(
        (answer) => resolve(answer),
        (error) => reject(error),
      );
    });
  });
  await reaches('postponed');
  await queue.answer(id, 'ann', 'yes');
  await reaches('completed');
  expect(results).toEqual(['yes']);
});
