/** Refusals that leave while the body still arrives: the client gets them, whether it reads at once or at the
 *  end. */
// @module-tag slow
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { closeAll, closeLater } from './support/closing.ts';
import { call, listener, openUsual } from './support/test-http.ts';
import { until } from './support/world.ts';

beforeEach(openUsual);
afterEach(closeAll);

const MiB = 1024 * 1024;
const FOREIGN = 'Origin: http://elsewhere.example\r\n';

interface Sender {
  readonly socket: Socket;
  text: string;
  error: string | undefined;
  isClosed: boolean;
}

/** Begins an append. Its headers are not over. */
function post(headers: string): Sender {
  const socket = connect({ port: listener.port, host: '127.0.0.1', allowHalfOpen: true });
  closeLater(() => void socket.destroy());
  const sender: Sender = { socket, text: '', error: undefined, isClosed: false };
  socket.on('data', (chunk) => {
    sender.text += chunk.toString();
  });
  socket.on('error', (error: NodeJS.ErrnoException) => {
    sender.error = error.code;
  });
  socket.on('close', () => {
    sender.isClosed = true;
  });
  socket.write(`POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nConnection: close\r\n${headers}`);
  return sender;
}

/** Waits until the socket accepts more bytes or is closed, and leaves no listener on it. */
async function drained(socket: Socket): Promise<void> {
  const done = new AbortController();
  const { signal } = done;
  await Promise.race([once(socket, 'drain', { signal }), once(socket, 'close', { signal })]).finally(() =>
    done.abort(),
  );
}

const chunkOf = (bytes: number): string => `${bytes.toString(16)}\r\n${'a'.repeat(bytes)}\r\n`;

describe('a refusal while the body arrives', () => {
  const cases = [
    { what: 'too large', headers: '', status: 413 },
    { what: 'a bad line', headers: 'Content-Type: application/x-ndjson\r\n', status: 400 },
    { what: 'a foreign origin', headers: FOREIGN, status: 403 },
    { what: 'a bad gzip body', headers: 'Content-Encoding: gzip\r\n', status: 400 },
    {
      what: 'a bad gzip body of lines',
      headers: 'Content-Type: application/x-ndjson\r\nContent-Encoding: gzip\r\n',
      status: 400,
    },
  ];

  test.each(cases)('reaches a client that reads it only when all is sent: $what', async ({ headers, status }) => {
    const { socket } = post(headers);
    socket.pause();
    socket.write('Transfer-Encoding: chunked\r\n\r\nb\r\nno record\n\n\r\n');
    for (let sent = 0; sent < 20; sent++) {
      if (!socket.write(chunkOf(MiB))) await drained(socket);
    }
    socket.write('0\r\n\r\n');
    const chunks: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    socket.resume();
    await until('the end', () => socket.readableEnded || socket.destroyed);
    expect(Buffer.concat(chunks).toString()).toMatch(new RegExp(`^HTTP/1.1 ${status} `));
  });

  test('closes the connection after the rest of the body, and ignores pipelined requests', async () => {
    const sender = post(FOREIGN);
    sender.socket.write('Content-Length: 10\r\n\r\nhello');
    await until('the answer', () => sender.text.includes('"outcome":"none"'));
    expect(sender.text.toLowerCase()).toContain('connection: close');
    sender.socket.write('worldDELETE /v1/topics/orders HTTP/1.1\r\nHost: x\r\n\r\n');
    await until('the end', () => {
      sender.socket.write('x');
      return sender.isClosed;
    });
    expect((await call('GET', '/v1/topics/orders')).status).toBe(200);
  });

  test('is not followed by reading without end', async () => {
    const sender = post(FOREIGN);
    sender.socket.write('Transfer-Encoding: chunked\r\n\r\n');
    let sentBytes = 0;
    while (!sender.isClosed && sentBytes < 200 * MiB) {
      if (!sender.socket.write(chunkOf(MiB))) await drained(sender.socket).catch(() => undefined);
      sentBytes += MiB;
    }
    expect(sender.isClosed).toBe(true);
    expect(sentBytes).toBeGreaterThan(60 * MiB);
  });
});
