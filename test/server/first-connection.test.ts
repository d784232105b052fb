import { once } from 'node:events';
import { connect } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import { SUBPROTOCOL } from '../../src/protocol/index.ts';
import { startServer } from '../../src/server/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { MemoryLogger } from './support/world.ts';

afterEach(closeAll);

test('a client may connect as soon as the node is ready', async () => {
  const input = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true } as const;
  for (let run = 0; run < 5; run++) {
    const node = await startServer(configOf(input), { logger: new MemoryLogger() });
    closeLater(() => node.stop());
    const { hostname, port } = new URL(node.clientUrl!);
    const socket = connect(Number(port), hostname);
    await once(socket, 'connect');
    while (node.status !== 'ready') await setImmediate();
    const headers = ['Upgrade: websocket', 'Connection: Upgrade', `Sec-WebSocket-Protocol: ${SUBPROTOCOL}`];
    const key = ['Sec-WebSocket-Version: 13', `Sec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}`];
    socket.write(['GET /v1/ws HTTP/1.1', 'Host: localhost', ...headers, ...key, '', ''].join('\r\n'));
    expect(String(await once(socket, 'data'))).toMatch(/^HTTP\/1\.1 101 /);
    socket.destroy();
  }
});
