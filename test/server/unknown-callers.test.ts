/** What a connection can use on a node that needs tokens, before it has shown one. */
import { once } from 'node:events';
import { connect, Socket } from 'node:net';
import { afterEach, describe, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { UnknownCallers } from '../../src/server/socket/unknown-callers.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { HandTimers, MemoryLogger, MemoryMetrics, until } from './support/world.ts';

afterEach(closeAll);

describe('a connection without a token', () => {
  const made = (countMax?: number) => {
    const time = new HandTimers();
    const unknown = new UnknownCallers(time, new MemoryMetrics(), countMax);
    const sockets = Array.from({ length: 4 }, () => new Socket());
    for (const socket of sockets) unknown.add(socket);
    const wait = async (ms: number): Promise<void> => {
      for (let left = ms; left > 0; left -= 250) {
        time.advance(250);
        await new Promise((resolve) => setImmediate(resolve));
      }
    };
    return { unknown, sockets, wait, closed: () => sockets.map(({ destroyed }) => Number(destroyed)).join('') };
  };

  test('is closed after five seconds, not counting those in which the node works on its request', async () => {
    const { unknown, sockets, wait, closed } = made();
    const [, busy, known, speaking] = sockets;
    unknown.forget(known!);
    await wait(4_000);
    unknown.pause(busy!);
    unknown.resume(speaking!);
    await wait(2_000);
    expect(closed()).toBe('1000');
    await wait(60_000);
    expect(closed()).toBe('1001');
    unknown.resume(busy!);
    await wait(5_000);
    expect(closed()).toBe('1001');
    await wait(500);
    expect(closed()).toBe('1101');
  });

  test('is closed after a second while there are too many, the oldest first', async () => {
    const { wait, closed } = made(2);
    await wait(1_000);
    expect(closed()).toBe('0000');
    await wait(250);
    expect(closed()).toBe('1100');
    await wait(2_000);
    expect(closed()).toBe('1100');
  });
});

async function start(anonymous: 'auto' | 'no'): Promise<NodeServer> {
  const auth = { anonymous };
  const config = { listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true, auth } as const;
  const node = await startServer(configOf(config), { logger: new MemoryLogger() });
  closeLater(() => node.stop());
  await node.ready();
  return node;
}

interface Sender {
  readonly socket: Socket;
  text: string;
}

function open(node: NodeServer): Sender {
  const socket = connect(Number(new URL(node.httpUrl!).port), '127.0.0.1');
  closeLater(() => void socket.destroy());
  const sender: Sender = { socket, text: '' };
  socket
    .on('error', () => undefined)
    .on('data', (bytes) => {
      sender.text += bytes.toString('latin1');
    });
  return sender;
}

const UPGRADE =
  'GET /v1/ws HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n' +
  'Sec-WebSocket-Protocol: logdrive.v1\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n';

/** Final, binary, masked with zeros, 1,000,000 bytes. */
const FRAME_HEAD = Buffer.from('82ff00000000000f424000000000', 'hex');

const PING = Buffer.from('898000000000', 'hex');
const PONG = '\u008a\u0000';

/** Sends the beginning of a large first message. */
async function sendPart(sender: Sender, bytes: number): Promise<void> {
  sender.socket.write(UPGRADE);
  await until('the upgrade', () => sender.text.includes('101 Switching'));
  sender.socket.write(Buffer.concat([FRAME_HEAD, Buffer.alloc(bytes, 0xff)]));
}

describe('a node that needs tokens', () => {
  test.each(['/v1/topics/orders/records', '/v1/access/users', '/v1/nothing', '/v1/stream/x'])(
    'refuses a request to %s before it has the body',
    async (path) => {
      const sender = open(await start('no'));
      sender.socket.write(`POST ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 8000000\r\n\r\nbegin`);
      await until('the answer', () => sender.text.includes('"outcome":"none"'));
      expect(sender.text).toMatch(/^HTTP\/1.1 (401|404|405|501) /);
    },
  );

  test('closes a connection whose first message is large', async () => {
    const sender = open(await start('no'));
    await sendPart(sender, 20_000);
    const sentMs = performance.now();
    await once(sender.socket, 'close');
    // The time limit for a token would close it too, after seconds.
    expect(performance.now() - sentMs).toBeLessThan(100);
  });
});

test('a node that needs no tokens takes a large first message', async () => {
  const sender = open(await start('auto'));
  await sendPart(sender, 20_000);
  sender.socket.write(Buffer.concat([Buffer.alloc(980_000, 0xff), PING]));
  await until('the pong behind it', () => sender.text.endsWith(PONG));
});
