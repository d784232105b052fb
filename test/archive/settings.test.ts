/** Setting and describing a topic's archive through the client and HTTP. */
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { type BrokerConfig, createBroker } from '../../src/index.ts';
import { settingsVersionOf } from '../../src/protocol/settings-version.ts';
import { LiveCluster } from '../e2e/support/live-cluster.ts';
import { ArchivedCluster, NODES } from './support/cluster.ts';
import { giveStores } from './support/stores.ts';

const archive = { localMs: 1_000 };

async function startNode(config: BrokerConfig = {}) {
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', ...config });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = broker.client();
  const archiveOf = async (topic: string) => (await client.admin.describeTopic(topic)).archive;
  return { httpUrl: `http://${new URL(broker.url!).host}`, client, admin: client.admin, archiveOf };
}

function refusal(text: string) {
  return { code: 'INVALID', outcome: 'none', message: expect.stringContaining(text) };
}

test("every node describes the leader's archived part", { tags: 'slow' }, async () => {
  const scene = await new ArchivedCluster().start();
  const { cluster } = scene;
  await scene.fill(6);
  await cluster.time.advance(5_000);
  let [objects, bytes] = [0, 0];
  for await (const object of scene.store.through().list()) {
    if (object.name.endsWith('.records')) [objects, bytes] = [objects + 1, bytes + object.bytes];
  }
  for (const id of NODES) {
    const { archived, tail } = (await cluster.wait(cluster.broker(id).run('describeTopic', { topic: 't' })))
      .partitions[0]!;
    expect(archived).toMatchObject({ objects, bytes });
    expect(archived!.firstLocalOffset).toBeGreaterThan(0);
    expect(archived!.nextOffset).toBeGreaterThanOrEqual(archived!.firstLocalOffset);
    expect(archived!.nextOffset).toBeLessThanOrEqual(tail);
  }
});

test('HTTP shows the archive, with or without the parameter that released clients send', async () => {
  giveStores();
  const { httpUrl, admin } = await startNode();
  await admin.createTopic({ name: 't', archive });
  const get = async (path: string) => await (await fetch(`${httpUrl}/v1/topics${path}`)).text();
  const archived = { nextOffset: 0, bytes: 0, objects: 0, firstLocalOffset: 0 };
  for (const query of ['', '?archive=true']) {
    expect(JSON.parse(await get(`/t${query}`))).toMatchObject({ archive, partitions: [{ archived }] });
    expect(JSON.parse(await get(query)).topics[0].archive).toEqual(archive);
  }
});

test('ensureTopic() reports the archive, and applies it with update, but keeps a pause', async () => {
  giveStores();
  const { admin, archiveOf } = await startNode();
  await admin.createTopic({ name: 't' });
  expect((await admin.ensureTopic({ name: 't', archive })).differences).toEqual([
    { member: 'archive', asked: true, actual: false },
    { member: 'archive.localMs', asked: 1_000, actual: undefined },
  ]);
  expect(await archiveOf('t')).toBeUndefined();
  expect(await admin.ensureTopic({ name: 't', archive }, { update: true })).toMatchObject({ archive, differences: [] });
  await admin.setArchive('t', { isPaused: true });
  await admin.ensureTopic({ name: 't', archive: { localBytes: 7 } }, { update: true });
  await admin.setRetention('t', { maxAgeMs: 5 });
  expect(await archiveOf('t')).toEqual({ localMs: 1_000, localBytes: 7, isPaused: true });
});

test('invalid settings are refused', async () => {
  giveStores();
  const { admin, archiveOf } = await startNode();
  await admin.createTopic({ name: 't' });
  for (const wrong of [undefined, true, { localMs: 0 }, { localMs: '5' }, { isPaused: 'no' }, { after: 1 }]) {
    await expect(admin.setArchive('t', wrong as never)).rejects.toMatchObject({ code: 'INVALID' });
  }
  expect(await archiveOf('t')).toBeUndefined();
});

test('each refusal names its cause, in both directions', { tags: 'slow' }, async () => {
  giveStores();
  const { admin, client } = await startNode();
  for (const name of ['t', 'other', 'jobs', 'delayed', 'due', 'jobs.steps']) await admin.createTopic({ name });
  for (const name of ['t', 'base.steps']) await admin.ensureTopic({ name, archive }, { update: true });
  await admin.createTopic({ name: 'base' });
  await admin.createTopic({ name: 'table', compaction: {} });
  await admin.createTopic({ name: 'chats', streams: true });
  await admin.ensureQueue({ topic: 'jobs', name: 'q' });
  await client.topic('delayed', utf8).enqueue({ value: 'a', priority: 3 });
  const schedule = (topic: string) =>
    admin.storeSchedule(topic, { cron: '0 0 1 1 *' }, { topic: client.topic(topic, utf8), value: 'a', priority: 3 });
  await schedule('due');
  for (const [text, request] of [
    ['it is compacted', () => admin.setArchive('table', archive)],
    ['it is compacted', () => admin.createTopic({ name: 'new', archive, compaction: {} })],
    ['it has streams', () => admin.setArchive('chats', archive)],
    ['it has streams', () => admin.createTopic({ name: 'new', archive, streams: true })],
    ['it has work queues', () => admin.setArchive('jobs', archive)],
    ['sends its dead letters there', () => admin.setArchive('jobs.dead', archive)],
    ['it holds the steps', () => admin.setArchive('jobs.steps', archive)],
    ['jobs with options', () => admin.setArchive('delayed', archive)],
    ['jobs with options', () => admin.setArchive('due', archive)],
    ['cannot have jobs with options', () => schedule('t')],
    ['it is archived', () => admin.setCompaction('t', {})],
    ['"t" is archived, so it cannot have streams', () => admin.enableStreams('t')],
    ['"t" is archived, so it cannot have work queues', () => admin.ensureQueue({ topic: 't', name: 'q' })],
    ['cannot have dead letters', () => admin.ensureQueue({ topic: 'other', name: 'q', deadLetters: 't' })],
    ['cannot have dead letters', () => admin.run('setQueue', { topic: 'jobs', queue: 'q', deadLetters: 't' })],
    ['cannot have the steps', () => admin.ensureQueue({ topic: 'base', name: 'q' })],
    ['cannot have jobs with options', () => client.topic('t', utf8).enqueue({ value: 'a', priority: 3 })],
  ] as const) {
    await expect(request(), text).rejects.toMatchObject(refusal(text));
  }
});

test.for(['queue', 'options', 'streams', 'compaction'] as const)(
  'of the archive and a concurrent request for %s, one fails and names the other',
  async (kind) => {
    giveStores();
    const { admin, client } = await startNode();
    for (let delay = 0; delay < 2; delay++) {
      const name = `t${delay}`;
      await admin.createTopic({ name });
      const other = {
        queue: () => admin.ensureQueue({ topic: name, name: 'q' }),
        options: () => client.topic(name, utf8).enqueue({ value: 'a', priority: 3 }),
        streams: () => admin.enableStreams(name),
        compaction: () => admin.setCompaction(name, {}),
      }[kind];
      const requests = [() => admin.setArchive(name, archive), other];
      const results = await Promise.allSettled((delay === 0 ? requests : requests.reverse()).map((send) => send()));
      const reasons = results.flatMap((result) => (result.status === 'rejected' ? result.reason : []));
      expect(reasons).toMatchObject([refusal('archived')]);
    }
  },
);

test('the Durable Streams protocol and the archive exclude each other', async () => {
  giveStores();
  const { httpUrl, admin } = await startNode();
  const send = (method: string) => fetch(`${httpUrl}/v1/stream/a`, { method });
  expect((await send('PUT')).status).toBe(201);
  await expect(admin.setArchive('streams', archive)).rejects.toMatchObject(refusal('the Durable Streams protocol'));
  await admin.deleteTopic('streams');
  await admin.createTopic({ name: 'streams', archive });
  for (const method of ['PUT', 'GET', 'DELETE']) {
    expect(await (await send(method)).text(), method).toContain('is archived, so it cannot serve Durable Streams');
  }
});

test('a refused or validated request changes nothing, and an accepted one sets the archive', async () => {
  giveStores();
  const { admin, archiveOf } = await startNode();
  await admin.createTopic({ name: 't' });
  await admin.createTopic({ name: 'table', compaction: {} });
  for (const [code, request] of [
    ['INVALID', () => admin.setArchive('table', archive)],
    ['INVALID', () => admin.run('configureTopic', { topic: 't', archive, compaction: {} })],
    ['INVALID', () => admin.createTopic({ name: 'new', archive, streams: true })],
    ['TOPIC_NOT_FOUND', () => admin.setArchive('absent', archive)],
    ['TOPIC_EXISTS', () => admin.createTopic({ name: 't', archive })],
    ['VERSION_CONFLICT', () => admin.run('configureTopic', { topic: 't', archive, ifVersion: 'stale' })],
  ] as const) {
    await expect(request()).rejects.toMatchObject({ code });
  }
  await admin.run('configureTopic', { topic: 't', archive, validateOnly: true });
  expect(await archiveOf('t')).toBeUndefined();
  await admin.setArchive('t', archive);
  expect(await archiveOf('t')).toEqual(archive);
});

test('the version of the settings covers the archive', async () => {
  giveStores();
  const { admin } = await startNode();
  const created = await admin.createTopic({ name: 't', archive });
  await admin.setArchive('t', { isPaused: true });
  const configure = (fields: object, ifVersion: string) =>
    admin.run('configureTopic', { topic: 't', ...fields, ifVersion });
  const [stale, withoutArchive] = [settingsVersionOf(created), settingsVersionOf({ ...created, archive: undefined })];
  await expect(configure({ retention: {} }, stale)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await expect(configure({ archive }, withoutArchive)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await configure({ archive }, settingsVersionOf(await admin.describeTopic('t')));
});

test('the archive needs the permission manage, and its changes are audited', async () => {
  giveStores();
  const { httpUrl, client, admin } = await startNode();
  await admin.createTopic({ name: 't' });
  const send = async (name: string, rights: object) => {
    await admin.setUser({ name, ...rights });
    const headers = {
      authorization: `Bearer ${(await admin.createToken(name)).token}`,
      'content-type': 'application/json',
    };
    const request = { method: 'POST', headers, body: JSON.stringify({ archive }) };
    return (await fetch(`${httpUrl}/v1/topics/t/settings`, request)).status;
  };
  expect([await send('app', { read: ['t'], append: ['t'] }), await send('owner', { manage: ['t'] })]).toEqual([
    403, 200,
  ]);
  for await (const { value } of client.topic('.audit', utf8).subscribe({ from: 'earliest' })) {
    if (!value.includes('configureTopic') || !value.includes('owner')) continue;
    expect(JSON.parse(value)).toMatchObject({ result: 'done', on: { topic: 't', archive } });
    break;
  }
});

test('a running node without a store prevents an archive, and the overview reports it later', {
  tags: 'slow',
}, async () => {
  giveStores({ without: ['n3'] });
  const cluster = await LiveCluster.start({ nodes: NODES, storage: 'disk' });
  onTestFinished(() => cluster.stop());
  const { admin } = cluster.node('n1').client();
  await admin.ensureTopic({ name: 't' });
  await expect(admin.setArchive('t', archive)).rejects.toMatchObject(refusal('archive.url is not set on n3'));
  await expect(admin.createTopic({ name: 'u', archive })).rejects.toMatchObject(refusal('not set on n3'));
  await cluster.stopNode('n3');
  await admin.setArchive('t', archive);
  await cluster.startNode('n3');
  await cluster.node('n3').ready();
  // An operator can pause an archive through any node.
  await cluster.node('n3').client().admin.setArchive('t', { isPaused: true });
  const { problems } = await admin.overview();
  expect(problems.filter(({ kind }) => kind.startsWith('archive'))).toMatchObject([
    { kind: 'archive-no-store', node: 'n3' },
    { kind: 'archive-paused', topic: 't' },
  ]);
});
