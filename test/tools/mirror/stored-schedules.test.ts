/** Backups and mirrors carry stored schedules, and only one cluster runs them. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { ScheduleAuthors } from '../../../src/api/schedule-authors.ts';
import { type Client, LogError } from '../../../src/client/index.ts';
import { exportState } from '../../../src/tools/state/index.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';
import { Scene } from '../backup/support/scene.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, Region, until } from './support.ts';

const HOURLY = { everyMs: HOUR_MS, missed: 'all' } as const;
const recordOf = (value: string) => ({ topic: 'mails', value });

afterEach(() => {
  vi.restoreAllMocks();
});

async function passHour(...regions: readonly Region[]): Promise<void> {
  for (const ms of [HOUR_MS, 2_000]) await Promise.all(regions.map(({ broker }) => broker.advance(ms)));
  await Promise.all(regions.map(({ broker }) => broker.idle()));
}

async function switchOver(from: Region, to: Region): Promise<void> {
  await using _mirror = new Mirror(from, to);
  const { code, stderr } = await logdrive(['mirror', 'switch', '--from', from.url, '--to', to.url]);
  expect(code, stderr.toString()).toBe(0);
}

const statusesIn = async ({ admin }: Region) =>
  (await listOf(admin.listSchedules())).map(({ name, status, runs }) => `${name} ${status} ${runs}`);

test('a switch moves them there and back, with their runs, pauses and deletions', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'mails' });
  await eu.admin.storeSchedule('limited', { ...HOURLY, maxRuns: 3 }, recordOf('limited'));
  for (const name of ['deleted', 'paused']) {
    await eu.admin.storeSchedule(name, HOURLY, recordOf(name));
    await eu.admin.pauseSchedule(name);
  }
  await passHour(eu, us);
  await copy(eu, us, ['mails']);
  expect(await statusesIn(us)).toEqual([]);

  await switchOver(eu, us);
  await passHour(eu, us);
  expect(await statusesIn(eu)).toEqual(['deleted standby 0', 'limited standby 1', 'paused standby 0']);
  expect(await statusesIn(us)).toEqual(['deleted paused 0', 'limited waiting 2', 'paused paused 0']);
  await expect(eu.admin.deleteSchedule('paused')).rejects.toThrow('was demoted');
  await us.admin.deleteSchedule('deleted');
  await us.admin.storeSchedule('new', { ...HOURLY, maxRuns: 1 }, recordOf('new'));

  await switchOver(us, eu);
  for (let hour = 0; hour < 2; hour += 1) await passHour(eu, us);
  expect(await statusesIn(eu)).toEqual(['limited finished 3', 'new finished 1', 'paused paused 0']);
  expect((await eu.values('mails')).toSorted()).toEqual(['limited', 'limited', 'limited', 'new']);
  expect(await us.values('mails')).toEqual(['limited', 'limited']);
});

test('a failback that cannot read them at first still removes those that the other region has deleted', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'mails' });
  await eu.admin.storeSchedule('deleted', HOURLY, recordOf('deleted'));
  await switchOver(eu, us);
  await us.admin.deleteSchedule('deleted');
  let exports = 0;
  const target = (client: Client): Client =>
    intercepted(client, (_, [operation], call) =>
      operation === 'exportSchedules' && ++exports === 1 ? Promise.reject(new LogError('TIMEOUT')) : call(),
    );
  await copy(us, eu, ['mails'], { target });
  await eu.promote();
  expect([await statusesIn(eu), exports]).toEqual([[], 2]);
});

test('a failback keeps a schedule that the promotion could not import', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'mails' });
  for (const name of ['deleted', 'taken']) await eu.admin.storeSchedule(name, HOURLY, recordOf(name));
  await us.admin.createTopic({ name: 'local' });
  await us.admin.storeSchedule('taken', HOURLY, { topic: 'local', value: 'local' });
  await copy(eu, us, ['mails']);
  await us.promote();
  expect(us.warnings).toEqual([expect.stringContaining('schedule taken was not imported')]);
  await us.admin.deleteSchedule('deleted');
  await copy(us, eu, ['mails'], { topics: ['mails'] });
  await eu.promote();
  expect(await statusesIn(eu)).toEqual(['taken waiting 0']);
});

test.each(['promote', 'switch'])(
  'mirror %s names those that its source lacks, and how to remove them',
  async (verb) => {
    await using scene = await Scene.start();
    await using eu = await Region.start();
    await using us = await Region.start();
    for (const name of ['mails', 'local']) await eu.admin.createTopic({ name });
    await eu.admin.storeSchedule('local', HOURLY, { topic: 'local', value: 'local' });
    for (const name of ['deleted', 'kept']) await eu.admin.storeSchedule(name, HOURLY, recordOf(name));
    await scene.save('backup', { client: eu.client, topics: ['mails'] });
    await logdriveOk(['snapshot', 'restore', scene.pathOf('backup'), '-s', us.url]);
    await us.admin.deleteSchedule('deleted');
    await copy(us, eu, ['mails']);
    await using _mirror = new Mirror(us, eu);
    const from = verb === 'switch' ? ['--from', us.url] : [];
    const { stdout, stderr } = await logdriveOk(['mirror', verb, ...from, '--to', eu.url, '--output', 'json']);
    expect(JSON.parse(stdout.toString())).toMatchObject([{ topic: 'mails' }]);
    expect(stderr.toString().match(/logdrive schedule rm .*/g)).toEqual(['logdrive schedule rm deleted']);
    await logdriveOk(['schedule', 'rm', 'deleted', '-s', eu.url]);
    expect(await statusesIn(eu)).toEqual(['kept paused 0', 'local waiting 0']);
  },
);

test('a promotion that cannot list them says so, and continues', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'mails' });
  await copy(eu, us, ['mails']);
  const target = intercepted(us.client, (_, [operation], call) =>
    operation === 'exportSchedules' ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  expect(await us.promote(['*'], target)).toMatchObject([{ topic: 'mails' }]);
  expect(us.warnings).toEqual([expect.stringContaining('Could not look for stored schedules')]);
});

test('a promotion starts only the schedules of its topics', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  for (const name of ['mails', 'drill']) {
    await eu.admin.createTopic({ name });
    await eu.admin.storeSchedule(name, HOURLY, { topic: name, value: name });
  }
  await copy(eu, us, ['mails', 'drill']);
  await us.promote(['drill']);
  await passHour(us);
  expect([await statusesIn(us), us.warnings]).toEqual([['drill waiting 1'], []]);
});

test('the export of a demoted topic is incomplete until a run in flight has its outcome', async () => {
  await using eu = await Region.start();
  const { id: topicId } = await eu.admin.createTopic({ name: 'mails' });
  await eu.admin.storeSchedule('digest', HOURLY, recordOf('digest'));
  const { append } = ScheduleAuthors.prototype;
  const answer = new AbortController();
  vi.spyOn(ScheduleAuthors.prototype, 'append').mockImplementationOnce(async function (this: ScheduleAuthors, ...args) {
    await append.apply(this, args);
    await new Promise((resolve) => answer.signal.addEventListener('abort', resolve));
    throw new LogError('TIMEOUT', undefined, { outcome: 'unknown' });
  });
  await eu.broker.advance(HOUR_MS);
  await until('the record', async () => (await eu.values('mails')).length === 1);
  await eu.admin.run('setDemotion', { topic: 'mails', topicId, epoch: 1, reason: 'switch', clusterId: 'us' });
  const gaps = () => exportState({ client: eu.client, topics: ['mails'] }, () => Promise.resolve());
  expect(await gaps()).toMatchObject([{ topic: 'mails', error: { code: 'NOT_YET' } }]);
  answer.abort();
  await until('the outcome', async () => (await gaps()).length === 0);
  expect(await statusesIn(eu)).toEqual(['digest standby 1']);
});

test('a restore pauses them, and reports them until they are resumed', async () => {
  await using scene = await Scene.start();
  const { source, target, us } = scene;
  await source.admin.createTopic({ name: 'mails' });
  await source.admin.storeSchedule('digest', HOURLY, { ...recordOf('digest'), priority: 1 });
  expect(await scene.save('backup', { topics: ['mails'] })).toMatchObject({ schedules: 1 });
  expect(await scene.restore()).toMatchObject({ schedules: 1 });
  expect(scene.lines).toContainEqual(expect.stringContaining('logdrive schedule resume-restored'));
  await us.advance(2.5 * HOUR_MS);
  await us.idle();
  expect(await target.admin.describeSchedule('digest')).toMatchObject({ runs: 0, pausedBy: 'restore' });
  expect((await target.admin.overview()).problems).toMatchObject([{ kind: 'schedule-overdue', schedule: 'digest' }]);
  await target.admin.resumeSchedule('digest');
  await us.idle();
  expect((await target.topic('mails').tail()).offset).toBe(2);
});
