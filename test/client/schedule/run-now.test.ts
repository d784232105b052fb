/** Runs on request, and what schedules report about themselves. The broker's clock is simulated. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { Requests } from '../../../src/client/connection/requests.ts';
import { type Client, connect, type ScheduleInfo, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { hasReleased, Released } from '../../support/released.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 1_440 * MINUTE_MS;
const DAILY = { everyMs: DAY_MS };

let broker: TestBroker;
let client: Client;

beforeEach(async () => {
  broker = await testBroker({ listen: true });
  client = broker.client();
  // A listener keeps the expected failures off stderr.
  void (async () => {
    for await (const _ of client.events());
  })();
});
afterEach(() => broker.stop());

async function info(name = 's'): Promise<ScheduleInfo> {
  for await (const schedule of client.schedules()) if (schedule.name === name) return schedule;
  throw new Error(`${name} is not listed`);
}

async function advanceUntil(what: string, condition: () => unknown): Promise<void> {
  await eventually(async () => Boolean(await broker.advance(5_000).then(condition)), { what, timeoutMs: 40_000 });
}

const get = async (path: string): Promise<string> =>
  (await fetch(new URL(path, broker.url!.replace('ws', 'http')))).text();
const problems = async (): Promise<unknown[]> =>
  JSON.parse(await get('/v1/overview')).problems.filter(({ kind }: { kind: string }) => kind.startsWith('schedule'));
const metrics = async (): Promise<string[]> =>
  [...(await get('/metrics')).matchAll(/^logdrive_schedule_(\w+)\{.*?schedule="(.*?)".*\} 1$/gm)].map(
    ([, status, name]) => `${name} ${status}`,
  );

async function expectReported(rows: readonly string[], expected: readonly object[]): Promise<void> {
  await eventually(
    async () => {
      await broker.advance(1_100);
      expect([await metrics(), await problems()]).toMatchObject([rows, expected]);
      return true;
    },
    { what: 'the report', timeoutMs: 40_000 },
  );
}

describe('runSchedule()', { tags: 'slow' }, () => {
  test('adds one run, however often it is called before, and keeps the scheduled times', async () => {
    const runs: number[] = [];
    await (await client.schedule('s', DAILY, () => undefined)).stop();
    const { nextMs } = await info();
    await Promise.all([client.runSchedule('s'), broker.client().runSchedule('s')]);
    expect((await info()).requestedMs).toBeLessThan(nextMs);
    for (const one of [client, broker.client()]) await one.schedule('s', DAILY, ({ dueMs }) => runs.push(dueMs));
    await advanceUntil('the run', async () => (await info()).runs === 1);
    expect(await info()).toEqual({
      name: 's',
      ...DAILY,
      timeZone: 'UTC',
      missed: 'one',
      runs: 1,
      lastMs: runs[0],
      nextMs,
      status: 'waiting',
    });
    await broker.advance(DAY_MS);
    await advanceUntil('the scheduled run', async () => (await info()).runs === 2);
    expect(runs.slice(1)).toEqual([nextMs]);
  });

  test('appends one record per request, in a process with many schedules', async () => {
    await client.admin.createTopic({ name: 'jobs', partitions: 1 });
    const names = Array.from({ length: 15 }, (_, at) => `s${at}`);
    for (const value of names) await client.schedule(value, DAILY, { topic: 'jobs', value });
    await broker.client().schedule('s0', DAILY, { topic: 'jobs', value: 's0' });
    for (const runs of [1, 2]) {
      await Promise.all(names.map((name) => broker.client().runSchedule(name)));
      await advanceUntil(`run ${runs} of each schedule`, async () => {
        for await (const schedule of client.schedules()) if (schedule.runs !== runs) return false;
        return true;
      });
    }
    const { records } = await client.topic('jobs', utf8).read();
    expect(records.map(({ value }) => value).sort()).toEqual([...names, ...names].sort());
  });

  test('retries a failing run in place of an extra one', async () => {
    const runs: number[] = [];
    let isBroken = true;
    await client.schedule('s', DAILY, ({ dueMs }) => {
      runs.push(dueMs);
      if (isBroken) throw new Error('the bank is closed');
    });
    await broker.advance(DAY_MS);
    await advanceUntil('a back-off of a minute', () => runs.length >= 7);
    await broker.client().runSchedule('s');
    isBroken = false;
    // The clock now runs at its normal speed, so this ends long before the back-off would.
    await broker.advance(5_000);
    await eventually(async () => (await info()).runs === 1, { what: 'the run', timeoutMs: 40_000 });
    await broker.advance(MINUTE_MS);
    expect([new Set(runs).size, (await info()).runs]).toEqual([1, 1]);
  });

  test('needs a schedule, and the permission on its name', async () => {
    await expect(client.runSchedule('s')).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await client.schedule('s', DAILY, () => undefined);
    await expect(client.runSchedule('other')).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await client.admin.setUser({ name: 'viewer', monitor: true });
    await client.admin.setUser({ name: 'oncall', names: ['s'] });
    const login = async (user: string) =>
      connect(broker.url!, { auth: { token: (await client.admin.createToken(user)).token } });
    await using viewer = await login('viewer');
    await using oncall = await login('oncall');
    await expect(viewer.runSchedule('s')).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await oncall.runSchedule('s');
    await advanceUntil('the run', async () => (await info()).runs === 1);
  });
});

describe('the overview and the metrics', { tags: 'slow' }, () => {
  test('name a failing schedule until it succeeds, and the list has its whole error', async () => {
    let isBroken = true;
    await client.schedule('s', DAILY, function payOut() {
      if (isBroken) throw new TypeError('fetch failed', { cause: new Error('the bank refuses the file') });
    });
    await broker.advance(DAY_MS);
    const text = 'Schedule s is failing: fetch failed: the bank refuses the file';
    await expectReported(['s failing'], [{ severity: 'warning', kind: 'schedule-failing', schedule: 's', text }]);
    expect(await info()).toMatchObject({
      status: 'failing',
      failure: 'fetch failed',
      failedAtMs: expect.any(Number),
      error: {
        name: 'TypeError',
        stack: expect.stringContaining('payOut'),
        cause: { message: 'the bank refuses the file' },
      },
    });
    isBroken = false;
    await advanceUntil('the run', async () => (await info()).runs === 1);
    await expectReported([], []);
    expect(await info()).not.toHaveProperty('error');
  });

  test('name a schedule without a process until it is deleted', async () => {
    await (await client.schedule('s', DAILY, () => undefined)).stop();
    await expectReported([], []);
    await broker.advance(DAY_MS + 4 * MINUTE_MS);
    await expectReported(['s overdue'], [{ kind: 'schedule-overdue', schedule: 's' }]);
    await client.topic('.schedules').stream('s').delete();
    await expectReported([], []);
  });

  test('do not name a long run until its process dies', async () => {
    const own = broker.client();
    await own.schedule('s', DAILY, () => new Promise(() => undefined));
    await broker.advance(DAY_MS);
    await advanceUntil('the run', async () => (await info()).status === 'running');
    await broker.advance(10 * MINUTE_MS);
    await advanceUntil('a heartbeat', async () => (await info()).status === 'running');
    await expectReported([], []);
    await own.close();
    await broker.advance(4 * MINUTE_MS);
    await expectReported(['s overdue'], [{ kind: 'schedule-overdue' }]);
  });

  test('name a schedule whose state is unreadable', async () => {
    await client.topic('.schedules', utf8).stream('s').append('{"lastError":7}');
    await expectReported(['s failing'], [{ text: expect.stringContaining('cannot be read') }]);
  });
});

test('monitor sees the messages of an error, and its stacks only with the permission on the name', {
  tags: 'slow',
}, async () => {
  const fail = function payOut(): never {
    throw new Error('fetch failed', { cause: new Error('refusé') });
  };
  for (const name of ['s', 'own']) await client.schedule(name, DAILY, fail);
  await broker.advance(DAY_MS);
  await advanceUntil('the failures', async () => (await info()).error && (await info('own')).error);
  await client.admin.setUser({ name: 'viewer', monitor: true, names: ['own'] });
  const viewer = broker.client({ auth: { token: (await client.admin.createToken('viewer')).token } });
  const errors = new Map<string, unknown>();
  for await (const { name, error } of viewer.schedules()) errors.set(name, error);
  expect(errors.get('s')).toEqual({
    name: 'Error',
    message: 'fetch failed',
    cause: { name: 'Error', message: 'refusé' },
  });
  expect(errors.get('own')).toMatchObject({ stack: expect.stringContaining('payOut') });
  for await (const { key, value } of viewer.topic('.schedules', utf8).subscribe({ from: 'earliest' })) {
    if (key !== 's' || !value.includes('lastError')) continue;
    expect(value).not.toContain('payOut');
    break;
  }
  // Readers at the tail share their reads, unless they may see different things.
  const atTail = [client, viewer].map((each) => each.topic('.schedules', utf8).subscribe({ from: 'latest' }));
  await Promise.all(atTail.map((subscription) => subscription.started()));
  const nextFailures = atTail.map(async (subscription) => {
    for await (const { key, value } of subscription) if (key === 's' && value.includes('lastError')) return value;
    return '';
  });
  await broker.advance(DAY_MS);
  expect((await Promise.all(nextFailures)).map((value) => value.includes('payOut'))).toEqual([true, false]);
});

test('an error of any size fits into the state of a user with few permissions', { tags: 'slow' }, async () => {
  await client.admin.setUser({ name: 'shop', names: ['s', 's.schedule'] });
  const shop = broker.client({ auth: { token: (await client.admin.createToken('shop')).token } });
  await shop.schedule('s', DAILY, () => Promise.reject(new Error('€'.repeat(50_000))));
  await broker.advance(DAY_MS);
  await advanceUntil('the failure', async () => (await info()).error?.truncated);
  expect((await info()).status).toBe('failing');
});

test('idle schedules share one request per poll, and still notice new times', { tags: 'slow' }, async () => {
  const names = Array.from({ length: 200 }, (_, at) => `s${at}`);
  let runs = 0;
  await Promise.all(names.map((name) => client.schedule(name, DAILY, () => (runs += 1))));
  using requests = vi.spyOn(Requests.prototype, 'run');
  const isMinuteQuiet = async (): Promise<boolean> => {
    requests.mockClear();
    await broker.advance(MINUTE_MS);
    const own = requests.mock.calls.filter(([, fields]) => 'topic' in fields && fields.topic === '.schedules');
    return own.length > 0 && own.length < 20 && own.every(([operation]) => operation === 'listStreams');
  };
  await eventually(isMinuteQuiet, { what: 'a minute with nothing but polls', timeoutMs: 40_000 });
  await (await broker.client().schedule('s7', { everyMs: 10_000 }, () => undefined)).stop();
  await advanceUntil('a run at the new times', () => runs > 0);
});

/** Stores the state of schedule `s` without the checks of schedule(). */
async function storeState(times: object): Promise<void> {
  const state = { ...times, missed: 'one', id: 'a'.repeat(32), runs: 3, afterMs: Date.now() };
  await client.topic('.schedules', utf8).stream('s').append(JSON.stringify(state));
}

describe('a time zone', () => {
  const cron = '0 9 * * *';
  const REFUSAL = { code: 'INVALID', message: expect.stringContaining('Area/City') };

  test.each(['BST', 'CST', 'ist', 'EST', 'CET', 'PDT', 'CEST'])('such as %s is refused', async (timeZone) => {
    await client.admin.createTopic({ name: 't' });
    await expect(client.schedule('s', { cron, timeZone }, () => undefined)).rejects.toMatchObject(REFUSAL);
    const storing = client.admin.storeSchedule('s', { cron, timeZone }, { topic: 't', value: 'x' });
    await expect(storing).rejects.toMatchObject(REFUSAL);
    await expect(info()).rejects.toThrow('not listed');
  });

  test.each(['UTC', 'utc', 'GMT', 'Europe/London', 'Etc/GMT+5', 'EST5EDT', 'Japan'])(
    'such as %s is accepted',
    async (timeZone) => {
      await client.schedule('s', { cron, timeZone }, () => undefined);
      expect(await info()).toMatchObject({ timeZone });
    },
  );

  test('that is stored as an abbreviation keeps its meaning and its runs, until the times change', async () => {
    using warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    await storeState({ cron, timeZone: 'BST' });
    const hours: number[] = [];
    await client.schedule('s', { cron, timeZone: 'BST' }, ({ dueMs }) => hours.push(new Date(dueMs).getUTCHours()));
    expect(warn.mock.calls).toEqual([[expect.stringContaining('BST as Asia/Dhaka')]]);
    for (const times of [
      { cron: '0 8 * * *', timeZone: 'BST' },
      { cron, timeZone: 'CST' },
    ]) {
      await expect(client.schedule('s', times, () => undefined)).rejects.toMatchObject(REFUSAL);
    }
    await broker.advance(DAY_MS, { stepwise: true });
    expect(hours).toEqual([3]);
    expect(await info()).toMatchObject({ cron, timeZone: 'Asia/Dhaka', runs: 4 });
  });
});

describe('a cron expression', () => {
  test('that would be misread is refused, unless the schedule has it already', async () => {
    const cron = '*/90 * * * *';
    await expect(client.schedule('s', { cron }, () => undefined)).rejects.toThrow('use everyMs');
    await storeState({ cron, timeZone: 'UTC' });
    await (await client.schedule('s', { cron }, () => undefined)).stop();
    await expect(client.schedule('s', { cron: '*/91 * * * *' }, () => undefined)).rejects.toThrow('use everyMs');
    expect((await info()).cron).toBe(cron);
  });

  test('that is stored as extendedCron keeps its meaning', async () => {
    const cron = '0 9 L * sat-sun';
    await storeState({ everyMs: 366 * DAY_MS, extendedCron: cron, timeZone: 'UTC' });
    const before = await info();
    expect(before).toMatchObject({ cron, runs: 3 });
    expect(before.nextMs - Date.now()).toBeLessThan(8 * DAY_MS);
    await (await client.schedule('s', { cron }, () => undefined)).stop();
    expect(await info()).toEqual(before);
  });

  test.runIf(hasReleased)('is read by the previous release, and the reverse', { tags: 'slow' }, async () => {
    await using old = await (await (await Released.build()).client()).connect(broker.url!);
    await client.schedule('s', { cron: '0 9 L * sat-sun' }, () => undefined);
    const { value: listed } = await old.schedules()[Symbol.asyncIterator]().next();
    expect(listed).toMatchObject({ cron: '0 9 L * sat-sun', nextMs: (await info()).nextMs });
    await old.schedule('s', { cron: '0 0 9 L * *' }, () => undefined);
    expect((await info()).cron).toBe('0 0 9 L * *');
  });
});
