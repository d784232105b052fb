/** Handlers that tell the errors of steps apart by what a stored copy lacks, on a real broker in memory. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import type { Job } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

type Order = Job<number, unknown>;
type Step = (name: string) => Promise<unknown>;
type Handler = (step: Step, job: Order) => Promise<unknown>;

class Declined extends Error {
  override name = 'Declined';
  readonly response = new Response(null, { status: 402 });
}

const REFUSAL = /copy of the error of step "card", and has skipped the step "wallet".*error\.name/;
const byClass = (error: unknown): boolean => error instanceof Declined;
const byName = (error: unknown): boolean => (error as Error).name === 'Declined';

/** @param failing The steps that throw in their first execution. */
async function scene(failing = ['card']) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const queue = await broker.client().queue<number>('orders', { maxDeliveries: 3, backoffMs: [1] });
  const { id } = await queue.enqueue({ value: 7 });
  const effects: string[] = [];
  const failures: unknown[] = [];
  const run = (name: string): void => {
    const isFirst = !effects.includes(name);
    effects.push(name);
    if (isFirst && failing.includes(name)) throw new Declined(`${name} was declined`);
  };
  const workUntil = async (state: string, handler: Handler): Promise<void> => {
    const worker = queue.work((job) => handler((name) => job.step(name, () => run(name)), job), {
      onFailed: (_, error) => failures.push(error),
    });
    await eventually(async () => (await queue.getJob(id))?.state === state, { what: `the job is ${state}` });
    await worker.drain();
  };
  return { queue, id, effects, failures, workUntil };
}

function paying(isDeclined: (error: unknown) => boolean, otherwise: Handler = (step) => step('invoice')): Handler {
  return async (step, job) => {
    await step('card').catch(async (error) => {
      await step('audit');
      await (isDeclined(error) ? step('wallet') : otherwise(step, job));
    });
    await job.sleep('grace', 1_000);
  };
}

test("the attempt in which a step throws gets the step's own error", async () => {
  const { workUntil, effects, failures } = await scene();
  await workUntil('completed', (step) =>
    step('card').catch((error) => step(byClass(error) && error.response.status === 402 ? 'wallet' : 'invoice')),
  );
  expect([effects, failures]).toEqual([['card', 'wallet'], []]);
});

test.each<[string, Handler]>([
  ['another step', paying(byClass)],
  ['another wait', paying(byClass, (_, job) => job.waitFor('payment'))],
  ['the next stored call', paying(byClass, async () => undefined)],
  ['ack()', paying(byClass, (_, job) => job.ack())],
  ['another step, for a field that is not stored', paying((error) => (error as Declined).response?.status === 402)],
])('a copy that leads the handler to %s is refused, and the corrected job continues', async (_, handler) => {
  const { workUntil, queue, effects, failures } = await scene();
  await workUntil('dead', handler);
  expect(failures.map(String)).toEqual([expect.stringMatching(REFUSAL)]);
  await queue.redrive();
  await workUntil('completed', paying(byName));
  expect(effects).toEqual(['card', 'audit', 'wallet']);
});

test('a copy cannot lead past a fallback that has begun, but has stored nothing', async () => {
  const { workUntil, effects, failures } = await scene(['card', 'wallet']);
  await workUntil('dead', (step) => step('card').catch((error) => step(byClass(error) ? 'wallet' : 'invoice')));
  expect([effects, String(failures.at(-1))]).toEqual([['card', 'wallet'], expect.stringMatching(REFUSAL)]);
});

test('a new step waits until a concurrent part has repeated its calls', async () => {
  const { workUntil, effects } = await scene();
  await workUntil('completed', async (step, job) => {
    const isRetry = effects.length > 0;
    const pay = async (error: unknown): Promise<void> => {
      if (error instanceof Error) await Promise.all([step('wallet'), isRetry && step('tip')]);
    };
    const mail = (): Promise<unknown> => step('mail').then(() => step('print').then(() => step('file')));
    await Promise.all([step('card').catch(pay), mail()]);
    if (!isRetry) await job.retry();
  });
  expect(effects.toSorted()).toEqual(['card', 'file', 'mail', 'print', 'tip', 'wallet']);
});

test('a deployment may change the steps of a handler that tests the name', async () => {
  const { workUntil, effects } = await scene(['card', 'wallet']);
  await workUntil('completed', (step, job) =>
    step('card').catch((error) => byName(error) && step(job.deliveries === 1 ? 'wallet' : 'voucher')),
  );
  expect(effects).toEqual(['card', 'wallet', 'voucher']);
});

test('a cleanup that waits for the last attempt keeps the retries', async () => {
  const { workUntil, effects } = await scene();
  await workUntil('dead', async (step, job) => {
    try {
      await job.step('render', () => {
        effects.push('render');
        throw new Error('The renderer is down.');
      });
    } catch (error) {
      if (job.isLastAttempt) await step('cleanup');
      throw error;
    }
  });
  expect(effects).toEqual(['render', 'render', 'render', 'cleanup']);
});
