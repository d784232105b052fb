/** Messages and bodies that never become whole: what they take is bounded, and others are served meanwhile. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { closeAll, closeLater } from './support/closing.ts';
import { listener, openListenerWith } from './support/test-http.ts';

const HALF = Buffer.alloc(500_000, 0x61);
const LINES = 'Content-Type: application/x-ndjson\r\n';

beforeEach(() => openListenerWith({ halfSentBytesMax: 1_200_000 }));
afterEach(closeAll);

/** Sends `head`, and then half of what it promises. */
async function sendHalf(head: string, frameHead: Buffer = Buffer.alloc(0)): Promise<Socket> {
  const socket = connect(listener.port, '127.0.0.1');
  closeLater(() => void socket.destroy());
  socket.on('error', () => undefined);
  socket.resume();
  socket.write(head);
  if (frameHead.length > 0) await once(socket, 'data');
  await new Promise((resolve) => socket.write(Buffer.concat([frameHead, HALF]), resolve));
  return socket;
}

function post(headers: string): string {
  return `POST /v1/topics/orders/records HTTP/1.1\r\nHost: 127.0.0.1\r\n${headers}Content-Length: 1000000\r\n\r\n`;
}

function upgrade(): string {
  const key = 'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n';
  const offer = `Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Protocol: logdrive.v1\r\n${key}`;
  return `GET /v1/ws HTTP/1.1\r\nHost: 127.0.0.1\r\n${offer}\r\n`;
}

/** Final, binary, masked with zeros, 1,000,000 bytes. */
const FRAME_HEAD = Buffer.from('82ff00000000000f424000000000', 'hex');

test.each<[string, () => Promise<Socket>]>([
  ['a body', () => sendHalf(post(''))],
  ['a line', () => sendHalf(post(LINES))],
  ['a WebSocket message', () => sendHalf(upgrade(), FRAME_HEAD)],
])('half of %s is evicted for a newer message, and releases its memory', async (_, begin) => {
  const first = await begin();
  const isGone = new Promise((resolve) => first.once('close', resolve));
  const second = await sendHalf(post(''));
  const answered = once(second, 'data');
  second.write(HALF);
  await isGone;
  const [answer] = await answered;
  expect(String(answer)).toMatch(/^HTTP\/1.1 200 /);
  expect(await listener.metrics.scrape()).toMatch(/connections_refused_total\{.*\} 1\n/);
});
