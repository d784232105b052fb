/** Tokens of issuers on open connections: renewed, expired and revoked. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import { CLOSE_CODES, ISSUER_CLOCK_MS, type Rights } from '../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { TestSigner } from '../support/test-signer.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { append, batchOf, type Client, subscribe, valuesOf, welcomed } from './support/session-client.ts';
import { MemoryLogger, until } from './support/world.ts';

const signer = new TestSigner();
let node: NodeServer;

beforeEach(async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  await node.broker!.run('createTopic', { name: 'orders' });
  const grants = [{ read: ['orders'], append: ['orders'] }];
  await node.broker!.run('setIssuer', { issuer: 'web', iss: 'web', keys: [signer.publicKey], grants });
});

afterEach(closeAll);

/** @param leftMs Until the node no longer accepts it. */
function tokenFor(sub: string, leftMs: number, logdrive: Rights = { read: ['orders'], append: ['orders'] }): string {
  const exp = (Date.now() - ISSUER_CLOCK_MS + leftMs) / 1_000;
  const aud = node.broker!.cluster().clusterId;
  return signer.sign({ iss: 'web', aud, sub, iat: Math.min(exp - 1, Date.now() / 1_000), exp, logdrive });
}

const connected = (token: string): Promise<Client> => welcomed({ port: Number(new URL(node.httpUrl!).port) }, token);

async function renew(client: Client, requestId: number, token: string): Promise<unknown> {
  client.send({ kind: 'request', requestId, body: { kind: 'authenticate', token } });
  await until('the answer', () => client.of('response').some((response) => response.requestId === requestId));
  return client.of('response').find((response) => response.requestId === requestId)!.body;
}

test('a connection lives as long as its last token, and its subscription has no gap', async () => {
  const client = await connected(tokenFor('u42', 1_000));
  expect((await client.got('welcome')).tokenMs).toBeCloseTo(1_000, -1);
  client.send(subscribe(), 1);
  for (const round of [1, 2]) {
    await sleep(900);
    client.send(append(round), 0, [batchOf(`record ${round}`)]);
    await client.got('ack', round);
    expect(await renew(client, round, tokenFor('u42', 1_000))).toMatchObject({ tokenMs: expect.closeTo(1_000, -1) });
  }
  await sleep(995);
  expect(client.closeCode).toBeUndefined();
  // The node checks for expired tokens every 500 ms.
  await sleep(550);
  expect(client.closeCode).toBe(CLOSE_CODES.unauthenticated);
  expect(client.of('error')[0]?.failure.message).toMatch(/^The token expired/);
  expect(valuesOf(client, 1)).toEqual(['record 1', 'record 2']);
});

test('a new token changes the rights at once', async () => {
  const client = await connected(tokenFor('u42', 60_000));
  client.send(subscribe(), 1);
  client.send(append(1), 0, [batchOf('a')]);
  await until('the record', () => valuesOf(client, 1).length === 1);
  await renew(client, 1, tokenFor('u42', 60_000, { append: ['orders'] }));
  expect((await client.got('end')).failure?.code).toBe('FORBIDDEN');
  client.send(append(2), 0, [batchOf('b')]);
  await client.got('ack', 2);
});

test('the former token stays when the new one is refused', async () => {
  const client = await connected(tokenFor('u42', 60_000));
  const foreign = new TestSigner().sign({ iss: 'web' });
  const failures = [await renew(client, 1, tokenFor('u43', 60_000)), await renew(client, 2, foreign)];
  expect(failures).toMatchObject([
    { failure: { code: 'UNAUTHENTICATED', message: expect.stringMatching(/belongs to "web:u43"/) } },
    { failure: { code: 'UNAUTHENTICATED', message: expect.stringMatching(/No key of the issuer/) } },
  ]);
  client.send(append(1), 0, [batchOf('a')]);
  await client.got('ack');
});

test('a revoked subject loses its connections within a second, and no other does', async () => {
  const [client, other] = await Promise.all([tokenFor('u42', 60_000), tokenFor('u43', 60_000)].map(connected));
  await node.broker!.run('revokeSubject', { issuer: 'web', subject: 'u42' });
  const committedMs = performance.now();
  expect(await client!.closed()).toBe(CLOSE_CODES.unauthenticated);
  expect(performance.now() - committedMs).toBeLessThan(1_000);
  other!.send(append(1), 0, [batchOf('a')]);
  await other!.got('ack');
  await (await connected(tokenFor('u42', 60_000))).got('welcome');
});

test('HTTP takes such tokens as well', async () => {
  const request = (token: string): Promise<Response> =>
    fetch(`${node.httpUrl}/v1/access/me`, { headers: { authorization: `Bearer ${token}` } });
  const rights = { read: ['orders'], append: ['orders'] };
  expect(await (await request(tokenFor('u42', 60_000))).json()).toMatchObject({
    name: 'web:u42',
    kind: 'issuer',
    ...rights,
  });
  const refused = await request(new TestSigner().sign({ iss: 'web' }));
  expect([refused.status, await refused.json()]).toMatchObject([401, { code: 'UNAUTHENTICATED' }]);
});
