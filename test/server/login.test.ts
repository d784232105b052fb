/** How clients show a token over HTTP and WebSocket, and what they get when it is refused. */
import { Agent, request } from 'node:http';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { BrokerApi } from '../../src/api/index.ts';
import { connect } from '../../src/client/index.ts';
import { configOf } from '../../src/config/config.ts';
import { CLOSE_CODES, type Rights } from '../../src/protocol/index.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { Client, HELLO, room } from './support/session-client.ts';
import { MemoryLogger } from './support/world.ts';

let node: NodeServer;
let port: number;

beforeAll(async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  port = Number(new URL(node.httpUrl!).port);
});

afterAll(closeAll);

async function addUser(user: string, rights: Rights = {}): Promise<string> {
  await node.broker!.run('setUser', { user, ...rights });
  return (await node.broker!.run('createToken', { user })).token;
}

test('a wrong token gets 401 over HTTP; over WebSocket ERROR instead of WELCOME, and close code 4401', async () => {
  await addUser('shop');
  for (const token of ['guessed', 'x'.repeat(5_000)]) {
    const response = await fetch(`${node.httpUrl}/v1/topics`, { headers: { authorization: `Bearer ${token}` } });
    expect([response.status, response.headers.get('www-authenticate')]).toEqual([401, 'Bearer']);
    expect(await response.text()).not.toContain(token);
    const client = await new Client({ port }).opened();
    client.send({ ...HELLO, token });
    expect(await client.closed()).toBe(CLOSE_CODES.unauthenticated);
    expect(client.frames.map(({ message }) => message)).toMatchObject([
      { kind: 'error', failure: { code: 'UNAUTHENTICATED', outcome: 'none' } },
    ]);
  }
});

test('requests of one connection may have different tokens, as a proxy sends them', async () => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const nameOf = (token: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const sent = request(`${node.httpUrl}/v1/access/me`, { agent, headers: { authorization: `bearer ${token}` } });
      sent.on('error', reject).on('response', (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (part) => {
          text += part;
        });
        const { localPort } = response.socket;
        response.on('end', () => resolve(`${JSON.parse(text).name} ${localPort}`));
      });
      sent.end();
    });
  const [alice, bob] = [await addUser('alice'), await addUser('bob')];
  const names = [
    await nameOf(alice),
    await nameOf(bob),
    await nameOf(alice),
    ...(await Promise.all([alice, bob].map(nameOf))),
  ];
  agent.destroy();
  const [, local] = names[0]!.split(' ');
  expect(names).toEqual(['alice', 'bob', 'alice', 'alice', 'bob'].map((name) => `${name} ${local}`));
});

test('messages after HELLO wait until the token is verified', async () => {
  const { listener } = await room();
  let accept = (): void => undefined;
  const { broker } = listener;
  const login = new Promise<BrokerApi>((resolve) => {
    accept = () => resolve(broker);
  });
  Object.assign(broker, { login: () => login });
  const client = await new Client(listener).opened();
  client.send({ ...HELLO, token: 'of an issuer' });
  client.send({ kind: 'ping', nonce: 7 });
  await new Promise((resolve) => setTimeout(resolve, 50));
  expect(client.frames).toEqual([]);
  accept();
  await client.got('pong');
  expect(client.frames.map(({ message }) => message.kind)).toEqual(['welcome', 'pong']);
});

test('a page may send the token from another origin', async () => {
  const { listener } = await room({ origins: ['https://shop.example'] });
  const headers = {
    origin: 'https://shop.example',
    'access-control-request-method': 'GET',
    'access-control-request-headers': 'authorization',
  };
  const response = await fetch(`${listener.url}/v1/topics`, { method: 'OPTIONS', headers });
  expect(response.headers.get('access-control-allow-headers')).toMatch(/\bauthorization\b/);
});

test('a client without a token on the same machine is refused once there are users', async () => {
  await node.broker!.run('setUser', { user: 'first' });
  await expect(connect(`127.0.0.1:${port}`)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
});
