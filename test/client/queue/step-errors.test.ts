/** Handlers that catch the errors of steps, race steps, or wait twice, on a real broker in memory. */
// @module-tag slow
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, LogError, Reject } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

type Handler = (job: Job<number, unknown>) => unknown;

class Declined extends Error {
  override name = 'Declined';
  readonly reason = { isFinal: true };
}

async function scene() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<number>('orders', { maxDeliveries: 3, backoffMs: [1] });
  const { id } = await queue.enqueue({ value: 7 });
  const effects: string[] = [];
  const failures: unknown[] = [];
  const reaches = (state: string) =>
    eventually(async () => (await queue.getJob(id))?.state === state, { what: `the job is ${state}` });
  return {
    client,
    queue,
    id,
    effects,
    failures,
    work: (handler: Handler) => queue.work(handler, { onFailed: (_, error) => failures.push(error) }),
    /** A step that throws in its first executions. */
    step: (job: Job<number, unknown>, name: string, { fails = 0, ms = 0 } = {}) =>
      job.step(name, async () => {
        effects.push(name);
        await pause(ms);
        if (effects.filter((each) => each === name).length <= fails) throw new Declined(`${name} was declined`);
        return name;
      }),
    reaches,
  };
}

describe('a caught error', () => {
  test('is thrown again in later runs, so that the fallback stays the only payment', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work(async (job) => {
      await step(job, 'card', { fails: 1 }).catch(() => step(job, 'wallet'));
      await job.sleep('grace', 2_000);
    });
    await reaches('completed');
    expect([effects, failures]).toEqual([['card', 'wallet'], []]);
  });

  test('is stored before the fallback begins', async () => {
    const { work, step, effects, reaches } = await scene();
    work((job) => step(job, 'card', { fails: 1 }).catch(() => step(job, 'wallet', { fails: 1 })));
    await reaches('completed');
    expect(effects).toEqual(['card', 'wallet', 'wallet']);
  });

  test.each<[string, unknown, (caught: unknown) => unknown, unknown]>([
    [
      'an error with fields and a cause',
      new Declined('no', { cause: new TypeError('expired') }),
      (caught) => [String(caught), { ...(caught as Error) }, String((caught as Error).cause)],
      ['Declined: no', { name: 'Declined', reason: { isFinal: true } }, 'TypeError: expired'],
    ],
    ['a LogError', new LogError('OVERLOADED'), (caught) => LogError.is(caught) && caught.retriable, true],
    [
      'a LogError as a cause',
      new Declined('no', { cause: new LogError('OVERLOADED') }),
      (caught) => LogError.is((caught as Error).cause),
      true,
    ],
    ['a Reject', new Reject('no'), (caught) => caught instanceof Reject, true],
    ['a string', 'no', (caught) => caught, 'no'],
    ['a huge error', new Declined('x'.repeat(2_000_000)), (caught) => (caught as Error).name, 'Declined'],
  ])('is the same in the first run as in the next: %s', async (_, thrown, inspect, expected) => {
    const { work, reaches } = await scene();
    const seen: unknown[] = [];
    work(async (job) => {
      seen.push(await job.step('card', () => Promise.reject(thrown), { errors: [Declined] }).catch(inspect));
      await job.sleep('grace', 2_000);
    });
    await reaches('completed');
    expect(seen).toEqual([expected, expected]);
  });

  test('is repeated as often as the handler has called the step', async () => {
    const { work, step, effects, reaches } = await scene();
    const tries: number[] = [];
    work(async (job) => {
      let count = 1;
      while (!(await step(job, 'card', { fails: 2 }).catch(() => false))) count += 1;
      tries.push(count);
      await job.sleep('grace', 2_000);
    });
    await reaches('completed');
    expect([tries, effects.length]).toEqual([[3, 3], 3]);
  });

  test('that is rethrown after a compensation ends the job, and says why', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work((job) =>
      step(job, 'ship', { fails: 1 }).catch((error) => step(job, 'refund').then(() => Promise.reject(error))),
    );
    await reaches('dead');
    expect(effects).toEqual(['ship', 'refund']);
    expect(failures.map(String)).toEqual([expect.stringMatching(/ship was declined\. It is not retried, because/)]);
  });

  test('that passes a step in `finally` ends the job, because a retry would skip that step', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work((job) => step(job, 'render', { fails: 1 }).finally(() => step(job, 'unlock')));
    await reaches('dead');
    expect(effects).toEqual(['render', 'unlock']);
    expect(failures.map(String)).toEqual([expect.stringContaining('move `try` and `finally` inside one step')]);
  });

  test('of the cluster starts no fallback, because the step has had its effect', async () => {
    const { work, step, effects, reaches } = await scene();
    work((job) =>
      job.step('card', () => 'x'.repeat(2_000_000)).catch(() => step(job, 'wallet').catch(() => undefined)),
    );
    await reaches('dead');
    expect(effects).toEqual([]);
  });
});

describe('an error that ends the attempt is retried, and reported as it was thrown', () => {
  test('beside a step that is stored later', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work((job) => Promise.all([step(job, 'card', { fails: 1 }), step(job, 'mail', { ms: 500 })]));
    await reaches('completed');
    expect([effects, failures]).toEqual([['card', 'mail', 'card'], [expect.any(Declined)]]);
  });

  test('in a pool that begins its next step at once', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work((job) => {
      const card = step(job, 'card', { fails: 1 });
      const next = (): Promise<string> => step(job, 'mail');
      return Promise.all([card.then(next, next), card]);
    });
    await reaches('completed');
    expect([effects, failures]).toEqual([['card', 'card', 'mail'], [expect.any(Declined)]]);
  });
});

describe.each(['race', 'any'] as const)('Promise.%s()', (kind) => {
  const first = <T>(members: Promise<T>[]): Promise<T> =>
    kind === 'race' ? Promise.race(members) : Promise.any(members);

  test.each([0, 9])('of steps keeps its winner, if the loser fails %i times', async (fails) => {
    const { work, step, failures, reaches } = await scene();
    const winners = new Set<string>();
    work(async (job) => {
      winners.add(await first([step(job, 'slow', { ms: 1_000, fails }), step(job, 'fast')]));
      await job.sleep('pickup', 2_000);
    });
    await reaches('completed');
    expect([[...winners], failures]).toEqual([['fast'], []]);
  });

  test('of a step and a wait is refused before the step runs, even if the handler catches that', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work((job) => first([step(job, 'render'), job.waitFor('canceled')]).catch(() => job.ack()));
    await reaches('dead');
    expect([effects, failures.map(String)]).toEqual([[], [expect.stringContaining('AbortSignal.timeout()')]]);
  });

  test('of a function with steps and a wait ends when the steps do', async () => {
    const { work, step, effects, reaches } = await scene();
    const render = async (job: Job<number, unknown>): Promise<string> =>
      (await step(job, 'render', { ms: 200 })) + (await step(job, 'upload', { ms: 200 }));
    work((job) => first([render(job), job.waitFor('canceled')]));
    await reaches('completed');
    expect(effects).toEqual(['render', 'upload']);
  });
});

test('a caught step that fails beside a wait ends in a dead letter that says what to write', async () => {
  const { work, step, failures, reaches } = await scene();
  work((job) => Promise.all([step(job, 'ask', { fails: 9, ms: 200 }).catch(() => undefined), job.waitFor('approval')]));
  await reaches('dead');
  const hint = expect.objectContaining({ message: expect.stringContaining('catch it inside the step') });
  expect(failures).toEqual([expect.any(Declined), expect.any(Declined), hint]);
});

describe('a second waitFor() of one name', () => {
  test('is refused, so that one approval makes one payment', async () => {
    const { work, step, queue, id, effects, failures, reaches } = await scene();
    await queue.answer(id, 'approval', true);
    work(async (job) => {
      for (const name of ['first', 'second']) if (await job.waitFor('approval')) await step(job, name);
    });
    await reaches('dead');
    expect([effects, String(failures[0])]).toEqual([
      ['first'],
      expect.stringContaining('waitFor("approval " + index)'),
    ]);
  });

  test('follows one that has lost a race, as in a loop of reminders', async () => {
    const { work, step, queue, id, effects, failures, reaches } = await scene();
    work(async (job) => {
      for (let day = 1; !(await Promise.race([job.waitFor('approval'), job.sleep(`day ${day}`, 2_000)])); day += 1) {
        await step(job, `reminder ${day}`);
      }
      await step(job, 'pay');
      await job.sleep('grace', 1_000);
    });
    await eventually(() => effects.length === 2, { what: 'two reminders' });
    await queue.answer(id, 'approval', true);
    await reaches('completed');
    expect([effects, failures]).toEqual([['reminder 1', 'reminder 2', 'pay'], []]);
  });
});
