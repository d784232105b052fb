/** Schedules when processes die, handlers fail or hang, and topics change. The broker's clock is simulated. */
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { TopicDirectory } from '../../../src/client/connection/topic-directory.ts';
import { type Client, connect, json, type ScheduledRun, type ScheduleInfo, utf8 } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { redefined, type ScheduleState, timesOf } from '../../../src/protocol/schedule/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { hasReleased, Released } from '../../support/released.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const HOURLY = { everyMs: HOUR_MS };
const RECORD = { topic: 'jobs', value: 'run' };
const never = (): Promise<never> => new Promise(() => undefined);

let broker: TestBroker;
let client: Client;
let failures: string[];
let remotes: Client[];

beforeEach(async () => {
  broker = await testBroker({ listen: true });
  [failures, remotes] = [[], []];
  client = newProcess();
  await client.admin.createTopic({ name: 'jobs', partitions: 1 });
});
afterEach(async () => {
  await Promise.all(remotes.map((remote) => remote.close()));
  await broker.stop();
});

function newProcess(): Client {
  const created = broker.client();
  void (async () => {
    for await (const event of created.events())
      if (event.kind === 'schedule-failed') failures.push(event.error.message);
  })();
  return created;
}

async function listed(): Promise<ScheduleInfo[]> {
  const schedules: ScheduleInfo[] = [];
  for await (const schedule of client.schedules()) schedules.push(schedule);
  return schedules;
}

const info = async (): Promise<ScheduleInfo> => (await listed())[0]!;
const states = () => client.topic('.schedules', json<ScheduleState>()).stream('s');
const lastState = async (): Promise<ScheduleState> =>
  (await states().fold((_, state) => state, undefined as unknown as ScheduleState, { complete: false })).state;
const tails = async (): Promise<number[]> =>
  (await client.admin.describeTopic('jobs')).partitions.map(({ tail }) => tail);

async function advanceUntil(condition: () => boolean | Promise<boolean>): Promise<void> {
  for (let steps = 0; !(await condition()); steps += 1) {
    expect(steps).toBeLessThan(60);
    await broker.advance(3_000);
  }
}

describe('a handler', () => {
  test("runs again when its process dies, also with missed: 'none' in a process that starts later", {
    tags: 'slow',
  }, async () => {
    const first = newProcess();
    const runs: number[] = [];
    await first.schedule('s', { ...HOURLY, missed: 'none' }, ({ dueMs }) => runs.push(dueMs) && never());
    await broker.advance(HOUR_MS);
    await first.close();
    await broker.advance(10 * MINUTE_MS);
    await client.schedule('s', { ...HOURLY, missed: 'none' }, ({ dueMs }) => runs.push(dueMs));
    await advanceUntil(async () => (await info()).runs === 1);
    expect(runs).toEqual([runs[0], runs[0]]);
  });

  test("runs late if its process was alive, also with missed: 'none'", async () => {
    await client.schedule('s', { ...HOURLY, missed: 'none' }, () => undefined);
    await broker.advance(1.5 * HOUR_MS);
    expect(await info()).toMatchObject({ runs: 1 });
  });

  test("that always fails for one run does not block later runs with missed: 'all'", { tags: 'slow' }, async () => {
    let badMs: number | undefined;
    await client.schedule('s', { ...HOURLY, missed: 'all' }, ({ dueMs }) => {
      badMs ??= dueMs;
      if (dueMs === badMs) throw new Error('a bad row');
    });
    await broker.advance(HOUR_MS);
    await broker.advance(30 * MINUTE_MS);
    expect(await info()).toMatchObject({ runs: 0, failure: 'a bad row', nextMs: badMs });
    await broker.advance(2 * HOUR_MS);
    expect(await info()).toMatchObject({ runs: 2, abandoned: 1 });
  });

  test('that hangs is reported, and not aborted without a time limit', { tags: 'slow' }, async () => {
    const runs: ScheduledRun[] = [];
    await client.schedule('s', HOURLY, (run) => runs.push(run) && never());
    await broker.advance(HOUR_MS);
    await broker.advance(2 * HOUR_MS);
    expect([(await info()).failure, failures[0]]).toEqual(
      Array(2).fill(expect.stringContaining('holds up later runs')),
    );
  });

  test('that hangs is aborted after timeoutMs, and the run is attempted again', { tags: 'slow' }, async () => {
    const runs: ScheduledRun[] = [];
    await client.schedule('s', { ...HOURLY, timeoutMs: 5_000 }, (run) => runs.push(run) === 1 && never());
    await broker.advance(HOUR_MS);
    await advanceUntil(async () => (await info()).runs === 1);
    expect(runs.map(({ dueMs }) => dueMs)).toEqual([runs[0]!.dueMs, runs[0]!.dueMs]);
    expect(runs[0]!.signal.reason).toMatchObject({ code: 'TIMEOUT' });
    expect(failures).toEqual(['The handler took longer than 5000 ms.']);
  });

  test('makes up for the run that is owed when the times change', async () => {
    await (await client.schedule('s', HOURLY, () => undefined)).stop();
    const { nextMs } = await info();
    await broker.advance(1.5 * HOUR_MS);
    await client.schedule('s', { everyMs: 5 * HOUR_MS }, () => undefined);
    await broker.advance(1_000);
    expect(await info()).toMatchObject({ runs: 1, lastMs: nextMs });
  });

  test('during which the times change runs once', { tags: 'slow' }, async () => {
    let calls = 0;
    await client.schedule('s', HOURLY, async () => {
      calls += 1;
      await (await newProcess().schedule('s', { everyMs: 5 * HOUR_MS }, () => undefined)).stop();
    });
    await broker.advance(HOUR_MS);
    await advanceUntil(async () => (await info()).runs === 1);
    expect(calls).toBe(1);
  });

  test('of a second schedule() replaces the first until it is stopped', { tags: 'slow' }, async () => {
    const calls: string[] = [];
    await client.schedule('s', HOURLY, () => calls.push('first'));
    const second = await client.schedule('s', HOURLY, () => calls.push('second'));
    for (let hour = 0; hour < 2; hour += 1) await broker.advance(HOUR_MS);
    await second.stop();
    await broker.advance(HOUR_MS);
    expect(calls).toEqual(['second', 'second', 'first']);
  });
});

describe('a record', () => {
  test('is appended once after partitions were added, and with its headers', async () => {
    const record = { ...RECORD, key: 'invoices', headers: { tenant: '7' } };
    await newProcess().schedule('s', HOURLY, record);
    await broker.advance(HOUR_MS);
    await client.admin.setPartitions('jobs', 7, { anyOrder: true });
    await newProcess().schedule('s', HOURLY, record);
    await broker.advance(HOUR_MS);
    const partition = partitionOfKey(Buffer.from('invoices'), 7);
    expect(await tails()).toEqual(Array.from({ length: 7 }, (_, at) => Number(at === 0) + Number(at === partition)));
    expect((await client.topic('jobs', utf8).read({ partition: 0 })).records[0]!.headers).toMatchObject([
      { key: 'tenant' },
    ]);
  });

  /** Leaves the state as a process would that died before it recorded the outcome of the first run. */
  async function interruptRun(): Promise<void> {
    const schedule = await client.schedule('s', HOURLY, { ...RECORD, key: 'invoices' });
    await broker.advance(HOUR_MS);
    await schedule.stop();
    const { state: history } = await states().fold((all, state) => [...all, state], [] as ScheduleState[], {
      complete: false,
    });
    await states().append(history.find(({ target }) => target !== undefined)!);
  }

  test('is not appended again when its process died and partitions were added', async () => {
    await interruptRun();
    await client.admin.setPartitions('jobs', 7, { anyOrder: true });
    await newProcess().schedule('s', HOURLY, { ...RECORD, key: 'invoices' });
    await advanceUntil(async () => (await info()).runs === 1);
    expect(await tails()).toEqual([1, 0, 0, 0, 0, 0, 0]);
  });

  test('goes to its stream if the stored partition refuses it', { tags: 'slow' }, async () => {
    await (await client.schedule('s', HOURLY, RECORD)).stop();
    await client.admin.setPartitions('jobs', 7, { anyOrder: true });
    await client.admin.enableStreams('jobs');
    const [{ id: topicId }, { nextMs: dueMs }] = [await client.admin.describeTopic('jobs'), await info()];
    await states().append({
      ...(await lastState()),
      failedMs: dueMs,
      target: { dueMs, clusterId: client.cluster.id, topic: 'jobs', topicId, partition: 0 },
    });
    await client.schedule('s', HOURLY, { ...RECORD, key: 'invoices' });
    await broker.advance(HOUR_MS);
    await advanceUntil(async () => (await info()).runs === 1);
    expect(await client.topic('jobs').stream('invoices').info()).toMatchObject({ records: 1 });
    expect(failures).toEqual([expect.stringContaining('where its stream is')]);
  });

  test("waits for its topic, says why, and loses no run with missed: 'all'", async () => {
    await client.schedule('s', { ...HOURLY, missed: 'all' }, { topic: 'future', value: 'run' });
    for (let hour = 0; hour < 3; hour += 1) await broker.advance(HOUR_MS);
    expect((await info()).failure).toContain('future');
    await client.admin.createTopic({ name: 'future', partitions: 1 });
    await advanceUntil(async () => (await info()).runs === 3);
    expect([(await client.topic('future').tail()).offset, (await info()).failure]).toEqual([3, undefined]);
  });

  test("that fails while a process with a slower clock changes the times skips no run with missed: 'all'", async () => {
    await client.schedule('s', { ...HOURLY, missed: 'all' }, { topic: 'future', value: 'run' });
    const { nextMs } = await info();
    const changed = redefined(await lastState(), timesOf({ everyMs: 1_000, missed: 'all' }), nextMs - 1_500);
    const { refresh } = TopicDirectory.prototype;
    const spy = vi.spyOn(TopicDirectory.prototype, 'refresh');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(async function (this: TopicDirectory, ...args) {
      if (args[0] === 'future') {
        spy.mockRestore();
        await states().append(changed);
      }
      return await refresh.apply(this, args);
    });
    await broker.advance(HOUR_MS);
    await eventually(async () => (await info()).failure !== undefined, { what: 'the failure' });
    expect(await info()).toMatchObject({ everyMs: 1_000, nextMs: nextMs - 500 });
  });

  test('leaves a short history', { tags: 'slow' }, async () => {
    await client.schedule('s', { everyMs: MINUTE_MS, missed: 'all' }, RECORD);
    await broker.advance(70 * MINUTE_MS);
    await eventually(async () => (await info()).runs === 70, { what: 'all runs' });
    expect([await tails(), (await states().info()).records < 102]).toEqual([[70], true]);
  });
});

test('a record above limits.recordBytesMax is appended if it fits a batch', {
  tags: 'slow',
}, async () => {
  await client.schedule('s', HOURLY, { ...RECORD, value: new Uint8Array(1_100_000) });
  await broker.advance(HOUR_MS);
  expect([await tails(), failures]).toEqual([[1], []]);
});

describe('schedule() refuses', () => {
  test.each([
    ['an object as value', HOURLY, { ...RECORD, value: {} }, 'INVALID'],
    ['a header that is a number', HOURLY, { ...RECORD, headers: { a: 1 } }, 'INVALID'],
    ['a record that is too large', HOURLY, { ...RECORD, value: 'x'.repeat(5_000_000) }, 'TOO_LARGE'],
    ['an invalid topic name', HOURLY, { ...RECORD, topic: 'a b' }, 'INVALID'],
    ['timeoutMs for a record', { ...HOURLY, timeoutMs: 5 }, RECORD, 'INVALID'],
  ])('%s, and stores nothing', async (_, options, record, code) => {
    await expect(client.schedule('s', options, record as never)).rejects.toMatchObject({ code });
    expect(await listed()).toEqual([]);
  });

  test('a user who lacks a permission', async () => {
    await client.admin.createTopic({ name: 'chats', streams: true });
    await client.admin.setUser({ name: 'shop', names: ['s'], read: ['jobs'], append: ['future', 'chats/mine'] });
    const shop = await connect(broker.url!, { auth: { token: (await client.admin.createToken('shop')).token } });
    remotes.push(shop);
    for (const run of [() => undefined, RECORD, { topic: 'chats', key: 'theirs', value: '' }]) {
      await expect(shop.schedule('s', HOURLY, run)).rejects.toMatchObject({ code: 'FORBIDDEN' });
    }
    expect(await listed()).toEqual([]);
    await shop.schedule('s', HOURLY, { topic: 'future', value: '' });
    await shop.schedule('s', HOURLY, { topic: 'chats', key: 'mine', value: '' });
  });
});

test.each(['no JSON', 'null', '{}', '{"id":"a","runs":0,"cron":"@daily","afterMs":1e300}'])(
  'the state %s hides no other schedule, and is replaced',
  async (text) => {
    await client.schedule('s', HOURLY, RECORD);
    await client.topic('.schedules', utf8).stream('broken').append(text);
    expect((await listed()).map(({ name }) => name)).toEqual(['s']);
    await eventually(() => failures.some((failure) => failure.includes('"broken" cannot be read')), {
      what: 'a report',
    });
    await client.schedule('broken', HOURLY, RECORD);
    expect(await listed()).toHaveLength(2);
  },
);

test('a schedule whose stream was trimmed to nothing is created again', async () => {
  await (await client.schedule('s', HOURLY, RECORD)).stop();
  const stream = client.topic('.schedules', utf8).stream('s');
  await stream.trim((await stream.info()).version + 1);
  await client.schedule('s', HOURLY, RECORD);
  expect(await listed()).toMatchObject([{ name: 's' }]);
});

test.runIf(hasReleased)(
  'processes of the previous release and of today share schedules',
  { tags: 'slow' },
  async () => {
    const released = await (await Released.build()).client();
    const [old, today] = [await released.connect(broker.url!), await connect(broker.url!)];
    remotes.push(old, today);
    const runs: number[] = [];
    const times = { everyMs: 1_000, missed: 'all' } as const;
    const join = (one: Client) =>
      Promise.all([one.schedule('record', times, RECORD), one.schedule('s', times, ({ dueMs }) => runs.push(dueMs))]);
    const until = (count: number) =>
      eventually(async () => (await listed()).every((one) => one.runs >= count), { what: `${count} runs` });
    const stop = (schedules: Awaited<ReturnType<typeof join>>) => Promise.all(schedules.map((one) => one.stop()));
    const first = await join(today);
    await until(1);
    const second = await join(old);
    await until(3);
    await stop(first);
    await until(4);
    await stop(second);
    const last = await join(today);
    await until(5);
    await stop(last);
    const counts = Object.fromEntries((await listed()).map(({ name, runs }) => [name, runs]));
    expect(await tails()).toEqual([counts.record]);
    expect(runs).toEqual(Array.from({ length: counts.s! }, (_, at) => runs[0]! + at * 1_000));
  },
);
