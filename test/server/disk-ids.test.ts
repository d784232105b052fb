/** A disk id would let an attacker pose as a node, so callers get it only if they may see the cluster. */
import { afterEach, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import type { Rights } from '../../src/protocol/index.ts';
import { startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { Client, HELLO } from './support/session-client.ts';
import { MemoryLogger } from './support/world.ts';

afterEach(closeAll);

test('only callers with the monitor permission get disk ids, on every route', async () => {
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  const node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  const disk = node.broker!.cluster().nodes[0]!.diskUuid!;
  expect(disk).toMatch(/^[0-9a-f]{32}$/);

  /** All that a caller gets: the answer over HTTP, WELCOME, and the answer over WebSocket. */
  const received = async (token?: string): Promise<string[]> => {
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
    const http = await (await fetch(`${node.httpUrl}/v1/cluster`, { headers })).text();
    const client = await new Client({ port: Number(new URL(node.httpUrl!).port) }).opened();
    client.send({ ...HELLO, token });
    const welcome = await client.got('welcome');
    client.send({
      kind: 'request',
      requestId: 1,
      body: { kind: 'operation', name: 'cluster', fields: {} },
    });
    return [http, JSON.stringify(welcome), JSON.stringify(await client.got('response'))];
  };
  const tokenOf = async (user: string, rights: Rights): Promise<string> => {
    await node.broker!.run('setUser', { user, ...rights });
    return (await node.broker!.run('createToken', { user })).token;
  };
  const isIn = (texts: readonly string[]): boolean[] => texts.map((text) => text.includes(disk));

  // As every caller of a node on this machine could.
  expect(isIn(await received())).toEqual([true, true, true]);
  expect(isIn(await received(await tokenOf('ops', { monitor: true })))).toEqual([true, true, true]);
  const shop = await received(await tokenOf('shop', { read: ['orders'] }));
  expect(isIn(shop)).toEqual([false, false, false]);
  // The rest of the answers is there.
  expect(shop.map((text) => text.includes('"n1"'))).toEqual([true, true, true]);
});
