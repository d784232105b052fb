/** Handlers that catch the errors of steps, race steps, or wait twice, on a real broker in memory. */
// @module-tag slow
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Job, Reject } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

type Handler = (job: Job<number, unknown>) => unknown;

class Declined extends Error {
  override name = 'Declined';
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
  const refusal = (call: string) =>
    expect.objectContaining({
      message: expect.stringMatching(new RegExp(`was declined\\. .* ${call}, which was refused.*inside the step`)),
      cause: expect.any(Declined),
    });

  test('starts no fallback, and ends the job, so that no retry can make a second payment', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work(async (job) => {
      await step(job, 'card', { fails: 1 }).catch(() => step(job, 'wallet'));
      await job.sleep('grace', 2_000);
    });
    await reaches('dead');
    expect([effects, failures]).toEqual([['card'], [refusal('step "wallet"')]]);
  });

  test.each<[string, string, (job: Job<number, unknown>) => unknown]>([
    ['a sleep', 'sleep "grace"', (job) => job.sleep('grace', 1)],
    ['a wait', 'wait "approval"', (job) => job.waitFor('approval')],
    ['the same step', 'step "card"', (job) => job.step('card', () => 1)],
    ['a step whose refusal is caught', 'step "alert"', (job) => job.step('alert', () => 1).catch(() => undefined)],
    [
      'a step whose refusal is replaced',
      'step "alert"',
      (job) => job.step('alert', () => 1).catch(() => Promise.reject('no')),
    ],
    ['a step that is not awaited', 'step "alert"', (job) => void job.step('alert', () => 1).catch(() => undefined)],
  ])('ends the job if %s follows it', async (_, call, next) => {
    const { work, step, failures, reaches } = await scene();
    work((job) => step(job, 'card', { fails: 9 }).catch(() => next(job)));
    await reaches('dead');
    expect(failures).toEqual([refusal(call)]);
  });

  test('is the error itself, and lets the job complete if no call follows', async () => {
    const { work, step, queue, id } = await scene();
    work((job) => step(job, 'mail', { fails: 9 }).catch((error) => error instanceof Declined));
    expect(await queue.result(id)).toBe(true);
  });

  test('is retried if it leaves the handler, although a sibling was refused meanwhile', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    onTestFinished(() => write.mockRestore());
    work((job) => {
      const shipping = step(job, 'pack', { ms: 100 }).then(() => step(job, 'ship'));
      return Promise.all([step(job, 'card', { fails: 1 }), shipping]).finally(() => pause(1_000));
    });
    await reaches('completed');
    expect([effects, failures]).toEqual([['pack', 'card', 'card', 'ship'], [expect.any(Declined)]]);
    expect(write.mock.calls.join()).toContain('step "ship", which was refused');
  });

  test("gives way to the handler's own Reject, if a sibling was refused meanwhile", async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work((job) =>
      Promise.all([
        step(job, 'card', { fails: 1 }),
        step(job, 'pack', { ms: 100 }).then(() => step(job, 'ship')),
      ]).catch(() => pause(1_000).then(() => Promise.reject(new Reject('declined')))),
    );
    await reaches('dead');
    expect([effects, failures.map(String)]).toEqual([['card', 'pack'], ['Reject: declined']]);
  });

  test('is final if its step has lost to a timer', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work(async (job) => {
      if (await Promise.race([step(job, 'card', { fails: 1, ms: 2_000 }), pause(1_000)])) return;
      await step(job, 'wallet', { ms: 3_000 });
      await job.sleep('grace', 10_000);
    });
    await reaches('dead');
    expect([effects, failures]).toEqual([['card', 'wallet'], [expect.any(Reject)]]);
  });

  test('that the step returns makes a dead letter, because a copy would lose its class', async () => {
    const { work, step, effects, failures, reaches } = await scene();
    work(async (job) => {
      if (!((await job.step('card', () => new Declined())) instanceof Declined)) await step(job, 'ship');
    });
    await reaches('dead');
    expect([effects, String(failures)]).toEqual([[], expect.stringContaining('result is an instance of Declined')]);
  });

  test('starts the fallback if the step catches it, and a redrive continues after that correction', async () => {
    const { work, step, queue, effects, reaches } = await scene();
    const wrong = work((job) => step(job, 'card', { fails: 9 }).catch(() => step(job, 'wallet')));
    await reaches('dead');
    await wrong.drain();
    work(async (job) => {
      const card = await job.step('card', () => Promise.reject(new Declined()).catch(() => false));
      if (!card) await step(job, 'wallet');
      await job.sleep('grace', 2_000);
    });
    await queue.redrive();
    await reaches('completed');
    expect(effects).toEqual(['card', 'wallet']);
  });

  test('keeps the retries if the step catches it only in the last attempt', async () => {
    const { work, step, effects, reaches } = await scene();
    const ship = async (): Promise<boolean> => {
      effects.push('ship');
      throw new Declined();
    };
    work(async (job) => {
      const isShipped = await job.step('ship', () => (job.isLastAttempt ? ship().catch(() => false) : ship()));
      if (!isShipped) await step(job, 'refund');
    });
    await reaches('completed');
    expect(effects).toEqual(['ship', 'ship', 'ship', 'refund']);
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

describe.each<[string, (job: Job<number, unknown>) => Promise<unknown>]>([
  ['a failed step', (job) => job.step('card', () => Promise.reject(new Declined()))],
  ['a sleep', (job) => job.sleep('poll', 86_400_000)],
])('a loop that catches the errors of %s', (_, call) => {
  const loop = async (job: Job<number, unknown>): Promise<never> => {
    for (;;) await call(job).catch(() => pause(5_000));
  };

  test('ends its job, but only after the running steps have ended', async () => {
    const { queue, id, work, step, reaches } = await scene();
    work((job) => Promise.all([step(job, 'pack', { ms: 60_000 }), loop(job)]));
    await pause(55_000);
    expect((await queue.getJob(id))?.state).toBe('running');
    await pause(60_000);
    await reaches('dead');
  });

  test('makes a dead letter inside a step', async () => {
    const { queue, id, work } = await scene();
    work((job) => job.step('loop', () => loop(job)));
    await expect(queue.result(id)).rejects.toThrow('cannot be nested');
  });

  test('does not block the process', async () => {
    const { work } = await scene();
    const hasYielded = Promise.withResolvers<boolean>();
    work(async (job) => {
      for (let count = 0; count < 2; count += 1) await call(job).catch(() => undefined);
      setImmediate(() => hasYielded.resolve(true));
      await call(job).catch(() => hasYielded.resolve(false));
    });
    expect(await hasYielded.promise).toBe(true);
  });
});

test.each<[string, (job: Job<number, unknown>) => Promise<unknown>]>([
  ['step', (job) => job.step('card', () => true)],
  ['sleep', (job) => job.sleep('card', 2_000)],
])('a %s inside a step is refused, and the outer step is not stored', async (kind, call) => {
  const { queue, id, work, step, effects, failures, reaches } = await scene();
  work(async (job) => step(job, (await job.step('pay', () => call(job).catch(() => false))) ? 'ship' : 'wallet'));
  await reaches('dead');
  expect([effects, String(failures)]).toEqual([[], expect.stringContaining(`Step "pay" has called ${kind} "card"`)]);
  expect((await queue.getJob(id))?.steps?.map((entry) => entry.kind)).toEqual(['attempt']);
});

test('a late refusal still runs the `finally` of its branch', async () => {
  const { work, step, reaches } = await scene();
  const released = Promise.withResolvers<void>();
  work((job) => {
    const twice = (name: string, ms: number) => step(job, name, { ms }).then(() => step(job, `${name} again`));
    return Promise.all([
      step(job, 'card', { fails: 9 }),
      twice('fast', 100),
      twice('slow', 40_000).finally(released.resolve),
    ]);
  });
  await released.promise;
  await reaches('dead');
});

describe('a step that awaits another call', () => {
  const caught = async (call: Promise<unknown>): Promise<unknown> => {
    try {
      return await call;
    } catch {
      return false;
    }
  };

  test.each<[string, (call: Promise<unknown>) => unknown]>([
    ['try', caught],
    ['catch()', (call) => call.catch(() => false)],
    ['Promise.allSettled()', (call) => Promise.allSettled([call])],
  ])('ends the job if it catches the error with %s, so that the call does not run again', async (_, use) => {
    const { queue, id, work, step, effects } = await scene();
    work(async (job) => {
      const card = step(job, 'card', { fails: 1, ms: 100 });
      await job.step('decide', () => use(card));
      throw new Error('The database is down.');
    });
    await expect(queue.result(id)).rejects.toThrow('Step "decide" has caught the error of another');
    expect(effects).toEqual(['card']);
    expect((await queue.getJob(id))?.steps?.map((entry) => entry.kind)).toEqual(['attempt']);
  });

  test('is retried with that call if it does not catch the error', async () => {
    const { queue, id, work, step, effects } = await scene();
    work((job) => {
      const card = step(job, 'card', { fails: 1, ms: 100 });
      return job.step('mail', () => card);
    });
    expect([await queue.result(id), effects]).toEqual(['card', ['card', 'card']]);
  });

  test('stores nothing if it catches the error of a wait', async () => {
    const { queue, id, work } = await scene();
    work((job) => {
      const approval = job.waitFor('approval');
      return job.step('decide', () => approval.catch(() => false));
    });
    await expect(queue.result(id)).rejects.toThrow('has caught the error of another step or wait');
  });

  test('stores nothing if the result of that call could not be stored', async () => {
    const { queue, id, work, reaches } = await scene();
    work((job) => {
      const card = job.step('card', () => 'x'.repeat(2_000_000));
      return job.step('decide', () => card.catch(() => false));
    });
    await reaches('dead');
    expect((await queue.getJob(id))?.steps?.map((entry) => entry.kind)).toEqual(['attempt']);
  });

  test('may race two steps that succeed', async () => {
    const { queue, id, work, step } = await scene();
    work((job) => {
      const calls = [step(job, 'fast', { ms: 100 }), step(job, 'slow', { ms: 1_000 })];
      return job.step('first', () => Promise.race(calls));
    });
    expect(await queue.result(id)).toBe('fast');
  });
});

test.each<[string, (approval: Promise<unknown>, ask: Promise<unknown>) => Promise<unknown>]>([
  ['beside it', (approval, ask) => Promise.all([approval, ask])],
  ['before it is awaited', (approval, ask) => ask.then(() => approval)],
])('a step that other work delays until its job waits is reported: %s', async (_, combine) => {
  const { work, step, effects, reaches } = await scene();
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  work((job) =>
    combine(
      job.waitFor('approval'),
      pause(1_000).then(() => step(job, 'ask')),
    ),
  );
  await reaches('postponed');
  await eventually(() => write.mock.calls.join().includes('Step "ask" does not run'), { what: 'the warning' });
  expect(effects).toEqual([]);
});

test('a loop over jobs() waits for several answers, although a branch is refused after the first miss', async () => {
  const { queue, id, step, effects, reaches } = await scene();
  const ask = (job: Job<number, unknown>, name: string, ms: number): Promise<unknown> =>
    step(job, name, { ms }).then(() => job.waitFor(name));
  const loop = (async () => {
    for await (const job of queue.jobs()) {
      const answers = await Promise.all([ask(job, 'ann', 10), ask(job, 'bob', 500)]).catch(() => undefined);
      if (answers !== undefined) return await job.ack();
    }
  })();
  await pause(10_000);
  expect(await queue.getJob(id)).toMatchObject({ state: 'postponed', attempts: [] });
  for (const name of ['ann', 'bob']) await queue.answer(id, name, true);
  await loop;
  await reaches('completed');
  expect(effects).toEqual(['ann', 'bob']);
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

  test.each([0, 1])('of steps keeps its winner, if the loser fails %i times', async (fails) => {
    const { work, step, failures, reaches } = await scene();
    const winners = new Set<string>();
    work(async (job) => {
      winners.add(await first([step(job, 'slow', { ms: 1_000, fails }), step(job, 'fast')]));
      await job.sleep('pickup', 2_000);
    });
    await reaches('completed');
    expect([[...winners], failures.length]).toEqual([['fast'], fails]);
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
