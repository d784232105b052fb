/**
 * Every operation, over every protocol, for users with one right each. What an operation needs is read from the tables
 * of src/protocol/operations.ts; who has it is written here.
 */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import {
  crc32cPortable,
  encodeRecordBatch,
  type LogError,
  OPERATIONS,
  type OperationName,
  type OperationRow,
  type Permission,
  RECORD_PERMISSIONS,
  type RequestBody,
  type Rights,
  type StreamRight,
} from '../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { append, type Client, subscribe, welcomed } from './support/session-client.ts';
import { MemoryLogger, until } from './support/world.ts';

const USERS: Readonly<Record<string, Rights>> = {
  stranger: { append: ['other'], read: ['other'], work: ['other'], manage: ['other'], names: ['other'] },
  append: { append: ['orders*'] },
  read: { read: ['orders*'] },
  work: { work: ['orders*'] },
  jobs: { jobs: ['orders*'] },
  manage: { manage: ['orders*'] },
  names: { names: ['billing*'] },
  own: {
    append: ['orders/own~*'],
    read: ['orders/own~*', 'orders/x', 'orders.none/x'],
    manage: ['orders/own~*'],
    names: ['billing*'],
  },
  member: { names: ['billing*'], read: ['orders*'] },
  monitor: { monitor: true },
  admin: { admin: true },
};

/** Administrators may do everything. A request that names a stream is allowed with a right on this stream, too. */
const ALLOWED: Readonly<Record<Permission, readonly string[]>> = {
  anyone: Object.keys(USERS),
  listed: Object.keys(USERS),
  find: ['append', 'read', 'work', 'jobs', 'manage', 'member', 'monitor', 'own'],
  describe: ['append', 'read', 'work', 'jobs', 'manage', 'member', 'monitor'],
  append: ['append'],
  read: ['read', 'member'],
  work: ['work'],
  jobs: ['work', 'jobs'],
  redrive: ['work', 'manage'],
  manage: ['manage'],
  use: ['member'],
  prepare: ['names', 'member', 'own'],
  schedule: ['names', 'member', 'own'],
  inspect: ['names', 'member', 'monitor', 'own'],
  monitor: ['monitor'],
  admin: [],
};

/** They have no right on the topic, so that it does not exist for them. */
const BLIND = ['stranger', 'names'];

/** Permissions that a right on the stream gives, for requests that name it. */
const ON_STREAMS: readonly Permission[] = ['append', 'read', 'manage'];

/** Required fields, by name. */
const FIELDS = {
  topic: 'orders',
  partition: 0,
  partitions: 1,
  replicas: 1,
  before: 0,
  count: 1,
  to: 'n1',
  id: 'n1',
  peerAddress: '127.0.0.1:1',
  node: 'none',
  nodes: ['none'],
  by: 'none',
  log: 1,
  lostEntries: 0,
  group: 'billing',
  consumer: 'c',
  topics: ['orders'],
  targets: ['invoices'],
  positions: [{ topic: 'orders', partition: 0, next: 0 }],
  lock: 'billing.lock',
  owner: 'c',
  queue: 'none',
  state: 'dead',
  stream: 'own~none',
  user: 'none',
  token: 'none',
  tokens: [],
  issuer: 'none',
  subject: 'none',
  iss: 'https://login.example',
  grants: [{ monitor: true }],
  outbox: 'billing',
  transactionalId: 'shop',
  commit: '0-1',
  cursor: 'none',
  records: [],
  schedule: 'billing',
  record: {},
  later: [],
  verdict: 'commit',
  mirror: { source: 'eu.example', clusterId: 'eu', topicId: 1, epoch: 1 },
  job: '1-0-0',
  key: 'none',
  name: 'approval',
  value: true,
};

/** Where those would change what the other operations need, or wait. */
const OTHERS: { readonly [Name in OperationName]?: object } = {
  createTopic: { name: 'orders.new', partitions: 1_000_000 },
  commitBatch: { grant: 1, from: 1, next: 1 },
  delayJob: { afterMs: 0 },
  dropJobs: { job: FIELDS.job },
  freeExpiredNames: { olderThanMs: 0 },
  deleteTopic: { topic: 'orders.none' },
  deleteTopicWithRelated: { topic: 'orders.none' },
  setMirror: { topic: 'orders.none' },
  checkReplay: { producerId: 'ab'.repeat(16), epochs: [0], sequences: [0] },
  setGrowths: { topic: 'orders.none', growths: [] },
  setDemotion: { topic: 'orders.none', topicId: 1, epoch: 1 },
  promoteTopic: { topic: 'orders.none' },
  importParcel: { topic: 'orders.none', batches: '' },
  holdRetention: { holder: 1, leaseMs: 0 },
  createQueue: { queue: 'not a name' },
  setGroup: { group: 'billing.none' },
  importGroupTargets: { group: 'billing.none' },
  deleteGroup: { group: 'billing.none' },
  moveReplica: { from: 'none' },
  setUser: { user: 'made' },
  importUser: { user: 'made' },
};

const tokens = new Map<string, string>();
let node: NodeServer;

beforeAll(async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  const http = { streamsTopic: 'orders' };
  node = await startServer(configOf({ ...config, http }), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  const api = node.broker!;
  await api.run('createTopic', { name: 'orders', streams: true });
  await api.run('createQueue', { topic: 'orders', queue: 'jobs' });
  await api.run('savePositions', { group: 'billing', positions: FIELDS.positions });
  for (const [user, rights] of Object.entries(USERS)) {
    await api.run('setUser', { user, ...rights });
    tokens.set(user, (await api.run('createToken', { user })).token);
  }
});

afterAll(closeAll);

function fieldsOf(name: OperationName): Readonly<Record<string, unknown>> {
  const required = Object.entries(OPERATIONS[name].fields).filter(([, type]) => !type.endsWith('?'));
  const known = required.map(([field]) => [field, (FIELDS as Readonly<Record<string, unknown>>)[field]]);
  return { ...Object.fromEntries(known), ...OTHERS[name] };
}

/** The code of its error; 'done' without one. */
type Call = (user: string) => Promise<string>;

async function overHttp(name: OperationName, user: string): Promise<string> {
  const [method, route] = OPERATIONS[name].http.split(' ') as [string, string];
  const left: Record<string, unknown> = { ...fieldsOf(name) };
  const path = route.replace(/:(\w+)/g, (_, field: string) => {
    const value = encodeURIComponent(String(left[field]));
    delete left[field];
    return value;
  });
  const hasMembers = Object.keys(OPERATIONS[name].fields).some((field) => !route.split('/').includes(`:${field}`));
  const query = method === 'GET' ? `?${new URLSearchParams(left as Record<string, string>)}` : '';
  return await send(method, path + query, user, hasMembers && method !== 'GET' ? JSON.stringify(left) : undefined);
}

async function send(method: string, path: string, user: string, body?: BodyInit, more = {}): Promise<string> {
  const headers = { authorization: `Bearer ${tokens.get(user)}`, ...more };
  const response = await fetch(node.httpUrl + path, { method, headers, ...(body && { body }) });
  if (response.ok) {
    await response.body?.cancel();
    return 'done';
  }
  if (method === 'HEAD') return { 403: 'FORBIDDEN', 404: 'TOPIC_NOT_FOUND' }[response.status] ?? 'other';
  return ((await response.json()) as { code: string }).code;
}

const clients = new Map<string, Client>();
let nextId = 1;

async function clientOf(user: string): Promise<Client> {
  const client = clients.get(user) ?? (await welcomed({ port: Number(new URL(node.httpUrl!).port) }, tokens.get(user)));
  clients.set(user, client);
  return client;
}

async function request(user: string, body: RequestBody): Promise<string> {
  const client = await clientOf(user);
  client.send({ kind: 'request', requestId: nextId++, body });
  const { body: answer } = await client.got('response', client.of('response').length + 1);
  return answer.kind === 'failure' ? answer.failure.code : 'done';
}

const WHERE = { topic: { name: 'orders' }, partition: 0, level: 'any' } as const;
const FROM = { ...WHERE, start: { kind: 'earliest' }, bytesMax: 1, waitMs: 0 } as const;
const NO_JOBS = { worker: 'ab'.repeat(16), held: [], settle: [], recordsMax: 1, isLeaving: false };
const RECORDS = '/v1/topics/orders/records';
const STREAMS = '/v1/topics/orders/streams';
const DURABLE = '/v1/stream';

/** @param keys Of the records. */
async function appendAs(user: string, keys: readonly (string | undefined)[]): Promise<string> {
  const client = await clientOf(user);
  const requestId = nextId++;
  const records = keys.map((key) => ({ ...(key && { key: Buffer.from(key) }), value: Buffer.from('v') }));
  client.send(append(requestId), 0, [encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable })]);
  const answers = (): string[] => [
    ...client.of('ack').flatMap((ack) => (ack.requestId === requestId ? ['done'] : [])),
    ...client.of('nack').flatMap((nack) => (nack.requestId === requestId ? [nack.failure.code] : [])),
  ];
  await until('an answer', () => answers().length > 0);
  return answers()[0]!;
}

async function subscribeAs(user: string, stream?: string): Promise<string> {
  const client = await clientOf(user);
  const channel = nextId++;
  client.send(subscribe({ stream }), channel);
  await until('an answer', () => client.frames.some((frame) => frame.channel === channel));
  return client.of('end', channel)[0]?.failure?.code ?? 'done';
}

const OVER_WEBSOCKET: Readonly<Record<keyof typeof RECORD_PERMISSIONS, Call>> = {
  append: (user) => appendAs(user, [undefined]),
  subscribe: (user) => subscribeAs(user),
  read: (user) => request(user, { kind: 'read', ...FROM }),
  tail: (user) => request(user, { kind: 'tail', ...WHERE }),
  take: (user) => request(user, { kind: 'take', queue: 'jobs', ...FROM, ...NO_JOBS }),
};

const OVER_HTTP: Readonly<Record<Exclude<keyof typeof RECORD_PERMISSIONS, 'tail'>, Call>> = {
  append: (user) => send('POST', RECORDS, user, '{"records":[{"value":"v"}]}', { 'content-type': 'application/json' }),
  subscribe: (user) => send('GET', RECORDS, user, undefined, { accept: 'text/event-stream' }),
  read: (user) => send('GET', RECORDS, user),
  take: (user) => send('POST', '/v1/topics/orders/queues/jobs/take', user, JSON.stringify({ worker: 'w', max: 1 })),
};

function expectAnswer(permission: Permission, user: string, code: string, fields: OperationRow['fields']): void {
  const namesTopics = (fields.topic ?? fields.topics ?? fields.positions) !== undefined;
  // Locks, for example, have no topics; the consumer that is removed reads one.
  const needsNamesOnly = permission === 'use' && !namesTopics && fields.consumer === undefined;
  const isOnStream = fields.stream !== undefined && ON_STREAMS.includes(permission);
  const others = [...(needsNamesOnly ? ['names', 'own'] : []), ...(isOnStream ? ['own'] : [])];
  const isAllowed = ['admin', ...ALLOWED[permission], ...others].includes(user);
  // An operation for administrators or monitors, or on a schedule, is refused before its topic is looked at.
  const checksTopic = !['admin', 'monitor', 'schedule'].includes(permission) && 'topic' in fields;
  const isHidden = permission === 'use' ? user === 'names' && namesTopics : checksTopic && BLIND.includes(user);
  if (isAllowed) expect(['FORBIDDEN', 'UNAUTHENTICATED'], `${user}: ${code}`).not.toContain(code);
  else expect(code, user).toBe(isHidden ? 'TOPIC_NOT_FOUND' : 'FORBIDDEN');
}

test.each([
  ['member', 'done'],
  ['monitor', 'done'],
  ['own', 'FORBIDDEN'],
  ['names', 'TOPIC_NOT_FOUND'],
  ['read', 'FORBIDDEN'],
])('a wait for a group needs a right on the group and on the whole topic: %s gets %s', async (user, code) => {
  const { id } = await node.broker!.run('describeTopic', { topic: 'orders' });
  for (const target of [{ topic: 'orders' }, { token: `${id}.0.0.1` }]) {
    const fields = { group: 'billing', ...target };
    expect(await request(user, { kind: 'operation', name: 'awaitHandled', fields })).toBe(code);
  }
});

test('a worker finds its queue without the right to create it', async () => {
  const fields = { topic: 'orders', queue: 'jobs' };
  const find = (user: string): Promise<string> => request(user, { kind: 'operation', name: 'createQueue', fields });
  expect([await find('work'), await find('own'), await find('stranger')]).toEqual([
    'done',
    'FORBIDDEN',
    'TOPIC_NOT_FOUND',
  ]);
});

describe.each(Object.entries(OPERATIONS) as [OperationName, OperationRow][])('%s', (name, { permission, fields }) => {
  // These name no stream, and reach only the streams on which the caller has the permission.
  const isOnStreams = name === 'listStreams' || name === 'cancelLater';
  // The optional topic of awaitHandled has a test of its own.
  const given = name === 'awaitHandled' ? { group: fields.group! } : fields;
  const named = isOnStreams ? { ...fields, stream: 'text' as const } : given;
  test.each(Object.keys(USERS))('by a user with the right: %s', async (user) => {
    const body = { kind: 'operation', name, fields: fieldsOf(name) } as const;
    expectAnswer(permission, user, await overHttp(name, user), named);
    expectAnswer(permission, user, await request(user, body), named);
  });
  if (fields.stream === undefined) return;
  test('of a stream of others', async () => {
    const of = { ...fieldsOf(name), stream: 'others~1' };
    expect(await request('own', { kind: 'operation', name, fields: of })).toBe('FORBIDDEN');
  });
});

const TEXT = { 'content-type': 'text/plain' };
const EVENTS = { accept: 'text/event-stream' };

/** Each request for one stream, with the right that it needs. */
const OF_STREAMS: Readonly<Record<string, readonly [StreamRight, (user: string, stream: string) => Promise<string>]>> =
  {
    'POST stream': ['append', (user, name) => send('POST', `${STREAMS}/${name}`, user, 'v', TEXT)],
    'GET stream': ['read', (user, name) => send('GET', `${STREAMS}/${name}`, user)],
    'GET stream as events': ['read', (user, name) => send('GET', `${STREAMS}/${name}`, user, undefined, EVENTS)],
    'HEAD stream': ['read', (user, name) => send('HEAD', `${STREAMS}/${name}`, user)],
    'PUT Durable Stream': ['append', (user, name) => send('PUT', `${DURABLE}/${name}`, user, 'v', TEXT)],
    'POST Durable Stream': ['append', (user, name) => send('POST', `${DURABLE}/${name}`, user, 'v', TEXT)],
    'GET Durable Stream': ['read', (user, name) => send('GET', `${DURABLE}/${name}`, user)],
    'GET Durable Stream as events': [
      'read',
      (user, name) => send('GET', `${DURABLE}/${name}?offset=-1&live=sse`, user),
    ],
    'HEAD Durable Stream': ['read', (user, name) => send('HEAD', `${DURABLE}/${name}`, user)],
    'DELETE Durable Stream': ['manage', (user, name) => send('DELETE', `${DURABLE}/${name}`, user)],
    'append message': ['append', (user, name) => appendAs(user, [name])],
    'read message': ['read', (user, stream) => request(user, { kind: 'read', ...FROM, stream })],
    'tail message': ['read', (user, stream) => request(user, { kind: 'tail', ...WHERE, stream })],
    'subscribe message': ['read', (user, stream) => subscribeAs(user, stream)],
  };

describe.each(Object.entries(OF_STREAMS))('%s', (title, [right, call]) => {
  test.each(Object.keys(USERS))('by a user with the right: %s', async (user) => {
    const isAllowed = ['admin', 'own', ...ALLOWED[right]].includes(user);
    const code = await call(user, 'own~1');
    if (isAllowed) expect(['FORBIDDEN', 'TOPIC_NOT_FOUND', 'UNAUTHENTICATED']).not.toContain(code);
    // It creates the topic, if there is none.
    else expect(code).toBe(BLIND.includes(user) && !title.startsWith('PUT') ? 'TOPIC_NOT_FOUND' : 'FORBIDDEN');
  });
  test('of a stream of others, whether it exists or not', async () => {
    await appendAs('admin', ['others~1']);
    for (const name of ['others~1', 'others~none', 'own', 'Own~1', 'x~own~1', 'own%257E1']) {
      expect(await call('own', name), name).toBe('FORBIDDEN');
    }
  });
});

test('records of several streams need a right on all of them, and records without a key one on the topic', async () => {
  expect(await appendAs('own', ['own~1', 'own~2'])).toBe('done');
  expect(await appendAs('own', ['own~1', 'others~1'])).toBe('FORBIDDEN');
  expect(await appendAs('own', ['own~1', undefined])).toBe('FORBIDDEN');
  // Another stream than "own~1", although most programs show the same.
  expect(await appendAs('own', ['\ufeffown~1'])).toBe('FORBIDDEN');
});

test('importing the records of carried jobs needs `append`', async () => {
  const api = node.broker!;
  const timelines = [{ clusterId: 'eu', number: 1, firstOffsets: [0] }];
  await api.run('createTopic', { name: 'orders.copy', mirror: FIELDS.mirror, timelines });
  const parcel = encodeRecordBatch([{ value: Buffer.from('v') }], { nowMs: 1, crc32c: crc32cPortable });
  const fields = { topic: 'orders.copy', partition: 0, batches: Buffer.from(parcel).toString('base64') };
  const body = { kind: 'operation', name: 'importParcel', fields } as const;
  await api.run('setUser', { user: 'copier', append: ['orders*'], manage: ['orders*'] });
  tokens.set('copier', (await api.run('createToken', { user: 'copier' })).token);
  expect([await request('manage', body), await request('copier', body)]).toEqual(['FORBIDDEN', 'done']);
  await api.run('deleteTopic', { topic: 'orders.copy' });
});

test('a list has only the streams that the caller may read', async () => {
  for (const name of ['others~1', 'own~1', 'others~2', 'x', 'xy', 'own~2']) await appendAs('admin', [name]);
  const own = await node.broker!.login({
    address: 'c:1',
    protocol: 'http',
    token: tokens.get('own'),
    isForwarded: false,
  });
  const found: string[] = [];
  for (let after: string | undefined, isFirst = true; isFirst || after !== undefined; isFirst = false) {
    const { streams, next } = await own.run('listStreams', { topic: 'orders', max: 1, after });
    found.push(...streams.map(({ stream }) => stream));
    after = next;
  }
  expect(found.sort()).toEqual(['own~1', 'own~2', 'x']);
  const { partitions, retention } = await own.run('describeTopic', { topic: 'orders' });
  expect(partitions).toMatchObject([{ partition: 0, leader: 'n1', earliest: 0, tail: 0 }]);
  expect(Object.values(retention).filter((bound) => bound !== undefined)).toEqual([]);
});

test('a fork needs `read` on its source', async () => {
  const create = (user: string, name: string, more = {}): Promise<string> =>
    send('PUT', `${DURABLE}/${name}`, user, undefined, { ...TEXT, ...more });
  await create('admin', 'others~source');
  await create('admin', 'own~source');
  const from = (name: string) => ({ 'stream-forked-from': `${DURABLE}/${name}` });
  expect(await create('own', 'own~fork1', from('others~source'))).toBe('FORBIDDEN');
  expect(await create('own', 'own~fork1', from('others~none'))).toBe('FORBIDDEN');
  expect(await create('own', 'own~fork1', from('own~source'))).toBe('done');
});

describe.each(Object.entries(RECORD_PERMISSIONS))('%s', (name, permission) => {
  test.each(Object.keys(USERS))('by a user with the right: %s', async (user) => {
    for (const calls of [OVER_HTTP, OVER_WEBSOCKET] as Readonly<Record<string, Call>>[]) {
      if (calls[name] !== undefined) expectAnswer(permission, user, await calls[name](user), { topic: 'text' });
    }
  });
});

test("group data needs `read` on the group's topics, even if the request names none", async () => {
  const api = node.broker!;
  const has = async () => {
    const { consumers, partitions } = await api.run('describeGroup', { group: 'billing.eu' });
    return [consumers.length, partitions.length];
  };
  await api.run('savePositions', { group: 'billing.eu', positions: FIELDS.positions });
  const group = { group: 'billing.eu' };
  const operation = { kind: 'operation' } as const;
  expect(await request('names', { ...operation, name: 'deleteGroup', fields: group })).toBe('FORBIDDEN');
  await api.run('syncConsumer', { ...group, consumer: 'reader', topics: ['orders'] });
  const [removed, released] = [
    { ...operation, name: 'removeConsumer', fields: { ...group, consumer: 'reader' } },
    { ...operation, name: 'releaseLock', fields: { lock: 'billing.eu', owner: 'reader' } },
  ];
  for (const body of [removed, released]) expect(await request('names', body)).toBe('FORBIDDEN');
  expect(await has()).toEqual([1, 1]);
  expect(await request('member', removed)).toBe('done');
  expect(await request('member', { ...operation, name: 'deleteGroup', fields: group })).toBe('done');
});

test('nobody takes a consumer off topics that it may not read itself', async () => {
  const api = node.broker!;
  const group = 'billing.shared';
  await api.run('createTopic', { name: 'orders2' });
  await api.run('setUser', { user: 'half', names: ['billing*'], read: ['orders2'] });
  tokens.set('half', (await api.run('createToken', { user: 'half' })).token);
  const join = (user: string, fields: object): Promise<string> =>
    request(user, {
      kind: 'operation',
      name: 'syncConsumer',
      fields: { group, topics: ['orders2'], ...fields },
    });
  const readBy = async (): Promise<readonly unknown[]> => {
    const { consumers } = await api.run('describeGroup', { group });
    return consumers.map(({ consumer, topics }) => [consumer, ...topics]);
  };
  expect(await join('member', { consumer: 'reader', instance: 'first', topics: ['orders'] })).toBe('done');
  for (const seen of [0, 1]) expect(await join('half', { consumer: 'reader', seen })).toBe('FORBIDDEN');
  expect(await join('half', { consumer: 'thief', instance: 'first' })).toBe('FORBIDDEN');
  expect(await readBy()).toEqual([['reader', 'orders']]);
  expect(await join('half', { consumer: 'half' })).toBe('done');
  // One that may read both changes its topics as before.
  expect(await join('member', { consumer: 'reader', instance: 'first' })).toBe('done');
  expect(await readBy()).toEqual([
    ['reader', 'orders2'],
    ['half', 'orders2'],
  ]);
});

test('a group shows nothing of a topic to a user with a right on streams of it', async () => {
  const caller = { address: 'c:1', protocol: 'http', isForwarded: false } as const;
  const own = await node.broker!.login({ ...caller, token: tokens.get('own') });
  const member = await node.broker!.login({ ...caller, token: tokens.get('member') });
  const group = { group: 'billing' };
  expect((await member.run('describeGroup', { ...group })).partitions).toHaveLength(1);
  expect((await own.run('describeGroup', { ...group })).partitions).toEqual([]);
  await node.broker!.run('importGroupTargets', { ...group, targets: ['orders', 'secret'] });
  expect(await own.run('exportGroup', group)).toMatchObject({ partitions: [], targets: ['orders', '(hidden)'] });
});

test('users of streams do not get into the sequences of other producers', async () => {
  const producer = { id: 'page', epoch: 1, sequence: 0 };
  const appendOnce = async (user: string, key: string, { id, epoch, sequence } = producer): Promise<string> => {
    const headers = { 'producer-id': id, 'producer-epoch': `${epoch}`, 'producer-seq': `${sequence}` };
    const more = { ...headers, 'content-type': 'application/json' };
    return await send('POST', `${RECORDS}?partition=0`, user, JSON.stringify({ records: [{ key, value: 'v' }] }), more);
  };
  const versionOf = async (stream: string): Promise<number> =>
    (await node.broker!.run('describeStream', { topic: 'orders', stream })).records;
  expect(await appendOnce('own', 'own~page', { ...producer, epoch: 2 })).toBe('done');
  expect(await appendOnce('append', 'others~page')).toBe('done');
  expect(await appendOnce('own', 'own~page', { ...producer, epoch: 2 })).toBe('done');
  expect([await versionOf('own~page'), await versionOf('others~page')]).toEqual([1, 1]);
});

test('a subscription that waits for its quota ends with the right, and when it is closed', async () => {
  const api = node.broker!;
  const slow = { user: 'slow', quota: { readBytesPerSecond: 1 } };
  await api.run('setUser', { ...slow, read: ['orders'] });
  const { token } = await api.run('createToken', { user: 'slow' });
  const caller = await api.login({ address: 'c:1', protocol: 'http', token, isForwarded: false });
  const readers = await Promise.all([1, 2].map(() => caller.subscribe({ ...WHERE, start: { kind: 'earliest' } })));
  await appendAs('admin', ['own~1']);
  // Both wait for more than a minute then.
  await readers[0]!.next(1);
  const codes = readers.map((reader) => reader.next(1).catch(({ code }: LogError) => code));
  readers[0]!.close();
  expect(await codes[0]).toBe('CLOSED');
  await api.run('setUser', { ...slow, read: [] });
  expect(await codes[1]).toBe('TOPIC_NOT_FOUND');
});

test('a client in the same process may do everything', async () => {
  const caller = await node.broker!.login({ address: '', protocol: 'in-process', token: 'x', isForwarded: false });
  for (const name of Object.keys(OPERATIONS) as OperationName[]) {
    const code = await caller.run(name as string, fieldsOf(name)).then(
      () => 'done',
      (error: LogError) => error.code,
    );
    expect(['FORBIDDEN', 'UNAUTHENTICATED'], name).not.toContain(code);
  }
});

test('a topic on which a user has no right looks like one that does not exist', async () => {
  const answer = async (topic: string, method = 'GET', rest = ''): Promise<string> => {
    const headers = { authorization: `Bearer ${tokens.get('stranger')}` };
    const response = await fetch(`${node.httpUrl}/v1/topics/${topic}${rest}`, { method, headers });
    return `${response.status} ${(await response.text()).replaceAll(topic, 'TOPIC')}`;
  };
  for (const [method, rest] of [
    ['GET', ''],
    ['DELETE', ''],
    ['GET', '/records'],
    ['GET', '/queues'],
  ]) {
    expect(await answer('orders', method, rest)).toBe(await answer('absent', method, rest));
  }
  expect(await request('stranger', { kind: 'read', ...FROM, topic: { id: 1 } })).toBe('TOPIC_NOT_FOUND');
});
