/** Calls that a client has merged have the results and the stored records that they would have one by one. */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../../src/client/connection/connection.ts';
import { connect, LogError, type NewJob, utf8 } from '../../../src/client/index.ts';
import { readBatchHeader } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { outcomeOf } from '../../client/support/setup.ts';
import { listOf } from '../../support/copies.ts';

type Mail = Omit<NewJob<string, string>, 'value'>;
type Append = Connection['append'];

const value = 'a';

async function setUp(streams: boolean, options: Parameters<typeof testBroker>[0] = {}) {
  const broker = await testBroker(options);
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'mails', streams });
  await admin.ensureQueue({ topic: 'mails', name: 'send' });
  const mails = client.topic('mails', utf8);
  await mails.append({ value });
  return { broker, client, admin, mails };
}

/** These tests enqueue single jobs, so a list of several comes from merged calls. */
function isMerged([message, batch]: Parameters<Connection['append']>): boolean {
  return message.isJobList === true && readBatchHeader(batch).recordCount > 1;
}

/** @returns the function that counts the merged lists so far. */
function watchLists(intercept?: (send: Append, ...call: Parameters<Append>) => void): () => number {
  const { append } = Connection.prototype;
  const spy = vi.spyOn(Connection.prototype, 'append').mockImplementation(function (this: Connection, ...call) {
    if (isMerged(call) && intercept !== undefined) intercept(append.bind(this), ...call);
    else append.apply(this, call);
  });
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.filter(isMerged).length;
}

/** Enqueues the jobs, and returns everything that a program can see of them. */
async function observe(streams: boolean, jobs: readonly Mail[], isConcurrent: boolean): Promise<unknown> {
  const { admin, mails } = await setUp(streams);
  const results: Promise<string>[] = [];
  for (const [at, job] of jobs.entries()) {
    const result = mails.enqueue({ ...job, value: String(at) }).then(
      ({ id, isNew }) => `${isNew} ${id.split(/\D/).at(-1)}`,
      (error: LogError) => `${error.code} ${error.outcome} ${error.message}`,
    );
    results.push(result);
    if (!isConcurrent) await result;
  }
  return {
    results: await Promise.all(results),
    records: (await mails.read()).records.map((one) => [one.key, one.value, one.headers.map(({ key }) => key)]),
    states: (await listOf(admin.listJobs('mails', 'send'))).map(({ state }) => state),
    hasJobOptions: (await admin.describeTopic('mails')).hasJobOptions,
  };
}

const named = (names: string, options: Mail = {}): Mail[] => [...names].map((name) => ({ name, ...options }));
const MANY_HEADERS = Object.fromEntries(Array.from({ length: 64 }, (_, at) => [`h${at}`, '']));

describe.each([false, true])('concurrent jobs on a topic with streams: %s', (streams) => {
  test.each<[string, Mail[]]>([
    ['without options', [{}, { key: 'k' }, { headers: { traceparent: 't' } }, { headers: MANY_HEADERS }]],
    ['with delays', [{ afterMs: 9_000 }, { afterMs: 9_000 }, { afterMs: 8_000 }]],
    ['with names', named('abcd')],
    ['with one name twice', named('abcb')],
    ['with names that end with their jobs', named('abcbca', { keepNameMs: 0 })],
    ['with all options', named('abcb', { key: 'k', priority: 3, maxDeliveries: 2, backoffMs: [5], afterMs: 9_000 })],
    [
      'with replacements',
      [...named('ab', { key: 'k' }), { key: 'k', name: 'b', replace: true }, ...named('b', { key: 'k' })],
    ],
  ])('%s end as they would one by one', async (_, jobs) => {
    const lists = watchLists();
    const expected = await observe(streams, jobs, false);
    expect(lists()).toBe(0);
    expect(await observe(streams, jobs, true)).toEqual(expected);
    expect(lists()).toBe(streams && jobs.every(({ key }) => key !== undefined) ? 0 : 1);
  });

  test('get their first answers after a lost response', async () => {
    const { mails } = await setUp(streams, { nodes: 3 });
    const lists = watchLists((send, message, batch, handler) => {
      const lose = (): void => handler.onNack(new LogError('CONNECTION', undefined, { outcome: 'unknown' }));
      send(message, batch, lists() === 1 ? { ...handler, onAck: lose } : handler);
    });
    const results = await Promise.all([...'abcd'].map((name) => mails.enqueue({ name, value })));
    expect([results.map(({ isNew }) => isNew), lists()]).toEqual([[true, true, true, true], 2]);
    expect(new Set(results.map(({ id }) => id)).size).toBe(4);
    expect((await mails.tail()).offset).toBe(5);
  });
});

describe('concurrent appends to streams', () => {
  test('are read, closed and deleted stream by stream', async () => {
    const { mails } = await setUp(true);
    await mails.stream('closed').append(value, { close: true });
    const names = ['first', 'kept', 'closed', 'deleted'];
    const outcomes = await Promise.all(names.map((name) => outcomeOf(mails.stream(name).append(name))));
    expect(outcomes).toEqual(['ok', 'ok', 'CLOSED_STREAM none', 'ok']);
    const acks = await Promise.all(['first', 'kept', 'deleted'].map((name) => mails.stream(name).append('more')));
    await mails.stream('deleted').delete();
    await mails.stream('kept').append('last', { ifVersion: acks[1]!.etag, close: true });
    const records = await listOf(mails.stream('kept').read());
    expect(records.map((record) => record.value)).toEqual(['kept', 'more', 'last']);
  });

  type Mails = Awaited<ReturnType<typeof setUp>>['mails'];
  test.each<[string, (mails: Mails, key: string) => Promise<unknown>]>([
    ['stream.append()', (mails, key) => mails.stream(key).append(value)],
    ['append()', (mails, key) => mails.append({ key, value })],
    ['enqueue() with a key', (mails, key) => mails.enqueue({ key, value })],
    ['enqueue() with a key and options', (mails, key) => mails.enqueue({ key, name: 'n', priority: 1, value })],
  ])('with %s succeed beside a closed stream although their responses are lost', async (_, call) => {
    const { mails } = await setUp(true);
    await mails.stream('closed').append(value, { close: true });
    const { append } = Connection.prototype;
    const sent = new Set<Uint8Array>();
    const spy = vi.spyOn(Connection.prototype, 'append').mockImplementation(function (this: Connection, ...args) {
      const [message, batch, handler] = args;
      const lose = (): void => handler.onNack(new LogError('CONNECTION', undefined, { outcome: 'unknown' }));
      append.call(this, message, batch, sent.has(batch) ? handler : { onAck: lose, onNack: lose });
      sent.add(batch);
    });
    onTestFinished(() => spy.mockRestore());
    const [first, closed, last] = await Promise.all(['a', 'closed', 'b'].map((key) => outcomeOf(call(mails, key))));
    expect([first, closed === 'ok', last]).toEqual(['ok', false, 'ok']);
    expect((await mails.tail()).offset).toBe(5);
  });

  test('each need their own permission', async () => {
    const { broker, admin } = await setUp(true, { listen: true });
    await admin.setUser({ name: 'ann', append: ['mails/ann-*'] });
    const client = await connect(broker.url!, { auth: { token: (await admin.createToken('ann')).token } });
    onTestFinished(() => client.close());
    const mails = client.topic('mails', utf8);
    const keys = ['ann-1', 'ann-2', 'bob-1', undefined, 'ann-3'];
    const expected = ['ok', 'ok', 'FORBIDDEN none', 'FORBIDDEN none', 'ok'];
    expect(await Promise.all(keys.map((key) => outcomeOf(mails.append({ key, value }))))).toEqual(expected);
    const jobs = keys.map((key) => outcomeOf(mails.enqueue({ key, name: 'job', value })));
    expect(await Promise.all(jobs)).toEqual(expected);
  });
});
