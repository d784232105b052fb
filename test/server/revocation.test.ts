/** Rights that end while a client uses them. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import { CLOSE_CODES, type Rights } from '../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { append, batchOf, type Client, subscribe, valuesOf, welcomed } from './support/session-client.ts';
import { MemoryLogger, until } from './support/world.ts';

/** From the commit to the end of what the client does. */
const SOON_MS = 1_000;
const WAIT_MS = 30_000;

let node: NodeServer;

beforeEach(async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  await node.broker!.run('createTopic', { name: 'orders' });
  await node.broker!.run('createQueue', { topic: 'orders', queue: 'jobs', from: 'latest' });
});

afterEach(closeAll);

async function addUser(rights: Rights, expiresInMs?: number): Promise<string> {
  await node.broker!.run('setUser', { user: 'shop', ...rights });
  return (await node.broker!.run('createToken', { user: 'shop', expiresInMs })).token;
}

function connected(token: string): Promise<Client> {
  return welcomed({ port: Number(new URL(node.httpUrl!).port) }, token);
}

/** Changes the users; what waits has to end within a second. */
async function expectEnd(change: () => Promise<unknown>, end: Promise<unknown>): Promise<void> {
  await change();
  const committedMs = performance.now();
  await end;
  expect(performance.now() - committedMs).toBeLessThan(SOON_MS);
}

const WHERE = { topic: { name: 'orders' }, partition: 0, bytesMax: 1_000, waitMs: WAIT_MS } as const;

describe('a live subscription', () => {
  const rights = { append: ['orders'], read: ['orders'] };

  async function reading(client: Client): Promise<void> {
    client.send(subscribe(), 1);
    client.send(append(1), 0, [batchOf('a')]);
    await until('the record', () => valuesOf(client, 1).length === 1);
  }

  test('ends with its connection when the token is deleted', async () => {
    const token = await addUser(rights);
    const client = await connected(token);
    await reading(client);
    const id = token.split('_')[1]!;
    await expectEnd(() => node.broker!.run('deleteToken', { user: 'shop', token: id }), client.closed());
    expect(client.closeCode).toBe(CLOSE_CODES.unauthenticated);
    expect(client.of('error')[0]?.failure.code).toBe('UNAUTHENTICATED');
  });

  test('ends with its connection when the token expires', async () => {
    const client = await connected(await addUser(rights, 700));
    await reading(client);
    expect(await client.closed()).toBe(CLOSE_CODES.unauthenticated);
  });

  test('ends alone when only the right to read is taken', async () => {
    const client = await connected(await addUser(rights));
    await reading(client);
    await expectEnd(() => node.broker!.run('setUser', { user: 'shop', append: ['orders'] }), client.got('end'));
    expect(client.of('end')[0]?.failure).toMatchObject({
      code: 'FORBIDDEN',
      message: 'User "shop" needs the permission `read` on topic "orders".',
    });
    client.send(append(2), 0, [batchOf('b')]);
    await client.got('ack', 2);
    expect(valuesOf(client, 1)).toEqual(['a']);
  });

  test('ends over HTTP too', async () => {
    const headers = { authorization: `Bearer ${await addUser(rights)}`, accept: 'text/event-stream' };
    const response = await fetch(`${node.httpUrl}/v1/topics/orders/records`, { headers });
    await expectEnd(
      () => node.broker!.run('deleteUser', { user: 'shop' }),
      response.text().then((text) => expect(text).toMatch(/event: problem\ndata: .*UNAUTHENTICATED/)),
    );
  });
});

test('a read and a request for work that wait end with the right', async () => {
  const client = await connected(await addUser({ append: ['orders'], read: ['orders'], work: ['orders'] }));
  const take = { worker: 'ab'.repeat(16), held: [], settle: [], recordsMax: 1, isLeaving: false };
  client.send({
    kind: 'request',
    requestId: 1,
    body: { kind: 'read', ...WHERE, start: { kind: 'latest' }, level: 'any' },
  });
  client.send({ kind: 'request', requestId: 2, body: { kind: 'take', ...WHERE, ...take, queue: 'jobs' } });
  client.send({ kind: 'ping', nonce: 1 });
  await client.got('pong');
  await expectEnd(() => node.broker!.run('setUser', { user: 'shop', append: ['orders'] }), client.got('response', 2));
  const failures = client.of('response').map(({ requestId, body }) => {
    return [requestId, body.kind === 'failure' ? [body.failure.code, body.failure.outcome] : body.kind];
  });
  expect(Object.fromEntries(failures)).toEqual({ 1: ['FORBIDDEN', 'none'], 2: ['FORBIDDEN', 'unknown'] });
});

test('an open HTTP connection is refused with its next request', async () => {
  const token = await addUser({ read: ['orders'] });
  const request = (): Promise<Response> =>
    fetch(`${node.httpUrl}/v1/topics/orders`, { headers: { authorization: `Bearer ${token}` } });
  expect((await request()).status).toBe(200);
  await node.broker!.run('deleteUser', { user: 'shop' });
  const refused = await request();
  expect([refused.status, refused.headers.get('www-authenticate')]).toEqual([401, 'Bearer']);
});
