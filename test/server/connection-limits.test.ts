/** The limit of a node and the quota of a user: what counts as a connection, and what a refused client learns. */
import { once } from 'node:events';
import { Agent, get, type IncomingMessage } from 'node:http';
import { connect as dial } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { CLOSE_CODES, LogError } from '../../src/protocol/index.ts';
import { EXCESS_CONNECTIONS_MAX } from '../../src/server/socket/connection-limit.ts';
import { testBroker } from '../../src/testing/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { openNode } from './support/real-node.ts';
import { Client, HELLO, room, welcomed } from './support/session-client.ts';
import { until } from './support/world.ts';

afterEach(closeAll);

test('a client of a full node learns that it is full, and probes are still answered', async () => {
  const node = await openNode({ limits: { connectionsMax: 1 } });
  await using _admitted = await connect(node.clientUrl!);
  await expect(connect(node.clientUrl!, { reconnect: false })).rejects.toMatchObject({
    code: 'OVERLOADED',
    message: expect.stringContaining('limits.connectionsMax'),
  });
  const refused = await fetch(`${node.httpUrl}/v1/topics`);
  expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1']);
  expect((await fetch(`${node.httpUrl}/livez`)).status).toBe(200);
});

test('connections over the limit are few, and do not stay', async () => {
  const { listener, world } = await room({ connectionsMax: 1 });
  const sockets = Array.from({ length: EXCESS_CONNECTIONS_MAX + 3 }, () => dial(listener.port, '127.0.0.1').resume());
  closeLater(() => sockets.forEach((socket) => void socket.destroy()));
  const open = (): number => sockets.filter(({ destroyed }) => !destroyed).length;
  await until('two are dropped', () => open() === EXCESS_CONNECTIONS_MAX + 1);
  world.time.advance(5_000);
  await until('only the admitted one is left', () => open() === 1);
});

test('a new token over the same connection takes no second slot of the quota', async () => {
  await using broker = await testBroker({ listen: true });
  const { admin } = broker.client();
  await admin.setUser({ name: 'shop', read: ['orders'], quota: { connectionsMax: 1 } });
  const [old, next] = [(await admin.createToken('shop')).token, (await admin.createToken('shop')).token];
  const [agent, other] = [new Agent({ keepAlive: true, maxSockets: 1 }), new Agent()];
  const statusOf = async (token: string, by: Agent): Promise<number | undefined> => {
    const url = new URL('/v1/topics', broker.url!.replace(/^ws/, 'http'));
    const request = get(url, { agent: by, headers: { authorization: `Bearer ${token}` } });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    await once(response.resume(), 'end');
    return response.statusCode;
  };
  expect([await statusOf(old, agent), await statusOf(next, agent), await statusOf(old, agent)]).toEqual([
    200, 200, 200,
  ]);
  expect(await statusOf(next, other)).toBe(429);
  agent.destroy();
});

test('a refusal by the quota closes those connections of the user that do not respond', async () => {
  const { listener, world } = await room();
  const [dead, alive] = [await welcomed(listener), await welcomed(listener)];
  listener.broker.connected = () => {
    throw new LogError('OVERLOADED');
  };
  const refused = await new Client(listener).opened();
  refused.send(HELLO);
  await until('both are probed', () => [dead, alive].every((client) => client.of('ping').length === 1));
  alive.send({ kind: 'ping', nonce: 1 });
  await until('the node has heard one', () => alive.of('pong').length === 1);
  world.time.advance(5_000);
  expect(await dead.closed()).toBe(CLOSE_CODES.goingAway);
  alive.send({ kind: 'ping', nonce: 2 });
  await until('the other one is still served', () => alive.of('pong').length === 2);
});
