// @module-tag slow
/** docs/openapi.json against real nodes: every operation succeeds at least once, with the documented response. */
import { generateKeyPairSync } from 'node:crypto';
import { readFile, truncate } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { createBroker } from '../../src/index.ts';
import { encodeRecordBatch } from '../../src/protocol/index.ts';
import { Routes, type RoutesWorld } from '../../src/server/http/routes.ts';
import { crc32c } from '../../storage/index.ts';
import { LiveCluster } from '../e2e/support/live-cluster.ts';
import { nodeWithTransactions } from '../features/transactions/support/unfinished.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { CheckedClient, DOCUMENT_TEXT, ENDPOINTS } from './support/openapi.ts';
import { OPEN, openNode } from './support/real-node.ts';
import type { Answer } from './support/test-http.ts';

/** Sends a request that must succeed. */
type Call = (...request: Parameters<CheckedClient['send']>) => Promise<Answer['json']>;

const topic = 'orders';
const ONE = [{ value: 'one' }];
const RECORDS = [
  { value: 'text', key: 'a', headers: { type: 'order' }, timestamp: 5 },
  { valueBase64: '/w==', keyBase64: '/g==', headers: [{ key: 'binary', valueBase64: '/w==' }] },
  { value: '', key: null },
];
const PRODUCER = { 'Producer-Id': 'p', 'Producer-Epoch': 0, 'Producer-Seq': 0 };

afterEach(closeAll);

test('the document has every route, except those of WebSockets and Durable Streams', () => {
  const routes = new Routes({} as RoutesWorld).table
    .filter(({ url }) => url !== '/v1/ws' && url !== '/v1/stream/*')
    .map(({ method, url }) => `${method} ${url.replace(/:(\w+)/g, '{$1}')}`);
  const documented = ENDPOINTS.filter(({ path }) => path.startsWith('/v1/'));
  expect(documented.map(({ method, path }) => `${method} ${path}`).sort()).toEqual(routes.sort());
});

test('a node serves the document without checking a token', async () => {
  const { httpUrl } = await openNode(OPEN);
  const headers = { authorization: 'Bearer wrong' };
  const client = new CheckedClient(httpUrl!);
  await client.send('setUser', { user: 'shop' });
  expect((await client.send('listTopics', {}, headers)).status).toBe(401);
  const response = await fetch(`${httpUrl}/openapi.json`, { headers });
  expect(response.headers.get('content-type')).toBe('application/json; charset=utf-8');
  expect(await response.text()).toBe(DOCUMENT_TEXT);
});

/** Listing these would break the callers of generated Java clients (test/releases/openapi.test.ts). */
const UNLISTED: Record<string, string[]> = {
  describeTopic: ['settings', 'archive'],
  exportParcels: ['batchFrom'],
  findJobs: ['name'],
  listStreams: ['prefix'],
  listTopics: ['settings', 'archive'],
  promoteTopic: ['settings', 'archive'],
  readRecords: ['nulls'],
  readStream: ['before', 'last', 'nulls'],
  takeJobs: ['nulls'],
};

test('the document has exactly the query parameters that a node lists when it refuses an unknown one', async () => {
  const { httpUrl } = await openNode(OPEN);
  for (const { operationId, method, path, parameters = [] } of ENDPOINTS.filter(({ path }) =>
    path.startsWith('/v1/'),
  )) {
    const { detail } = await (await fetch(`${httpUrl}${path.replace(/{\w+}/g, '0')}?unknown=1`, { method })).json();
    expect(detail).toContain('unknown parameter');
    const known = /known are (.*)/.exec(detail)?.[1]?.split(', ') ?? [];
    const listed = parameters.flatMap((one) => (one.in === 'query' ? one.name : []));
    expect([...listed, ...(UNLISTED[operationId] ?? [])].sort(), path).toEqual(known.sort());
  }
});

test('a response has all its fields, whatever the ignored parameters say', async () => {
  const { httpUrl } = await openNode(OPEN);
  const client = new CheckedClient(httpUrl!);
  const queue = { topic, queue: 'send' };
  await client.send('createTopic', { name: topic });
  expect((await client.send('createQueue', { ...queue, maxCrashes: 2 })).json).toMatchObject({ maxCrashes: 2 });
  for (const [name, ignored] of Object.entries({ plain: {}, off: { names: false, lastAttempt: false } })) {
    await client.send('enqueueJob', { topic, name, records: ONE });
    const { json } = await client.send('takeJobs', { ...queue, worker: name, waitMs: 5_000, ...ignored });
    expect(json.jobs).toMatchObject([{ name, isLastAttempt: false }]);
  }
  expect((await client.send('readRecords', { topic })).json).toHaveProperty('cursor');
  // A parameter is ignored only on its own routes.
  const refusal = await (await fetch(`${httpUrl}/v1/topics/${topic}?blockers=true`)).json();
  expect(refusal).toMatchObject({ code: 'INVALID', detail: expect.stringContaining('unknown parameter "blockers"') });
});

test('a node reads null as an unset list', async () => {
  const { httpUrl } = await openNode(OPEN);
  const client = new CheckedClient(httpUrl!);
  const queue = { topic, queue: 'send' };
  const keys = [generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })];
  const requests = {
    createTopic: { name: topic },
    createQueue: { ...queue, paused: true, originalPartitions: 1 },
    importJobs: { ...queue, partition: 0 },
    setQueue: { ...queue, paused: false },
    syncConsumer: { group: 'billing', consumer: 'c1', topics: [topic] },
    setUser: { user: 'shop' },
    setIssuer: { issuer: 'login', iss: 'login', aud: 'logdrive', keys, grants: [{ read: [topic] }] },
  };
  for (const [name, fields] of Object.entries(requests)) {
    const { requestBody } = ENDPOINTS.find(({ operationId }) => operationId === name)!;
    const unset = Object.entries(requestBody!.content!['application/json']!.schema.properties!)
      .filter(([, { type }]) => type?.includes('array'))
      .map(([field]) => [field, null]);
    const { status, json } = await client.send(name, { ...Object.fromEntries(unset), ...fields });
    expect(status, `${name}: ${json.detail}`).toBeLessThan(300);
  }
});

test('every operation responds as documented', async () => {
  const cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'memory', config: OPEN });
  closeLater(() => cluster.stop());
  const client = new CheckedClient(cluster.httpUrl('n1'));
  const call: Call = async (...request) => {
    const unlessBusy = () => client.send(...request).then((answer) => answer.status !== 503 && answer);
    const { status, json } = await eventually(unlessBusy, { what: request[0], timeoutMs: 60_000 });
    expect.soft(status, `${request[0]}: ${json.detail}`).toBeLessThan(300);
    return json;
  };
  for (const use of [useTopics, useQueues, useGroups, useStreams, useDelays, useCopies, useAccess, useNodes])
    await use(call);
  expect((await client.send('readRecords', { topic, partition: 0, offset: '999' })).json.code).toBe('OUT_OF_RANGE');
  await call('deleteTopic', { topic });
  await call('createTopic', { name: 'related' });
  await call('deleteTopicWithRelated', { topic: 'related' });
  for (const name of await endTransactions()) client.succeeded.add(name);
  for (const name of await acceptLoss()) client.succeeded.add(name);
  const untested = ENDPOINTS.map(({ operationId }) => operationId).filter((name) => !client.succeeded.has(name));
  expect(untested, 'add a request for each new operation').toEqual([]);
});

/** @returns the operations that have succeeded. */
async function endTransactions(): Promise<ReadonlySet<string>> {
  const client = new CheckedClient(await nodeWithTransactions());
  const [lost, open] = (await client.send('listTransactions')).json.transactions;
  await client.send('abortTransaction', { transactionalId: open.transactionalId });
  await client.send('resolveTransaction', { commit: lost.commit });
  return client.succeeded;
}

/** Needs a node with files. @returns the operations that have succeeded. */
async function acceptLoss(): Promise<ReadonlySet<string>> {
  const cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'disk' });
  closeLater(() => cluster.stop());
  const client = new CheckedClient(cluster.httpUrl('n1'));
  await client.send('createTopic', { name: topic });
  await client.send('appendRecords', { topic, records: [{ value: 'acknowledged' }] });
  await cluster.stopNode('n1');
  const path = `${cluster.dataDir('n1')}/logs/0000000001/0000000000000001.segment`;
  await truncate(path, (await readFile(path)).indexOf('acknowledged'));
  await cluster.startNode('n1');
  await cluster.ready();
  const [{ log, lostEntries }] = (await client.send('listLogEnds')).json.logs;
  const metrics = await (await fetch(`${cluster.httpUrl('n1')}/metrics`)).text();
  expect(metrics).toMatch(/^logdrive_wal_lost_entries_total\S* 1$/m);
  await client.send('acceptLogEnd', { node: 'n1', log, lostEntries });
  return client.succeeded;
}

async function useTopics(call: Call): Promise<void> {
  await call('createTopic', { name: topic, partitions: 2, retention: { maxAgeMs: 3_600_000 } });
  await call('createTopic', { name: 'table', compaction: {} });
  const trimmed = { topic: 'trimmed' };
  await call('createTopic', { name: trimmed.topic, streams: true });
  await call('setRetention', { ...trimmed, trimDeleted: true });
  for (const ignored of [{}, { trimDeleted: true }, { trimDeleted: false }]) {
    expect((await call('describeTopic', { ...trimmed, ...ignored })).retention.trimDeleted).toBe(true);
    expect(JSON.stringify(await call('listTopics', ignored))).toContain('trimDeleted');
  }
  await call('setPartitions', { topic, partitions: 3, anyOrder: true });
  const numbered = { topic, partition: 0, records: RECORDS, ...PRODUCER };
  const { token } = await call('appendRecords', numbered);
  expect(await call('appendRecords', numbered)).toMatchObject({ duplicate: true });
  const spread = [...'abcdefgh'].map((key) => ({ key, value: key }));
  expect(await call('appendRecords', { topic, records: spread })).toMatchObject({ partition: null });
  expect((await call('readRecords', { topic, token, limit: 3 })).records).toMatchObject(RECORDS);
  await call('readRecords', { topic, partition: 0, last: 1 });
  const { cursor } = await call('readRecords', { topic, partition: 0, from: 'earliest' });
  await call('checkCursor', { topic, cursor });
  await call('readRecords', { topic, partition: 0, until: `${Date.now() + 500}` });
  await call('setRetention', { topic, maxBytes: null, maxRecords: 1_000 });
  await call('configureTopic', { topic, retention: { maxAgeMs: null } });
  await call('holdRetention', { topic, holder: 1, leaseMs: 0 });
  await call('trim', { topic, partition: 0, before: 1 });
  await call('takeSnapshot', { topic, partition: 0 });
  await call('checkReplay', { topic, producerId: 'ab'.repeat(16), epochs: [1], sequences: [0] });
  await call('transferLeader', { topic, partition: 0, to: 'n2' });
  await call('describeTopic', { topic, linearizable: true });
}

async function useQueues(call: Call): Promise<void> {
  const queue = { topic, queue: 'send' };
  await call('createQueue', { ...queue, from: 'earliest', history: true, backoffMs: [60_000] });
  await call('setQueue', { ...queue, ratePerSecond: null, holdMs: 60_000 });
  const { id } = await call('enqueueJob', { topic, records: ONE });
  await call('getJob', { ...queue, job: id });
  const { jobs } = await call('takeJobs', { ...queue, worker: 'w', max: 4, waitMs: 5_000 });
  const lease = (at: number): object => ({
    partition: jobs[at].partition,
    offset: jobs[at].offset,
    grant: jobs[at].grant,
  });
  const settle = [
    { ...lease(0), result: { sent: true } },
    { ...lease(1), how: 'retry', error: { name: 'Error', message: 'down', cause: { message: 'refused' } } },
    { ...lease(2), how: 'reject', reason: 'no address' },
  ];
  const held = [
    { ...lease(3), progress: 0.5 },
    { partition: 0, offset: 99, grant: 1 },
  ];
  expect((await call('takeJobs', { ...queue, worker: 'w', max: 0, settle, held })).notHeld).toHaveLength(1);
  await call('answerJob', { ...queue, job: id, name: 'approval', value: null });
  // The rates and charts get fractional values.
  await sleep(21_234);
  await call('overview', { points: 3 });
  for (const state of ['waiting', 'running', 'postponed', 'dead', 'finished']) {
    expect((await call('listJobs', { ...queue, state })).jobs, state).not.toEqual([]);
  }
  for (const job of [...jobs, { id }]) await call('getJob', { ...queue, job: job.id });
  await call('jobResult', { ...queue, job: jobs[0].id });
  await call('findJobs', { ...queue, key: 'b' });
  for (const partition of [0, 1, 2]) await call('exportJobs', { ...queue, partition });
  await call('describeQueue', { ...queue, partial: true });
  await call('jobResult', { ...queue, job: jobs[2].id });
  expect((await call('describeQueue', { ...queue, completed: true })).completed).toBe(1);
  for (const state of ['waiting', 'running', 'postponed', 'dead', 'completed']) {
    const page = await call('listJobs', { ...queue, state, values: true, newest: true, skip: 0 });
    expect(page.jobs[0].record, state).toBeDefined();
  }
  expect((await call('queueThroughput', { ...queue, intervals: 2, intervalMs: 86_400_000 })).completed).toContain(1);
  expect(await call('removeCompletedJobs', { ...queue, all: true })).toMatchObject({ records: 1 });
  await call('setQueue', { ...queue, ratePerSecond: 0.5, ratePerKey: 1.5 });
  await call('setQueue', { ...queue, ratePerSecond: null, ratePerKey: null });
  await call('freeExpiredNames', { ...queue, olderThanMs: 0 });
  await call('delayJob', { ...queue, job: jobs[1].id, afterMs: 3_600_000 });
  await call('runJob', { ...queue, job: jobs[1].id });
  await call('redriveQueue', queue);
  await call('resolveDeadLetters', queue);
  await call('dropJobs', { ...queue, state: 'waiting' });
  await call('createQueue', { topic, queue: 'copy', paused: true, originalPartitions: 3, deadLetters: false });
  await call('importJobs', { topic, queue: 'copy', partition: 0, dispatched: [{ first: 1, last: 1 }] });
  await call('listQueues', { topic });
  await call('deleteQueue', queue);
}

async function useGroups(call: Call): Promise<void> {
  const [group, consumer] = ['billing', 'c1'];
  await call('savePositions', { group, positions: [{ topic, partition: 0, next: 1, note: 'first', ifWas: null }] });
  const { partitions } = await call('syncConsumer', { group, consumer, topics: [topic], waitMs: 10_000 });
  expect(partitions).toHaveLength(3);
  await call('createTopic', { name: 'receipts' });
  const batch = { topic, partition: 0, grant: partitions[0].grant, from: 1, next: 2 };
  await call('commitBatch', { group, consumer, ...batch, records: [{ topic: 'receipts', value: 'paid' }] });
  await call('setGroup', { group, expiresAfterMs: null });
  for (const owner of ['first', 'second']) await call('acquireLock', { lock: 'report', owner });
  await call('awaitHandled', { group, topic });
  await call('describeGroup', { group });
  await call('describeGroupDetails', { group });
  await call('importGroupTargets', { group, targets: ['invoices'] });
  await call('exportGroup', { group });
  await call('listGroups', { partial: true });
  await call('releaseLock', { lock: 'report', owner: 'first' });
  await call('removeConsumer', { group, consumer });
  await call('deleteGroup', { group });
}

async function useStreams(call: Call): Promise<void> {
  const chats = { topic: 'chats' };
  const stream = { ...chats, stream: 'run/7' };
  await call('createTopic', { name: 'chats' });
  await call('enableStreams', chats);
  const { version } = await call('appendToStream', { ...stream, records: ONE, 'If-None-Match': '*' });
  await call('appendToStream', { ...stream, records: ONE, 'If-Match': `"${version}"`, idempotent: true, ...PRODUCER });
  await call('readStream', { ...stream, after: version });
  await call('findLastRecords', { ...stream, count: 1 });
  await call('foldStream', stream);
  await call('appendRecords', { ...chats, records: [{ key: 'other', value: 'a' }], ifVersions: { other: 'new' } });
  await call('markLostRecords', chats);
  await call('trimStream', { ...stream, before: version + 1 });
  await call('closeStream', stream);
  await call('readStream', stream);
  await call('describeStream', stream);
  await call('listStreams', chats);
  await call('deleteStream', stream);
  await call('enqueueJob', { ...chats, name: 'welcome', afterMs: 1_000, replace: true, records: ONE });
  await call('enqueueJob', { ...chats, jobs: [{ value: 'a', key: 'ann', name: 'welcome', backoffMs: [1] }] });
}

async function useDelays(call: Call): Promise<void> {
  const { id } = await call('appendRecords', { topic, records: ONE, deliverAfterMs: 600_000 });
  await call('cancelLater', { topic, id });
  await call('resolveLater', { topic });
  const outbox = 'shop';
  const prepared = await call('prepare', {
    outbox,
    ref: 'order-7',
    records: [{ topic, value: 'paid' }],
  });
  await call('listPrepared', { outbox });
  await call('findPrepared', { topic });
  await call('takeChecks', { outbox });
  await call('decide', { outbox, id: prepared.id, verdict: 'commit', waitMs: 1_000 });
}

async function useCopies(call: Call): Promise<void> {
  const copy = { topic: 'copy' };
  const mirror = { source: 'eu', clusterId: 'eu', topicId: 1, epoch: 1 };
  const timelines = [{ clusterId: 'eu', number: 1, firstOffsets: [0] }];
  const { id: topicId } = await call('createTopic', { name: 'copy', mirror, timelines });
  await call('setMirror', { ...copy, mirror: { ...mirror, epoch: 2 } });
  await call('importAdmission', { ...copy, hasJobOptions: true });
  await call('exportAdmission', { topic, partition: 0 });
  const parcel = encodeRecordBatch([{ value: Buffer.from('waiting') }], { nowMs: 1, crc32c });
  await call('importParcel', { ...copy, partition: 0, batches: Buffer.from(parcel).toString('base64') });
  await call('exportParcels', { ...copy, partition: 0 });
  const daily = { schedule: 'daily' };
  await call('storeSchedule', { ...daily, topic, cron: '@daily', maxRuns: 3, record: { value: 'a', priority: 1 } });
  await call('runSchedule', daily);
  await call('pauseSchedule', daily);
  await call('resumeSchedule', daily);
  await call('describeSchedule', daily);
  await call('listSchedules', { prefix: 'd' });
  const { schedules } = await call('exportSchedules');
  await call('deleteSchedule', daily);
  await call('importSchedules', { ...copy, schedules, hold: true });
  await call('setGrowths', { ...copy, partitions: 2, growths: [{ from: 1, tails: [0] }] });
  await call('promoteTopic', copy);
  await call('appendRecords', { topic, records: ONE, deliverAtMs: new Date(Date.now() + 600_000).toISOString() });
  const [{ id, dueMs, batch }] = (await call('listLater', { topic, batches: true })).later;
  await call('importLater', { ...copy, partition: 0, later: [{ id, dueMs, batch }] });
  await call('setDemotion', { ...copy, topicId, epoch: 1, reason: 'switch', clusterId: 'eu' });
  await call('discardLater', { ...copy, later: [{ id, partition: 0, dueMs }] });
  await call('listTopics');
}

async function useAccess(call: Call): Promise<void> {
  const [user, issuer] = ['shop', 'login'];
  const bearer = ({ token }: { token: string }): Record<string, string> => ({ authorization: `Bearer ${token}` });
  await call('setUser', { user, read: [topic], monitor: true, quota: {} });
  const token = await call('createToken', { user, expiresInMs: 3_600_000 });
  await call('whoami');
  await call('whoami', {}, bearer(token));
  await call('endSession', {}, bearer(await call('createSession', {}, bearer(token))));
  await call('listUsers', { uses: true });
  await call('importUser', { user, tokens: (await call('exportUser', { user })).tokens });
  await call('deleteToken', { user, token: token.id });
  await call('deleteUser', { user });
  const keys = [generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })];
  await call('setIssuer', {
    issuer,
    iss: 'login',
    aud: 'logdrive',
    keys,
    grants: [{ when: { role: 'staff' }, read: [topic] }],
  });
  await call('revokeSubject', { issuer, subject: 'ann' });
  await call('listIssuers');
  await call('deleteIssuer', { issuer });
}

async function useNodes(call: Call): Promise<void> {
  const moved = (): Promise<unknown> =>
    eventually(async () => (await call('describeBalance')).isDone, {
      what: 'the moves',
      timeoutMs: 120_000,
      pollMs: 200,
    });
  const untilMembers = (count: number): Promise<unknown> =>
    eventually(
      async () => {
        const { nodes } = await call('cluster');
        return nodes.length === count && !/joining|leaving/.test(JSON.stringify(nodes));
      },
      { what: `${count} members`, timeoutMs: 120_000, pollMs: 200 },
    );
  for (const name of ['livez', 'startupz', 'readyz', 'metrics', 'version', 'clusterTime', 'upgradeCluster'])
    await call(name);
  await call('raiseFencingTokens');
  await call('replicaLag', { topic });
  await call('canStop', { nodes: ['n2', 'n3'] });
  const [from] = (await call('createTopic', { name: 'single', replicas: 1 })).partitions[0].replicas;
  await call('moveReplica', { topic: 'single', partition: 0, from, to: from === 'n1' ? 'n2' : 'n1' });
  await moved();
  await call('setReplicas', { topic: 'single', replicas: 2 });
  await moved();
  await call('reduceReplicas', { topic: 'single', replicas: 1, force: true });
  await moved();
  const members = (await call('cluster')).nodes.map(({ id, peerAddress }: Record<string, string>) => [id, peerAddress]);
  const [fourth, fifth] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
  for (const [nodeId, peerListen] of [
    ['n4', fourth],
    ['n5', fifth],
  ] as const) {
    const peers = { ...Object.fromEntries(members), [nodeId]: peerListen };
    const node = await createBroker({
      nodeId,
      peerListen,
      peers,
      listen: '127.0.0.1:0',
      storage: 'memory',
      bootstrap: false,
      log: { level: 'silent' },
    });
    closeLater(() => node.stop());
  }
  await call('addNode', { id: 'n4', peerAddress: fourth });
  await untilMembers(4);
  for (const name of ['planBalance', 'startBalance', 'stopBalance']) await call(name);
  await moved();
  await call('replaceNode', { node: 'n4', by: 'n5', peerAddress: fifth });
  await untilMembers(4);
  await call('drainNode', { node: 'n5' });
  await call('emptyNode', { node: 'n5' });
  await moved();
  await call('removeNode', { node: 'n5' });
}
