/** What stored schedules append, and when. */
// @module-tag slow

import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { json, utf8 } from '../../../src/client/index.ts';
import { ScheduleTable } from '../../../src/features/stored-schedules/machine/index.ts';
import { Runs } from '../../../src/features/stored-schedules/runs.ts';
import { HOUR_MS, HOURLY, listOf, MAIL, MINUTE_MS, startScene } from './support.ts';

const DAY_MS = 24 * HOUR_MS;

afterEach(() => {
  vi.restoreAllMocks();
});

test('runs are appended after their client has closed, until maxRuns, and the schedule is freed a week later', async () => {
  const { admin, broker, pass, root } = await startScene();
  const client = broker.client();
  const topic = client.topic('mails', json<{ to: string }>());
  const record = { topic, key: 'ada', value: { to: 'ada' }, headers: { kind: 'digest' } };
  const stored = await client.admin.storeSchedule('digest', { ...HOURLY, maxRuns: 2 }, record);
  expect(stored).toMatchObject({ status: 'waiting', runs: 0, record: { key: 'ada', value: '{"to":"ada"}' } });
  await client.close();
  const read = async () => (await root.topic('mails', json()).read({ from: 'earliest' })).records;
  await pass(HOUR_MS - MINUTE_MS);
  expect(await read()).toEqual([]);
  for (let hour = 0; hour < 3; hour += 1) await pass(HOUR_MS);
  const expected = { key: 'ada', value: { to: 'ada' }, headers: [{ key: 'kind' }, { key: 'logdrive-due-ms' }] };
  expect(await read()).toMatchObject([expected, expected]);
  expect(await admin.describeSchedule('digest')).toMatchObject({
    status: 'finished',
    lastMs: stored.nextMs! + HOUR_MS,
  });
  await expect(root.runSchedule('digest')).rejects.toThrow('has had all its runs');

  await admin.storeSchedule('digest', { ...HOURLY, maxRuns: 2 }, MAIL);
  await pass(6 * DAY_MS);
  expect(await admin.describeSchedule('digest')).toMatchObject({ status: 'finished', runs: 2 });
  await pass(DAY_MS);
  await expect(admin.describeSchedule('digest')).rejects.toMatchObject({ code: 'NOT_FOUND' });
});

test('storing again adds no run and keeps the times, and a higher maxRuns continues without a backlog', async () => {
  const { admin, pass, values } = await startScene();
  const options = { ...HOURLY, missed: 'all', maxRuns: 1 } as const;
  const { nextMs } = await admin.storeSchedule('digest', options, MAIL);
  await pass(HOUR_MS / 2);
  expect(await admin.storeSchedule('digest', options, { ...MAIL, value: 'new' })).toMatchObject({ nextMs });
  await pass(5 * HOUR_MS);
  await admin.storeSchedule('digest', { ...options, maxRuns: 9 }, MAIL);
  await pass(0);
  expect(await values()).toEqual(['new']);
  await pass(HOUR_MS);
  const replaced = await admin.storeSchedule('digest', { cron: '0 0 1 1 *' }, MAIL);
  expect([await values(), replaced.everyMs, replaced.maxRuns]).toEqual([['new', 'digest'], undefined, undefined]);
});

test.each([
  ['one', 1],
  ['all', 5],
  ['none', 0],
] as const)("after the clock has jumped over five runs, missed: '%s' makes %i", async (missed, runs) => {
  const { admin, pass, values } = await startScene();
  await admin.storeSchedule('digest', { ...HOURLY, missed }, MAIL);
  await pass(5.5 * HOUR_MS);
  expect(await values()).toHaveLength(runs);
  await pass(HOUR_MS / 2);
  expect(await values()).toHaveLength(runs + 1);
});

test('a finished schedule stays finished for as long as it is stored again', async () => {
  const { admin, pass, values } = await startScene();
  for (let start = 0; start < 4; start += 1) {
    await admin.storeSchedule('nudge', { ...HOURLY, maxRuns: 1 }, MAIL);
    await pass(6 * DAY_MS);
  }
  expect(await values()).toHaveLength(1);
  await pass(DAY_MS);
  expect(await listOf(admin.listSchedules())).toEqual([]);
});

test.each([{}, { priority: 1 }])('each run that is caught up has its own due time (options: %j)', async (options) => {
  const { admin, pass, root } = await startScene();
  const { nextMs } = await admin.storeSchedule('digest', { ...HOURLY, missed: 'all' }, { ...MAIL, ...options });
  await pass(3.5 * HOUR_MS);
  const { records } = await root.topic('mails').read({ from: 'earliest' });
  const times = records.map(({ headers }) => headers.find(({ key }) => key === 'logdrive-due-ms')!.value);
  expect(times.map((time) => Number(Buffer.from(time)))).toEqual([0, 1, 2].map((run) => nextMs! + run * HOUR_MS));
});

test.each([
  [64, {}],
  [63, { priority: 1 }],
])('a record with %i headers and the options %j has no room for its due time, and runs', async (length, options) => {
  const { admin, pass, values } = await startScene();
  const headers = Object.fromEntries(Array.from({ length }, (_, at) => [`h${at}`, 'x']));
  await admin.storeSchedule('digest', HOURLY, { ...MAIL, headers, ...options });
  await pass(1.5 * HOUR_MS);
  expect(await values()).toHaveLength(1);
});

test.each(['Asia/Kolkata', 'GMT'])('both kinds of schedules show the time zone %s as it is', async (timeZone) => {
  const { admin, root } = await startScene();
  const times = { cron: '@daily', timeZone };
  expect(await admin.storeSchedule('stored', times, MAIL)).toMatchObject({ timeZone });
  await root.schedule('own', times, MAIL);
  expect(await listOf(root.schedules())).toMatchObject([{ timeZone }]);
});

test('an abbreviation of a time zone is refused, and one that an earlier release has stored shows its zone', async () => {
  const { admin } = await startScene();
  const fields = { schedule: 'stored', topic: MAIL.topic, record: { value: 'a' }, cron: '@daily' };
  await expect(admin.run('storeSchedule', { ...fields, timeZone: 'BST' })).rejects.toThrow('is an abbreviation');
  const { apply } = ScheduleTable.prototype;
  const spy = vi.spyOn(ScheduleTable.prototype, 'apply').mockImplementation(function (this: ScheduleTable, command) {
    const earlier = Buffer.from(command as Uint8Array)
      .toString('latin1')
      .replace('GMT', 'BST');
    return apply.call(this, Buffer.from(earlier, 'latin1'));
  });
  onTestFinished(() => spy.mockRestore());
  await admin.run('storeSchedule', { ...fields, timeZone: 'GMT' });
  expect(await listOf(admin.listSchedules())).toMatchObject([{ timeZone: 'Asia/Dhaka' }]);
});

test('a pause outlasts a replacement, and its runs are skipped', async () => {
  const { admin, pass, root, values, problems } = await startScene();
  const options = { ...HOURLY, missed: 'all' } as const;
  const { nextMs } = await admin.storeSchedule('digest', options, MAIL);
  await admin.pauseSchedule('digest');
  expect(await admin.storeSchedule('digest', options, MAIL)).toMatchObject({ status: 'paused', pausedBy: 'user' });
  await expect(root.runSchedule('digest')).rejects.toThrow('is paused');
  await pass(3.5 * HOUR_MS);
  expect(await problems()).toEqual([]);
  expect(await admin.resumeSchedule('digest')).toMatchObject({ status: 'waiting', nextMs: nextMs! + 3 * HOUR_MS });
  await root.runSchedule('digest');
  await pass(0);
  expect(await values()).toHaveLength(1);
  await pass(HOUR_MS / 2);
  await admin.deleteSchedule('digest');
  await pass(HOUR_MS);
  expect(await values()).toHaveLength(2);
  await expect(root.runSchedule('digest')).rejects.toMatchObject({ code: 'NOT_FOUND' });
});

test.each([
  ['all', 3],
  ['one', 0],
] as const)("of three runs that failed before a pause, missed: '%s' makes %i after it", async (missed, runs) => {
  const { admin, pass, root } = await startScene();
  await admin.createTopic({ name: 'chats', streams: true });
  const stream = root.topic('chats', utf8).stream('ann');
  await stream.append('hello');
  await stream.close();
  const record = { topic: 'chats', key: 'ann', value: 'ping' };
  await admin.storeSchedule('ping', { ...HOURLY, missed }, record);
  await pass(3.5 * HOUR_MS);
  for (let hour = 0; hour < 2; hour += 1) {
    await admin.pauseSchedule('ping');
    await pass(HOUR_MS);
  }
  await admin.storeSchedule('ping', { everyMs: 2 * HOUR_MS, missed }, record);
  await pass(3 * HOUR_MS);
  await stream.delete();
  await admin.resumeSchedule('ping');
  await pass(0);
  expect(await admin.describeSchedule('ping')).toMatchObject({ runs, status: 'waiting' });
  await pass(HOUR_MS);
  expect(await admin.describeSchedule('ping')).toMatchObject({ runs: runs + 1 });
});

test('a run adds no job while its name is taken, and its job has its options', async () => {
  const { admin, pass, root, values } = await startScene();
  await admin.ensureQueue({ topic: 'mails', name: 'send' });
  await root.topic('mails', utf8).append({ value: 'earlier' });
  await admin.storeSchedule('digest', HOURLY, { ...MAIL, name: 'digest', priority: 4 });
  for (let hour = 0; hour < 2; hour += 1) await pass(HOUR_MS);
  expect([await values(), (await admin.describeSchedule('digest')).runs]).toEqual([['earlier', 'digest'], 2]);
  for await (const job of root.topic('mails', utf8).queue('send').jobs()) {
    expect(job).toMatchObject({ name: 'digest', value: 'digest' });
    await job.ack();
    break;
  }
  await admin.setQueue('mails', 'send', { paused: true });
  await pass(HOUR_MS);
  expect(await values()).toHaveLength(3);
});

test('a failing schedule is reported with a future run, blocks no other, and recovers', async () => {
  const { admin, pass, problems, root, values } = await startScene();
  await admin.createTopic({ name: 'chats', streams: true });
  const stream = root.topic('chats', utf8).stream('ann');
  await stream.append('hello');
  await stream.close();
  const { nextMs } = await admin.storeSchedule('closed', HOURLY, { topic: 'chats', key: 'ann', value: 'ping' });
  await admin.storeSchedule('open', HOURLY, { topic: 'chats', key: 'bob', value: 'pong' });
  await pass(HOUR_MS);
  expect(await problems()).toEqual(['Schedule closed is failing: Stream "ann" is closed.']);
  expect(await admin.describeSchedule('closed')).toMatchObject({ runs: 0, nextMs, upcomingMs: nextMs! + HOUR_MS });
  expect(await values('chats')).toContain('pong');
  await stream.delete();
  await pass(MINUTE_MS);
  expect([await problems(), (await admin.describeSchedule('closed')).runs]).toEqual([[], 1]);
});

test('a schedule ends with its topic, and a new topic of that name gets no run', async () => {
  const { admin, pass, values } = await startScene();
  const applied = vi.spyOn(ScheduleTable.prototype, 'apply');
  await admin.storeSchedule('digest', HOURLY, MAIL);
  await admin.pauseSchedule((await admin.storeSchedule('paused', HOURLY, MAIL)).name);
  await admin.deleteTopic('mails');
  await admin.createTopic({ name: 'mails' });
  expect(await listOf(admin.listSchedules())).toEqual([]);
  await pass(HOUR_MS);
  expect(await values()).toEqual([]);
  expect(applied.mock.contexts[0]).toMatchObject({ bytes: 0, bytesByAuthor: new Map() });
});

test('the two kinds of schedules refuse the names of each other', async () => {
  const { admin, pass, root } = await startScene();
  await admin.storeSchedule('stored', HOURLY, MAIL);
  await expect(root.schedule('stored', HOURLY, MAIL)).rejects.toThrow('is stored in the cluster');
  await (await root.schedule('own', HOURLY, MAIL)).stop();
  await expect(admin.storeSchedule('own', HOURLY, MAIL)).rejects.toMatchObject({ code: 'WRONG_KIND' });
  await root.topic('.schedules').stream('own').delete();
  await admin.storeSchedule('own', HOURLY, MAIL);
  await pass(0);
  expect(await listOf(root.schedules())).toEqual([]);
});

test('what could never run is refused when it is stored', async () => {
  const { admin } = await startScene();
  await admin.createTopic({ name: 'prices', compaction: {} });
  const refusals = [
    [{}, MAIL, 'either cron or everyMs'],
    [{ cron: '0 0 30 2 *' }, MAIL, 'no such day'],
    [{ cron: '@daily', timeZone: 'Mars/Base' }, MAIL, 'is not known'],
    [{ ...HOURLY, timeZone: 'Europe/Berlin' }, MAIL, 'only to cron'],
    [{ ...HOURLY, maxRuns: 0 }, MAIL, 'maxRuns'],
    [{ ...HOURLY, timeoutMs: 1 }, MAIL, 'has no option'],
    [HOURLY, { ...MAIL, topic: 'none' }, 'no topic'],
    [HOURLY, { ...MAIL, topic: '.schedules', key: 'digest' }, 'no topic'],
    [HOURLY, { ...MAIL, partition: 0 }, 'has no option'],
    [HOURLY, { ...MAIL, priority: 99 }, 'priority'],
    [HOURLY, { ...MAIL, value: 'x'.repeat(70_000) }, 'the limit is 65536'],
    [HOURLY, { ...MAIL, headers: { 'logdrive.stream': 'delete' } }, 'cannot have the header'],
    [HOURLY, { topic: 'prices', value: '1' }, 'needs a key'],
    [HOURLY, { topic: 'prices', key: 'tea', value: '1', priority: 1 }, 'no job options'],
  ] as const;
  for (const [options, record, message] of refusals) {
    await expect(admin.storeSchedule('digest', options, record), message).rejects.toThrow(message);
  }
  expect(await listOf(admin.listSchedules())).toEqual([]);
});

test('many schedules are listed by name, cost nothing while they wait, and each runs once', async () => {
  const { admin, pass, root } = await startScene();
  const names = Array.from({ length: 1_200 }, (_, at) => `user-${(at * 7) % 1_200}`);
  for (let at = 0; at < names.length; at += 100) {
    await Promise.all(names.slice(at, at + 100).map((name) => admin.storeSchedule(name, HOURLY, MAIL)));
  }
  expect((await listOf(admin.listSchedules())).map(({ name }) => name)).toEqual(names.toSorted());
  expect(await listOf(admin.listSchedules({ prefix: 'user-11', topic: 'mails' }))).toHaveLength(111);
  await pass(0);
  const looks = [vi.spyOn(Runs.prototype, 'wakeMsOf'), vi.spyOn(ScheduleTable.prototype, 'apply')];
  await pass(HOUR_MS / 2);
  expect(looks.map((spy) => spy.mock.calls.length)).toEqual([0, 0]);
  await pass(HOUR_MS / 2);
  expect((await root.topic('mails').tail()).offset).toBe(names.length);
});
