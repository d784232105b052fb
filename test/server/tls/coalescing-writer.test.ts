/** What waits for a client with TLS that does not read. */
// @module-tag slow
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer, type TLSSocket } from 'node:tls';
import { afterEach, expect, test } from 'vitest';
import { NodeTimers } from '../../../src/server/node-env.ts';
import { CoalescingWriter } from '../../../src/server/socket/coalescing-writer.ts';
import { TEST_CERTIFICATE, TEST_KEY } from '../../support/test-certificate.ts';
import { closeAll, closeLater } from '../support/closing.ts';
import { until } from '../support/world.ts';

afterEach(closeAll);

const FRAME_BYTES = 100_000;
const FRAMES = 100;

test('a client that does not read has few bytes encrypted, and receives all of them later', async () => {
  const server = createServer({ cert: TEST_CERTIFICATE, key: TEST_KEY }).listen(0, '127.0.0.1');
  closeLater(() => void server.close());
  await once(server, 'listening');
  const accepted = once(server, 'secureConnection') as Promise<[TLSSocket]>;
  const { port } = server.address() as AddressInfo;
  const client = connect({ port, host: '127.0.0.1', servername: 'localhost', ca: TEST_CERTIFICATE });
  closeLater(() => void client.destroy());
  const [socket] = await accepted;
  const writer = new CoalescingWriter(socket, new NodeTimers());
  for (let at = 0; at < FRAMES; at++) writer.push(Buffer.of(at), Buffer.alloc(FRAME_BYTES - 1, at));
  // The kernel buffers take a few megabytes, and the rest is blocked.
  let before = -1;
  while (before !== writer.queuedBytes) {
    before = writer.queuedBytes;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  expect(before).toBeGreaterThan(1_000_000);
  expect(socket.writableLength).toBeLessThanOrEqual(4 * FRAME_BYTES);
  const chunks: Buffer[] = [];
  let bytes = 0;
  client.on('data', (chunk: Buffer) => {
    chunks.push(chunk);
    bytes += chunk.length;
  });
  await until('all bytes arrive', () => bytes === FRAMES * FRAME_BYTES);
  const all = Buffer.concat(chunks);
  for (let at = 0; at < FRAMES; at++) {
    expect([all[at * FRAME_BYTES], all[(at + 1) * FRAME_BYTES - 1]]).toEqual([at, at]);
  }
  expect(writer.queuedBytes).toBe(0);
});
