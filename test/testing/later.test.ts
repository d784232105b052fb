/** Records for later and schedules, as applications test them: time continues when the test says so. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import { type Client, json, LogError, type ScheduledRun, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

let broker: TestBroker | undefined;

afterEach(() => broker?.stop());

async function started(nodes: 1 | 3 = 1): Promise<{ broker: TestBroker; client: Client }> {
  broker = await testBroker({ nodes });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  return { broker, client };
}

async function valuesOf(client: Client, topic = 'orders'): Promise<readonly string[]> {
  return (await client.topic(topic, utf8).read()).records.map(({ value }) => value);
}

describe('records for later', () => {
  test('come with key, headers and time, alone and as a batch', async () => {
    const { broker, client } = await started();
    const orders = client.topic('orders', utf8);
    const later = await orders.appendLater(
      { key: 'k', value: 'a', headers: { h: '1' }, timestamp: 5 },
      { afterMs: HOUR_MS },
    );
    await orders.appendLater([{ value: 'b' }, { value: 'c' }], { at: new Date(later.dueMs + 5) });
    expect(later).toMatchObject({ topic: 'orders', partition: 0 });
    const listed = [];
    for await (const row of client.admin.listLater('orders')) listed.push([row.key, row.records, row.dueMs]);
    expect(listed).toEqual([
      ['k', 1, later.dueMs],
      [undefined, 2, later.dueMs + 5],
    ]);
    await broker.advance(HOUR_MS / 2);
    expect(await valuesOf(client)).toEqual([]);
    await broker.advance(HOUR_MS);
    expect(await valuesOf(client)).toEqual(['a', 'b', 'c']);
    const [first] = (await orders.read()).records;
    expect([Buffer.from(first!.key!).toString(), first!.timestamp, first!.headers.length]).toEqual(['k', 5, 1]);
    expect(await later.cancel()).toBe(false);
  });

  test('can be cancelled, also by another process', async () => {
    const { broker, client } = await started();
    const orders = client.topic('orders', utf8);
    const [a, b] = [
      await orders.appendLater({ value: 'a' }, { afterMs: HOUR_MS }),
      await orders.appendLater({ value: 'b' }, { afterMs: HOUR_MS }),
    ];
    expect([await a.cancel(), await client.admin.cancelLater('orders', b.id)]).toEqual([true, true]);
    await broker.advance(HOUR_MS + 5_000);
    expect(await valuesOf(client)).toEqual([]);
  });

  test('are jobs of a queue when they are due, and records of a stream unless it is closed', async () => {
    const { broker, client } = await started();
    await client.admin.createTopic({ name: 'chats', streams: true });
    await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
    await client.topic('orders', utf8).appendLater({ value: 'job' }, { afterMs: HOUR_MS });
    const chats = client.topic('chats', utf8);
    await chats.stream('open').appendLater('hello', { afterMs: HOUR_MS });
    await chats.stream('shut').append('first');
    await chats.stream('shut').appendLater('lost', { afterMs: HOUR_MS });
    await chats.stream('open').appendLater('again', { afterMs: HOUR_MS + 10 });
    await chats.stream('shut').close();
    await broker.advance(HOUR_MS + 5_000);
    for await (const job of client.topic('orders', utf8).queue('mails').jobs()) {
      expect(job.value).toBe('job');
      await job.ack();
      break;
    }
    expect(await valuesOf(client, 'chats')).toEqual(['first', 'hello', 'again']);
  });

  test('without a value, and with the header of a marker, wait like others', async () => {
    const { broker, client } = await started();
    const orders = client.topic('orders', utf8);
    await orders.appendLater({ key: 'k', value: '', headers: { 'logdrive.stream': 'delete' } }, { afterMs: 1_000 });
    await orders.appendLater({ value: 'b' }, { afterMs: 1_000 });
    await broker.advance(5_000);
    expect([await valuesOf(client), (await orders.tail()).offset]).toEqual([[undefined, 'b'], 2]);
  });

  test('wait for days, while the log forgets what was sent', async () => {
    const { broker, client } = await started();
    const orders = client.topic('orders', utf8);
    const [kept, early, late] = [
      await orders.appendLater({ value: 'kept' }, { afterMs: 5 * DAY_MS }),
      await orders.appendLater({ value: 'early' }, { afterMs: 5 * DAY_MS }),
      await orders.appendLater({ value: 'late' }, { afterMs: 5 * DAY_MS }),
    ];
    expect(await early.cancel()).toBe(true);
    for (let hours = 0; hours < 72; hours += 6) {
      await orders.appendLater({ value: `${hours}` }, { afterMs: 1_000 });
      await broker.advance(6 * HOUR_MS);
      await broker.advance(15 * MINUTE_MS);
    }
    expect([await early.cancel(), await late.cancel()]).toEqual([true, true]);
    const listed = [];
    for await (const { id } of client.admin.listLater('orders')) listed.push(id);
    expect(listed).toEqual([kept.id]);
    await broker.advance(3 * DAY_MS);
    expect((await valuesOf(client)).slice(12)).toEqual(['kept']);
  });

  test.each([
    [{}, 'either afterMs or at'],
    [{ afterMs: 1, at: 1 }, 'either afterMs or at'],
    [{ afterMs: 91 * DAY_MS }, 'afterMs is an integer from 0 to'],
    [{ at: 'tomorrow' }, 'at is a Date'],
    [{ at: Date.now() + 91 * DAY_MS }, '90 days at most'],
  ])('%j is refused', async (options, text) => {
    const { client } = await started();
    const refused = client.topic('orders', utf8).appendLater({ value: 'a' }, options as never);
    await expect(refused).rejects.toMatchObject({ code: 'INVALID', message: expect.stringContaining(text) });
  });
});

describe('a schedule', () => {
  test('runs the nightly job when a day has passed, once for all processes', async () => {
    const { broker, client } = await started();
    const other = broker.client();
    const runs: ScheduledRun[] = [];
    const handler = (run: ScheduledRun): void => void runs.push(run);
    const times = { cron: '0 2 * * *', timeZone: 'Europe/Berlin' };
    await client.schedule('nightly', times, handler);
    await other.schedule('nightly', times, handler);
    await broker.advance(DAY_MS);
    expect(runs).toHaveLength(1);
    expect(new Date(runs[0]!.dueMs).toLocaleTimeString('de', { timeZone: 'Europe/Berlin' })).toBe('02:00:00');
    await broker.advance(3 * DAY_MS);
    expect(runs).toHaveLength(2);
    expect(runs[1]!.token).toBeGreaterThan(runs[0]!.token);
  });

  test.each([
    ['one', 2],
    ['all', 4],
    ['none', 1],
  ] as const)('with missed: %s, makes up for what it says', async (missed, count) => {
    const { broker, client } = await started();
    const record = { topic: 'orders', value: 'run' };
    const first = await client.schedule('hourly', { everyMs: HOUR_MS, missed }, record);
    await broker.advance(HOUR_MS + 1_000);
    await first.stop();
    expect(await valuesOf(client)).toEqual(['run']);
    await broker.advance(3 * HOUR_MS + 10 * MINUTE_MS);
    await client.schedule('hourly', { everyMs: HOUR_MS, missed }, record);
    await broker.advance(1_000);
    expect(await valuesOf(client)).toHaveLength(count);
  });

  test('appends a record once for each run, whichever process is faster', async () => {
    const { broker, client } = await started();
    const clients = [client, broker.client(), broker.client()];
    const schedules = [];
    for (const one of clients) {
      schedules.push(await one.schedule('tick', { everyMs: 1_000 }, { topic: 'orders', key: 'k', value: 'tick' }));
    }
    for (let second = 0; second < 5; second += 1) await broker.advance(1_000);
    // The clock keeps running, so another run could fall between the two reads.
    await Promise.all(schedules.map((schedule) => schedule.stop()));
    const [state] = (await client.topic('.schedules', json<{ runs: number }>()).read({ from: { last: 1 } })).records;
    expect(await valuesOf(client)).toHaveLength(state!.value.runs);
    expect(state!.value.runs).toBeGreaterThanOrEqual(4);
  });

  test('appends the next run also when nobody has written down the last one', async () => {
    const { broker, client } = await started();
    const states = client.topic('.schedules', json<object>());
    const record = { topic: 'orders', value: 'run' };
    const first = await client.schedule('s', { everyMs: HOUR_MS }, record);
    const [before] = (await states.read({ from: { last: 1 } })).records;
    await broker.advance(HOUR_MS + 1_000);
    await first.stop();
    // As if its process had died after the append.
    await states.stream('s').append(before!.value);
    await broker.advance(HOUR_MS);
    await client.schedule('s', { everyMs: HOUR_MS }, record);
    await broker.advance(1_000);
    expect(await valuesOf(client)).toEqual(['run', 'run']);
  });

  test('gives no run again when its times change, also to a process whose clock is behind', async () => {
    const { broker, client } = await started();
    const states = client.topic('.schedules', json<{ afterMs: number; lastMs?: number; runs?: number }>());
    const record = { topic: 'orders', value: 'run' };
    // The clock starts at the real time, which may be the last seconds of an hour.
    await broker.advance(HOUR_MS - (Date.now() % HOUR_MS) + MINUTE_MS);
    const first = await client.schedule('s', { cron: '0 * * * *' }, record);
    await first.stop();
    const state = (await states.read({ from: { last: 1 } })).records[0]!.value;
    const lastMs = (Math.floor(state.afterMs / HOUR_MS) + 1) * HOUR_MS;
    // A process whose clock is ahead has run it.
    await broker.advance(lastMs - state.afterMs - 5_000);
    await states.stream('s').append({ ...state, runs: 1, lastMs, afterMs: lastMs });
    await client.schedule('s', { cron: '0 */1 * * *' }, record);
    await broker.advance(10 * MINUTE_MS);
    expect(await valuesOf(client)).toEqual([]);
  });

  test('runs a handler again that has failed, and says why', async () => {
    const { broker, client } = await started();
    let attempts = 0;
    // The retry is due after a second, and must not succeed before the test has read the failure.
    let allowSuccess = (): void => undefined;
    const allowed = new Promise<void>((resolve) => {
      allowSuccess = resolve;
    });
    await client.schedule('report', { everyMs: HOUR_MS }, async () => {
      attempts += 1;
      if (attempts === 1) throw new Error('no paper');
      await allowed;
    });
    await broker.advance(HOUR_MS);
    const states = client.topic('.schedules', json<{ runs: number; failure?: string }>());
    const last = async () => (await states.read({ from: { last: 1 } })).records[0]!.value;
    expect(await last()).toMatchObject({ runs: 0, failure: 'no paper' });
    allowSuccess();
    await broker.advance(5_000);
    expect([attempts, (await last()).runs, (await last()).failure]).toEqual([2, 1, undefined]);
  });

  test("runs a handler that fails for long until it succeeds, also with missed: 'none'", async () => {
    const { broker, client } = await started();
    let isDown = true;
    const runs: number[] = [];
    await client.schedule('report', { everyMs: HOUR_MS, missed: 'none' }, ({ dueMs }) => {
      if (isDown) throw new Error('no paper');
      runs.push(dueMs);
    });
    await broker.advance(HOUR_MS);
    for (let minute = 0; minute < 10; minute += 1) await broker.advance(MINUTE_MS);
    isDown = false;
    for (let minute = 0; minute < 3; minute += 1) await broker.advance(MINUTE_MS);
    expect(runs).toHaveLength(1);
  });

  test('uses the timing that was given last, and is refused without any', async () => {
    const { broker, client } = await started();
    const record = { topic: 'orders', value: 'run' };
    await client.schedule('s', { everyMs: HOUR_MS }, record);
    await broker.client().schedule('s', { everyMs: 10 * HOUR_MS }, record);
    await broker.advance(2 * HOUR_MS);
    expect(await valuesOf(client)).toEqual([]);
    const refused = client.schedule('s', {}, record);
    await expect(refused).rejects.toMatchObject({ code: 'INVALID' });
    expect(LogError.is(await client.schedule('s', { cron: 'x' }, record).catch((error: unknown) => error))).toBe(true);
  });
});
