/** Handlers that tell the errors of steps apart by what a stored copy lacks, on a real broker in memory. */
// @module-tag slow
import { format, inspect } from 'node:util';
import { APICallError } from 'ai';
import { pino } from 'pino';
import { expect, onTestFinished, test } from 'vitest';
import { type Job, Reject, type StepOptions, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

type Order = Job<number, unknown>;
type Step = (name: string, options?: StepOptions) => Promise<unknown>;
type Handler = (step: Step, job: Order) => Promise<unknown>;

class Declined extends Error {
  override name = 'Declined';
  readonly response = new Response(null, { status: 402 });

  isFinal(): boolean {
    return true;
  }
}

class Expired extends Declined {}

const byClass = (error: unknown): boolean => error instanceof Declined;
const byConstructor = (error: unknown): boolean => (error as Error).constructor === Declined;
const byName = (error: unknown): boolean => (error as Error).name === 'Declined';
const classNameOf = (error: unknown): string => (error as Error).constructor.name;

/** Whether each usual way to log the error shows its message. */
function isLogged(error: unknown): boolean {
  const lines = [inspect(error), String(error), format('%s', error), format('%o', error), format('Failed', { error })];
  const logger = pino({}, { write: (line) => void lines.push(line) });
  logger.error(error);
  logger.error({ err: error }, 'Failed');
  logger.error(new Error('Failed', { cause: error }));
  return lines.every((line) => line.includes('card was declined'));
}

/** @param failing The steps that throw in their first execution. */
async function scene(failing = ['card']) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<number>('orders', { maxDeliveries: 3, backoffMs: [1] });
  const { id } = await queue.enqueue({ value: 7 });
  const effects: string[] = [];
  const failures: unknown[] = [];
  const run = (name: string): void => {
    const isFirst = !effects.includes(name);
    effects.push(name);
    if (isFirst && failing.includes(name)) throw new Declined(`${name} was declined`);
  };
  const workUntil = async (state: string, handler: Handler): Promise<void> => {
    const worker = queue.work((job) => handler((name, options) => job.step(name, () => run(name), options), job), {
      onFailed: (_, error) => failures.push(error),
    });
    await eventually(async () => (await queue.getJob(id))?.state === state, { what: `the job is ${state}` });
    await worker.drain();
  };
  return { client, queue, id, effects, failures, workUntil };
}

/** Acts on the error only after a sleep, so only in a run that gets the copy. */
function paying(isDeclined: (error: unknown) => boolean, options?: StepOptions): Handler {
  return async (step, job) => {
    const declined = await step('card', options).then(() => false, isDeclined);
    await job.sleep('grace', 1_000);
    await step(declined ? 'cancel' : 'ship');
  };
}

test("the attempt in which a step throws gets the step's own error", async () => {
  const { workUntil, effects, failures } = await scene();
  await workUntil('completed', (step) =>
    step('card').catch((error) => step(byClass(error) && error.response.status === 402 ? 'wallet' : 'invoice')),
  );
  expect([effects, failures]).toEqual([['card', 'wallet'], []]);
});

test.each<[string, (error: unknown) => boolean, string]>([
  ['its class', byClass, '{ errors: [Declined] }'],
  ['a class that it has', (error) => error instanceof Error, '{ errors: [Error] }'],
  ['its class, as a logger does', isLogged, '{ errors: [Error] }'],
  [
    'its constructor and then its name',
    (error) => [byConstructor(error), classNameOf(error)][0] as boolean,
    '[Declined]',
  ],
  ['its constructor', byConstructor, '{ errors: [Declined] }'],
  ['a method', (error) => (error as Declined).isFinal?.(), '{ errors: [Declined] }'],
  ['a field that is not stored', (error) => (error as Declined).response?.status === 402, 'error.response, which'],
])('a run that asks the copy for %s is refused, and the corrected job continues', async (_, isDeclined, advice) => {
  const { workUntil, queue, effects, failures } = await scene();
  await workUntil('dead', paying(isDeclined));
  expect(failures.map(String)).toEqual([expect.stringContaining(advice)]);
  await queue.redrive();
  await workUntil('completed', paying(byName));
  expect(effects).toEqual(['card', 'cancel']);
});

test.each<[string, Handler]>([
  ['returns', async () => undefined],
  ['calls ack()', (_, job) => job.ack()],
  ['catches the refusal', (step) => step('ship').catch(() => undefined)],
])('a misled run is refused even if it %s', async (_, otherwise) => {
  const { workUntil, effects } = await scene(['card', 'wallet']);
  await workUntil('dead', (step, job) =>
    step('card').catch((error) => (byClass(error) ? step('wallet') : otherwise(step, job))),
  );
  expect(effects).toEqual(['card', 'wallet']);
});

test.each<[string, (error: unknown) => boolean, StepOptions?]>([
  ['has a listed class', (error) => byClass(error) && (error as Declined).isFinal(), { errors: [TypeError, Declined] }],
  ['can be logged with its class', isLogged, { errors: [Declined] }],
  ['can be logged as a plain error', isLogged, { errors: [Error] }],
  ['is an error', (error) => Error.isError(error) && String(error) === 'Declined: card was declined'],
  ['has the name of a listed class', (error) => classNameOf(error) === 'Declined', { errors: [Declined] }],
  ['lacks what the error lacks', (error) => !(error as NodeJS.ErrnoException).code && !(error as Error).cause],
])('the copy %s', async (_, isDeclined, options) => {
  const { workUntil, effects, failures } = await scene();
  await workUntil('completed', paying(isDeclined, options));
  expect([effects, failures]).toEqual([['card', 'cancel'], []]);
});

test('a copy leaves the class Error as it is', async () => {
  await (await scene()).workUntil('completed', paying(byName));
  expect(Object.hasOwn(Error, Symbol.hasInstance)).toBe(false);
});

test.each<[string, StepOptions['errors'], Error, readonly string[]]>([
  ['a plain Error', [Error], new Expired('no'), ['Error']],
  ['its listed base', [Error, Declined], new Expired('no'), ['Declined']],
  ['its own listed class', [Error, Declined, Expired], new Expired('no'), ['Expired']],
  ['its built-in base', [Error], Object.assign(new (class Gone extends Reject {})('no'), { name: 'Gone' }), ['Reject']],
  ['an error with a plain cause', [Error], new TypeError('no', { cause: new Expired() }), ['TypeError', 'Error']],
])('if Error is listed, every attempt gets the error as %s', async (_, errors, thrown, expected) => {
  const { workUntil, failures } = await scene();
  const seen: unknown[] = [];
  await workUntil('completed', async (_step, job) => {
    const error = await job.step('card', () => Promise.reject<Error>(thrown), { errors }).catch((each: Error) => each);
    seen.push([error, error.cause ?? []].flat().map(classNameOf));
    await job.sleep('grace', 1_000);
  });
  expect([seen, failures]).toEqual([[expected, expected], []]);
});

/** Returns what each run has learned about the error of its step, and the failures of the job. */
async function answersOf(state: string, thrown: Error, errors: StepOptions['errors'], ask: (error: Error) => boolean) {
  const { workUntil, failures } = await scene();
  const answers: boolean[] = [];
  await workUntil(state, async (_step, job) => {
    await job.step('card', () => Promise.reject(thrown), { errors }).catch((error: Error) => answers.push(ask(error)));
    await job.sleep('grace', 1_000);
  });
  return { answers, failures: failures.map(String) };
}

const MARK = Symbol.for('shop.error');

class Marked extends Error {
  static override [Symbol.hasInstance](error: object): boolean {
    return Reflect.get(error, MARK) === true;
  }

  get [MARK](): boolean {
    return true;
  }
}

const overloaded = new APICallError({ message: 'no', url: '', requestBodyValues: {} });

test.each<[string, Error, StepOptions['errors'], (error: Error) => boolean]>([
  ['an error of the AI SDK', overloaded, undefined, APICallError.isInstance],
  ['an error with a listed class', overloaded, [APICallError], APICallError.isInstance],
  ['a plain error', overloaded, [Error], APICallError.isInstance],
  ['a class with its own instanceof', new Marked(), undefined, (error) => error instanceof Marked],
  ['an item', new AggregateError([new Marked()]), [], (error) => (error as AggregateError).errors[0] instanceof Marked],
])('the copy keeps the symbol that marks %s', async (_, thrown, errors, ask) => {
  expect(await answersOf('completed', thrown, errors, ask)).toEqual({ answers: [true, true], failures: [] });
});

const newRateLimit = (): ErrorConstructor => class RateLimit extends Error {} as ErrorConstructor;
const OurLimit = newRateLimit();
const TheirLimit = newRateLimit();
const isOurLimit = (error: Error): boolean => error instanceof OurLimit;

test.each([[[OurLimit]], [[OurLimit, TheirLimit]]])(
  'classes that share a name are not confused: %o',
  async (errors) => {
    expect(await answersOf('dead', new TheirLimit(), errors, isOurLimit)).toEqual({
      answers: [false, false],
      failures: [expect.stringContaining('Several classes have the name "RateLimit"')],
    });
  },
);

test.each([new TheirLimit(), new (class Daily extends TheirLimit {})()])(
  'if Error is listed, a class is not replaced by another with its name: %#',
  async (thrown) => {
    const { answers } = await answersOf('completed', thrown, [Error, OurLimit], isOurLimit);
    expect(answers).toEqual([false, false]);
  },
);

test('if Error is listed, an error that leaves the handler is retried', async () => {
  const { workUntil, effects, failures } = await scene();
  await workUntil('completed', (step) => step('card', { errors: [Error] }));
  expect([effects, failures.map(String)]).toEqual([['card', 'card'], ['Declined: card was declined']]);
});

test('a logger skips a list with functions, which an HTTP client has attached to its error', async () => {
  const { workUntil, failures } = await scene();
  const thrown = Object.assign(new Error('card was declined'), { config: { transforms: [String] } });
  await workUntil('completed', async (_, job) => {
    await job.step('card', () => Promise.reject(thrown)).catch((error) => expect(isLogged(error)).toBe(true));
    await job.sleep('grace', 1_000);
  });
  expect(failures).toEqual([]);
});

test.each<[StepOptions['errors'], boolean]>([
  [[], false],
  [[Error], false],
  [[Declined], true],
])('with the errors %o, the objects that a thrown error holds are stored: %s', async (errors, isStored) => {
  const { workUntil, client } = await scene();
  const request = { auth: { password: 'hunter2' } };
  const thrown = Object.assign(new Declined('declined'), { status: 402, config: request, earlier: [request] });
  let steps = '';
  await workUntil('completed', async (_, job) => {
    const status = await job.step('card', () => Promise.reject(thrown), { errors }).catch((error) => error.status);
    await job.sleep('grace', 1_000);
    expect(status).toBe(402);
    const records = await Array.fromAsync(
      client.topic('orders.steps', utf8).subscribe({ from: 'earliest', to: 'tail' }),
    );
    steps = records.map(({ value }) => value).join();
  });
  expect(steps).toContain('declined');
  expect(steps.includes('hunter2')).toBe(isStored);
});

test('a spread of a copy that lacks an object is refused', async () => {
  const { workUntil, effects, failures } = await scene();
  const thrown = Object.assign(new Declined('declined'), { reason: { isFinal: true } });
  await workUntil('dead', async (step, job) => {
    const fields = await job.step('card', () => Promise.reject(thrown)).catch((error) => ({ ...error }));
    await job.sleep('grace', 1_000);
    await step(fields.reason?.isFinal ? 'cancel' : 'ship');
  });
  expect([effects, String(failures[0])]).toEqual([[], expect.stringContaining('which is not stored')]);
});

test('the causes of the copy get their classes too, and a DOMException needs no option', async () => {
  const { workUntil, effects } = await scene();
  const thrown = new TypeError('fetch failed', { cause: new DOMException('late', 'TimeoutError') });
  await workUntil('completed', async (step, job) => {
    const { cause } = await job.step('card', () => Promise.reject<Error>(thrown)).catch((error: Error) => error);
    await job.sleep('grace', 1_000);
    await step(cause instanceof DOMException ? cause.name : 'ship');
  });
  expect(effects).toEqual(['TimeoutError']);
});

test('a thrown object of a class that is no error cannot be replayed', async () => {
  const { workUntil, failures } = await scene();
  await workUntil('dead', (_, job) =>
    job.step('card', () => Promise.reject(new Response())).catch(() => job.sleep('grace', 1_000)),
  );
  expect(failures.map(String)).toEqual([expect.stringContaining('Catch the error inside the step')]);
});

test.each([{ errors: Declined }, { errors: ['Declined'] }, { error: [Declined] }])('%o is refused', async (options) => {
  const { workUntil, effects, failures } = await scene();
  await workUntil('dead', (step) => step('card', options as never));
  expect([effects, failures[0]]).toEqual([[], expect.objectContaining({ code: 'INVALID' })]);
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
