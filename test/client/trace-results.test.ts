/** Tracing stores no baggage unasked, keeps recurring work out of old traces, and never changes a result. */
import { afterEach, expect, test } from 'vitest';
import { type Client, continueTrace, utf8 } from '../../src/client/index.ts';
import { RECORD_BYTES_MAX, RECORD_HEADERS_MAX } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';
import { activeFields, BROKEN_TRACE, inTrace, removeOpenTelemetry } from '../support/open-telemetry.ts';

const TRACE = { traceparent: '00-a-b-01', tracestate: 'shop=1' };
const WITH_BAGGAGE = { ...TRACE, baggage: 'user=ann' };

afterEach(removeOpenTelemetry);

async function headerKeys(client: Client): Promise<string[][]> {
  return (await client.topic('t').read()).records.map(({ headers }) => headers.map(({ key }) => key));
}

test('only a client with the option stores and continues baggage', { tags: 'slow' }, async () => {
  await using broker = await testBroker();
  const [plain, asking] = [broker.client(), broker.client({ baggage: true })];
  await plain.admin.createTopic({ name: 't' });
  for (const client of [asking, plain]) {
    await inTrace({ ...WITH_BAGGAGE, 'uberctx-user': 'ann' }, () => client.topic('t', utf8).append({ value: 'x' }));
  }
  expect(await headerKeys(plain)).toEqual([[...Object.keys(WITH_BAGGAGE), 'uberctx-user'], Object.keys(TRACE)]);
  const seen = async (client: Client, name: string): Promise<unknown> => {
    await client.admin.ensureQueue({ topic: 't', name });
    return await new Promise((resolve) =>
      client
        .topic('t')
        .queue(name)
        .work(() => resolve(activeFields()), { concurrency: 1 }),
    );
  };
  expect([await seen(plain, 'plain'), await seen(asking, 'asking')]).toEqual([TRACE, WITH_BAGGAGE]);
  const [record] = (await plain.topic('t').read()).records;
  expect([continueTrace(record!, activeFields), continueTrace(record!, activeFields, { baggage: true })]).toEqual([
    TRACE,
    WITH_BAGGAGE,
  ]);
});

test('a record gets no trace if it has one, has no room for it, or the propagator throws', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 't' });
  const topic = client.topic('t', utf8);
  const full = Array.from({ length: RECORD_HEADERS_MAX - 1 }, (_, at) => ({ key: `h${at}`, value: '' }));
  await inTrace(TRACE, () => topic.append({ value: 'x', headers: { traceparent: BROKEN_TRACE } }));
  await inTrace(TRACE, () => topic.append({ value: 'x', headers: full }));
  await inTrace({ traceparent: BROKEN_TRACE }, () => topic.append({ value: 'x' }));
  expect(await headerKeys(client)).toEqual([['traceparent'], full.map(({ key }) => key), []]);
  expect(continueTrace((await topic.read()).records[0]!, () => 'has run')).toBe('has run');
});

test('an outbox accepts the largest record in a trace', { tags: 'slow' }, async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 't' });
  const outbox = client.outbox('shop', { check: () => 'rollback' });
  const prepared = await inTrace(TRACE, () => outbox.prepare({ topic: 't', value: new Uint8Array(RECORD_BYTES_MAX) }));
  await prepared.commit();
  const { records } = await client.topic('t').read({ waitMs: 10_000 });
  expect(records.map(({ value, headers }) => [value.length, headers])).toEqual([[RECORD_BYTES_MAX, []]]);
});

test('runs of a schedule and checks of an outbox are outside the trace that set them up', {
  tags: 'slow',
}, async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 't' });
  const seen = new Map<string, unknown>();
  await inTrace(TRACE, async () => {
    await client.schedule('tick', { everyMs: 1_000 }, () => seen.set('run', activeFields()));
    const check = (): 'rollback' => {
      seen.set('check', activeFields());
      return 'rollback';
    };
    const outbox = client.outbox('shop', { check, checkStoresRollback: true, checkAfterMs: 100 });
    await outbox.prepare({ topic: 't', value: 'x' });
    await eventually(() => seen.size === 2, { what: 'a run and a check' });
  });
  expect([...seen.values()]).toEqual([undefined, undefined]);
});
