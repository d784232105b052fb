/** What /livez, /readyz, /startupz and /metrics answer to clients with and without rights. */
// @module-tag slow
import { Agent, request } from 'node:http';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import type { Rights } from '../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { openNode } from './support/real-node.ts';
import { MemoryLogger } from './support/world.ts';

let node: NodeServer;

beforeAll(async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
});

afterAll(closeAll);

async function addUser(user: string, rights: Rights): Promise<string> {
  await node.broker!.run('setUser', { user, ...rights });
  return `Bearer ${(await node.broker!.run('createToken', { user })).token}`;
}

/** A proxy on the same machine makes its visitors callers without a token. */
const STRANGER = { 'x-forwarded-for': '203.0.113.5' };

async function get(path: string, headers: Record<string, string> = {}): Promise<[number, string]> {
  const response = await fetch(node.httpUrl + path, { headers });
  return [response.status, await response.text()];
}

test('the probes answer every client, and give reasons to those with the right `monitor`', async () => {
  const [shop, prometheus] = [await addUser('shop', { append: ['*'] }), await addUser('prometheus', { monitor: true })];
  for (const headers of [{}, STRANGER, { authorization: shop }, { authorization: 'Bearer wrong' }]) {
    for (const path of ['/livez', '/readyz', '/startupz', '/readyz/catalog', '/readyz?verbose']) {
      expect(await get(path, headers), path).toEqual([200, 'ok']);
    }
  }
  expect((await get('/readyz?verbose', { authorization: prometheus }))[1]).toContain('[+] catalog: is led by n1');
  await node.drain();
  const [status, body] = await get('/readyz', STRANGER);
  expect([status, JSON.parse(body)]).toEqual([503, expect.objectContaining({ code: 'DRAINING' })]);
  expect(body).not.toContain('checks');
  expect((await get('/readyz', { authorization: prometheus }))[1]).toContain('not-draining');
});

test('/metrics needs the right `monitor`', async () => {
  expect((await get('/metrics', STRANGER))[0]).toBe(401);
  expect((await get('/metrics', { authorization: await addUser('shop', { read: ['*'] }) }))[0]).toBe(403);
  expect((await get('/metrics'))[0]).toBe(401);
  const authorization = await addUser('prometheus', { monitor: true });
  expect((await get('/metrics', { authorization }))[1]).toContain('logdrive_ready');
});

test('a public name in Host needs a token, also on a connection that served a local request', async () => {
  const { httpUrl } = await openNode();
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const statuses: (number | undefined)[] = [];
  for (const host of ['LOCALHOST:1', '203.0.113.5', '[::1]:4437', '[2001:db8::1]:443', '127.0.0.1']) {
    const answered = new Promise<number | undefined>((resolve, reject) => {
      const sent = request(`${httpUrl}/metrics`, { agent, headers: { host } }, (response) =>
        resolve(response.resume().statusCode),
      );
      sent.on('error', reject).end();
    });
    statuses.push(await answered);
  }
  agent.destroy();
  expect(statuses).toEqual([200, 401, 200, 401, 200]);
});

test('a secured node without a cluster says so, although it can trust no caller', async () => {
  const config = configOf({ listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', auth: { anonymous: 'no' } });
  const waiting = await startServer(config, { logger: new MemoryLogger() });
  closeLater(() => waiting.stop());
  await eventually(async () => (await fetch(`${waiting.httpUrl}/startupz`)).ok, { what: 'the start' });
  expect(await (await fetch(`${waiting.httpUrl}/readyz?verbose`)).text()).toContain('belongs to no cluster');
});

test('a node without a cluster shows its metrics and reasons to a local program, and not to a proxy', async () => {
  const config = configOf({ listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory' });
  const waiting = await startServer(config, { logger: new MemoryLogger() });
  closeLater(() => waiting.stop());
  await eventually(async () => (await fetch(`${waiting.httpUrl}/startupz`)).ok, { what: 'the start' });
  expect(await (await fetch(`${waiting.httpUrl}/readyz`)).json()).toHaveProperty('checks');
  expect((await fetch(`${waiting.httpUrl}/metrics`)).status).toBe(200);
  expect((await fetch(`${waiting.httpUrl}/metrics`, { headers: STRANGER })).status).toBe(503);
});
