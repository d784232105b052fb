/**
 * Records carry the trace of who appended them, and workers continue it. The global object of `@opentelemetry/api` is
 * played here: a context is the text of a trace, or an object that has none.
 */
import { afterEach, expect, test } from 'vitest';
import { continueTrace, utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

const API = Symbol.for('opentelemetry.js.api.1');
const scope = globalThis as { [API]?: object };
let active: string | undefined;

interface Access<C> {
  set(carrier: C, key: string, value: string): void;
  get(carrier: C, key: string): string | undefined;
}

const openTelemetry = {
  context: {
    active: () => active,
    with: <T>(context: string | object, run: () => T): T => {
      const before = active;
      active = typeof context === 'string' ? context : undefined;
      try {
        return run();
      } finally {
        active = before;
      }
    },
  },
  propagation: {
    inject: <C>(context: string | undefined, carrier: C, { set }: Access<C>): void => {
      if (context !== undefined) set(carrier, 'traceparent', context);
    },
    extract: <C>(context: string | undefined, carrier: C, { get }: Access<C>): string | undefined =>
      get(carrier, 'traceparent') ?? context,
  },
};

afterEach(() => {
  delete scope[API];
  active = undefined;
});

test('a worker continues the trace in which a record was appended', { tags: 'slow' }, async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails' });
  await client.admin.ensureQueue({ topic: 'mails', name: 'senders' });
  const mails = client.topic('mails', utf8);
  await mails.append({ value: 'before' });
  scope[API] = openTelemetry;
  await openTelemetry.context.with('00-a-b-01', () => mails.append({ value: 'one', headers: { to: 'ann' } }));
  await openTelemetry.context.with('00-c-d-01', () =>
    mails.append({ value: 'two', headers: { traceparent: 'of the caller' } }),
  );
  await mails.append({ value: 'none' });
  const seen: (readonly [string, string | undefined])[] = [];
  const done = new Promise<void>((resolve) => {
    mails.queue('senders').work((job) => {
      seen.push([job.value, active]);
      if (seen.length === 4) resolve();
    });
  });
  await done;
  expect(new Map(seen)).toEqual(
    new Map([
      ['before', undefined],
      ['one', '00-a-b-01'],
      ['two', 'of the caller'],
      ['none', undefined],
    ]),
  );
});

test('records of an outbox carry the trace in which they were prepared', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  scope[API] = openTelemetry;
  const records = [{ value: 'one' }, { value: 'two', headers: { traceparent: 'of the caller' } }];
  const prepared = await openTelemetry.context.with('00-a-b-01', () =>
    outbox.prepare(records.map((record) => ({ topic: 'orders', ...record }))),
  );
  await prepared.commit();
  const traces: string[] = [];
  for await (const record of client.topic('orders', utf8).subscribe({ from: 'earliest' })) {
    continueTrace(record, () => traces.push(active!));
    if (traces.length === 2) break;
  }
  expect(traces).toEqual(['00-a-b-01', 'of the caller']);
});

test('a context manager that reads each context gets one, with nothing in it but the trace of the record', () => {
  interface Context {
    getValue(key: symbol): unknown;
    setValue(key: symbol, value: unknown): Context;
    deleteValue(key: symbol): Context;
  }
  const [TRACE, OTHER] = [Symbol('trace'), Symbol('other')];
  let present: Pick<Context, 'getValue'> = { getValue: () => 'of the worker' };
  scope[API] = {
    context: {
      active: () => present,
      with: <T>(context: Context, run: () => T): T => {
        // As that of Sentry.
        present = context.deleteValue(OTHER);
        return run();
      },
    },
    propagation: {
      extract: <C>(context: Context, carrier: C, { get }: Access<C>): Context => {
        const trace = get(carrier, 'traceparent');
        return trace === undefined ? context : context.setValue(TRACE, trace).setValue(OTHER, 'other');
      },
    },
  };
  const values = () => [present.getValue(TRACE), present.getValue(OTHER)];
  const headers = [{ key: 'traceparent', value: new TextEncoder().encode('00-a-b-01') }];
  expect(continueTrace({ headers }, values)).toEqual(['00-a-b-01', undefined]);
  expect(continueTrace({ headers: [] }, values)).toEqual([undefined, undefined]);
});
