/** Whose permissions the runs of a stored schedule have, and who may see and change it. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { UserQuota } from '../../../src/api/access/quotas.ts';
import type { Client } from '../../../src/client/index.ts';
import { ScheduleTable } from '../../../src/features/stored-schedules/machine/index.ts';
import { TestSigner } from '../../support/test-signer.ts';
import { HOUR_MS, HOURLY, listOf, MAIL, type Scene, startScene } from './support.ts';

const ANN = { names: ['ann-*'], append: ['mails'] };
const FORBIDDEN = { code: 'FORBIDDEN' };

afterEach(() => {
  vi.restoreAllMocks();
});

async function startSecured(): Promise<Scene> {
  const scene = await startScene();
  await scene.admin.setUser({ name: 'root', admin: true });
  return scene;
}

test.each([
  ['is deleted', undefined, 'no longer accepts "ann"'],
  ['loses append', { names: ANN.names, read: ['mails'] }, '`append` on topic "mails"'],
  ['loses the topic', { names: ANN.names }, '`append` on topic "mails"'],
  ['loses names', { append: ANN.append }, '`names` on "ann-1"'],
])('runs fail while their author %s, and continue when that is undone', async (_, rights, reason) => {
  const { admin, login, pass, problems, values } = await startSecured();
  await (await login('ann', ANN)).admin.storeSchedule('ann-1', HOURLY, MAIL);
  await (rights === undefined ? admin.deleteUser('ann') : admin.setUser({ name: 'ann', ...rights }));
  for (let hour = 0; hour < 2; hour += 1) await pass(HOUR_MS);
  expect([await values(), await problems()]).toEqual([[], [expect.stringContaining(reason)]]);
  await admin.setUser({ name: 'ann', ...ANN });
  await pass(0);
  expect([await values(), await problems()]).toEqual([['digest'], []]);
});

test('a user with a permission on some streams schedules records only for those', async () => {
  const { admin, login, pass, values } = await startSecured();
  await admin.createTopic({ name: 'chats', streams: true });
  const ann = await login('ann', { names: ['ann-*'], append: ['chats/ann~*'] });
  const store = (name: string, key?: string) =>
    ann.admin.storeSchedule(name, HOURLY, { topic: 'chats', key, value: 'a' });
  for (const [name, key] of [['ann-1', 'bob~1'], ['ann-1'], ['bob-1', 'ann~1']]) {
    await expect(store(name!, key)).rejects.toMatchObject(FORBIDDEN);
  }
  await store('ann-1', 'ann~1');
  await pass(HOUR_MS);
  expect(await values('chats')).toEqual(['a']);
});

test("`names` alone neither shows nor changes another's schedule, and a replacement changes the author", async () => {
  const { admin, login, pass, values } = await startSecured();
  await admin.createTopic({ name: 'own' });
  await (await login('ann', ANN)).admin.storeSchedule('ann-1', HOURLY, MAIL);
  const stranger = await login('stranger', { names: ['*'], append: ['own'] });
  const reader = await login('reader', { names: ['*'], read: ['mails'] });
  const monitor = await login('monitor', { monitor: true });
  const changes = ({ admin }: Client) => [
    admin.pauseSchedule('ann-1'),
    admin.resumeSchedule('ann-1'),
    admin.deleteSchedule('ann-1'),
    admin.run('runSchedule', { schedule: 'ann-1' }),
  ];
  const codesOf = async (client: Client) =>
    new Set((await Promise.allSettled(changes(client))).map((one) => one.status === 'rejected' && one.reason.code));
  expect(await Promise.all([stranger, reader, monitor].map(codesOf))).toEqual(
    ['NOT_FOUND', 'FORBIDDEN', 'FORBIDDEN'].map((code) => new Set([code])),
  );
  const moved = stranger.admin.storeSchedule('ann-1', HOURLY, { ...MAIL, topic: 'own' });
  await expect(moved).rejects.toMatchObject({ ...FORBIDDEN, message: expect.not.stringContaining('mails') });
  const seen = await Promise.all([stranger, reader, monitor].map(({ admin }) => listOf(admin.listSchedules())));
  expect(seen.map((list) => list.map(({ record }) => record?.value))).toEqual([[], ['digest'], [undefined]]);
  for (const { admin } of [stranger, monitor]) expect((await admin.run('exportSchedules', {})).schedules).toEqual([]);

  const bob = await login('bob', { ...ANN });
  expect(await bob.admin.storeSchedule('ann-1', HOURLY, MAIL)).toMatchObject({ author: 'bob' });
  await admin.deleteUser('bob');
  await pass(HOUR_MS);
  expect(await values()).toEqual([]);
});

test('an import that names a mightier author is limited to the permissions of its caller', async () => {
  const { admin, login, pass, problems, values } = await startSecured();
  await admin.storeSchedule('digest', HOURLY, MAIL);
  const [exported] = (await admin.run('exportSchedules', {})).schedules;
  await admin.deleteSchedule('digest');
  const mirror = { source: 'eu', clusterId: 'eu', topicId: 1, epoch: 1 };
  await admin.createTopic({ name: 'copy', mirror, timelines: [{ clusterId: 'eu', number: 1, firstOffsets: [0] }] });
  const eve = await login('eve', { names: ['digest', 'bad-*'], append: ['copy', 'mails'], manage: ['copy', 'mails'] });
  const importers = Array.from({ length: 16 }, (_, at) => ({ kind: 'user', name: `user-${at}` }));
  const broken = [
    { state: '{}' },
    { author: { kind: 'god', name: 'x' } },
    { record: {} },
    { skipUntilMs: 1e300 },
    { importers },
  ].map((change, at) => ({ name: `bad-${at}`, data: JSON.stringify({ ...JSON.parse(exported!.data), ...change }) }));
  const schedules = [exported!, { ...exported!, name: 'foreign' }, ...broken];
  await expect(eve.admin.run('importSchedules', { topic: 'mails', schedules })).rejects.toMatchObject(FORBIDDEN);
  const { skipped } = await eve.admin.run('importSchedules', { topic: 'copy', schedules });
  expect(skipped.map(({ name }) => name).sort()).toEqual(['bad-0', 'bad-1', 'bad-2', 'bad-3', 'bad-4', 'foreign']);
  await admin.promoteTopic('copy');
  await pass(HOUR_MS);
  await admin.deleteUser('eve');
  await pass(HOUR_MS);
  expect([await values('copy'), await problems()]).toEqual([['digest'], [expect.stringContaining('"eve"')]]);
});

describe('a forged import', () => {
  const state = { ...HOURLY, timeZone: 'UTC', missed: 'one', id: '', runs: 0, afterMs: 0 };

  /** Imports a schedule with the author `owner` into a copy of the user eve, and promotes that. */
  async function forge({ admin, login }: Scene, fields: object): Promise<readonly object[]> {
    const mirror = { source: 'eu', clusterId: 'eu', topicId: 1, epoch: 1 };
    await admin.createTopic({ name: 'copy', mirror, timelines: [{ clusterId: 'eu', number: 1, firstOffsets: [0] }] });
    const eve = await login('eve', { names: ['forged'], append: ['copy'], manage: ['copy'] });
    const author = { kind: 'owner', name: 'owner' };
    const data = JSON.stringify({ record: { value: 'a' }, author, state: JSON.stringify({ ...state, ...fields }) });
    const schedules = [{ name: 'forged', data }];
    const { skipped } = await eve.admin.run('importSchedules', { topic: 'copy', schedules });
    await admin.promoteTopic('copy');
    return skipped;
  }

  test("uses its caller's quota and share of the table", async () => {
    const scene = await startSecured();
    const applied = vi.spyOn(ScheduleTable.prototype, 'apply');
    const charged = vi.spyOn(UserQuota.prototype, 'use');
    await forge(scene, {});
    await scene.pass(0);
    expect(await scene.values('copy')).toEqual(['a']);
    expect.soft(charged).toHaveBeenCalledWith('appendBytesPerSecond', expect.any(Number));
    expect([...(applied.mock.contexts[0] as ScheduleTable).bytesByAuthor.keys()]).toEqual(['eve']);
  });

  test('still needs the permissions of its caller after another user has imported it', async () => {
    const scene = await startSecured();
    const { admin, login, pass, problems, values } = scene;
    await forge(scene, { afterMs: Math.floor((await admin.run('clusterTime', {})).nowMs) });
    const { schedules } = await admin.run('exportSchedules', {});
    await admin.deleteSchedule('forged');
    const mirror = { source: 'us', clusterId: 'us', topicId: 1, epoch: 1 };
    await admin.createTopic({ name: 'next', mirror, timelines: [{ clusterId: 'us', number: 1, firstOffsets: [0] }] });
    await admin.setUser({ name: 'eve', names: ['forged'], append: ['next'] });
    const promoter = await login('mirror', { names: ['*'], append: ['next'], manage: ['next'] });
    await promoter.admin.run('importSchedules', { topic: 'next', schedules });
    await admin.promoteTopic('next');
    await pass(HOUR_MS);
    await admin.deleteUser('eve');
    await pass(HOUR_MS);
    expect([await values('next'), await problems()]).toEqual([['a'], [expect.stringContaining('"eve"')]]);
  });

  test.each([
    ['has no run', { afterMs: 1e14, owed: [{ ...state, untilMs: 1 }] }],
    ['follows the current times', { owed: [{ ...state, afterMs: 1e12, untilMs: 1e13 }] }],
  ])('is refused if an owed period %s', async (_, fields) => {
    const scene = await startSecured();
    const skipped = await forge(scene, fields);
    await scene.pass(0);
    expect(skipped).toMatchObject([{ reason: expect.stringContaining('owed periods') }]);
  });

  test('loses the fraction of a time, with which the search for the latest run would not end', async () => {
    const scene = await startSecured();
    await forge(scene, { afterMs: 1e12 + 2 ** -13 });
    await scene.pass(0);
    expect(await scene.admin.describeSchedule('forged')).toMatchObject({ runs: 1, status: 'waiting' });
  });
});

describe('the schedule of a token of an issuer', () => {
  const signer = new TestSigner();
  const issuer = { name: 'login', iss: 'https://login.example', aud: 'logdrive', keys: [signer.publicKey] };
  const grants = [{ when: { 'realm.roles': 'member' }, ...ANN }];

  async function store({ admin, broker }: Scene): Promise<void> {
    const iat = (await admin.run('clusterTime', {})).nowMs / 1_000;
    const claims = { sub: 'ann', email: 'ann@example.com', realm: { roles: ['member', 'other'] } };
    const token = signer.sign({ iss: issuer.iss, aud: issuer.aud, iat, exp: iat + 60, ...claims });
    await using client = broker.client({ auth: { token } });
    expect(await client.admin.storeSchedule('ann-1', HOURLY, MAIL)).toMatchObject({ author: 'login:ann' });
  }

  test('outlives the token and its key, follows the grants, and keeps no other claims', async () => {
    const scene = await startSecured();
    const { admin, pass, values } = scene;
    await admin.setIssuer({ ...issuer, grants });
    await store(scene);
    await admin.setIssuer({ ...issuer, keys: [new TestSigner().publicKey], grants });
    await pass(HOUR_MS);
    await admin.setIssuer({ ...issuer, grants: [{ ...grants[0], when: { 'realm.roles': 'staff' } }] });
    await pass(HOUR_MS);
    expect(await values()).toHaveLength(1);
    expect(JSON.stringify(await admin.run('exportSchedules', {}))).not.toMatch(/example\.com|other/);
  });

  test('stops with a revocation, also after the catalog has forgotten it, until it is stored again', async () => {
    const scene = await startSecured();
    const { admin, pass, problems, values } = scene;
    await admin.setIssuer({ ...issuer, grants });
    await store(scene);
    await admin.pauseSchedule('ann-1');
    await admin.revokeSubject('login', 'ann');
    await pass(48 * HOUR_MS);
    await admin.revokeSubject('login', 'bob');
    await admin.resumeSchedule('ann-1');
    await pass(HOUR_MS);
    expect([await values(), await problems()]).toEqual([[], [expect.stringContaining('were revoked')]]);
    await expect(scene.root.runSchedule('ann-1')).rejects.toThrow('were revoked');
    await store(scene);
    await pass(HOUR_MS);
    expect([await values(), await problems()]).toEqual([['digest'], []]);
  });
});
