import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import { openListener } from './support/test-listener.ts';
import { handWorld } from './support/world.ts';

test('closing the port answers the connections in the accept queue, however short a tick is', async () => {
  const listener = await openListener(handWorld().env);
  const sockets = Array.from({ length: 100 }, () => connect(listener.port, '127.0.0.1'));
  await Promise.all(sockets.map((socket) => once(socket, 'connect')));
  for (const socket of sockets) socket.write('GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n');
  const responses = Promise.all(sockets.map((socket) => text(socket).catch(String)));
  await listener.close();
  expect((await responses).filter((response) => !response.startsWith('HTTP/1.1 200'))).toEqual([]);
});
