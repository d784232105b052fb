/** A whole node whose readers of a backlog take nothing: every interface counts toward `limits.readBytesMax`. */
// @module-tag slow
import { connect as connectTcp } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import type { Message } from '../../src/protocol/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { metricOf, openNode } from './support/real-node.ts';
import { subscribe, welcomed } from './support/session-client.ts';

const MIB = 1024 * 1024;
const READERS = 12;
afterEach(closeAll);

/** Starts a reader that takes nothing, and returns the function that ends it. */
type Stall = (port: number) => Promise<() => void>;

const overHttp =
  (path: string, accept = '*/*'): Stall =>
  async (port) => {
    const socket = connectTcp(port, '127.0.0.1').on('error', () => undefined);
    socket.pause().write(`GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: ${accept}\r\n\r\n`);
    return () => socket.destroy();
  };

const overWebSocket =
  (message: Message, channel: number): Stall =>
  async (port) => {
    const client = await welcomed({ port });
    client.socket.pause();
    client.send(message, channel);
    return () => client.socket.terminate();
  };

const FROM_START = {
  topic: { name: 'streams' },
  partition: 0,
  start: { kind: 'offset', offset: 1 },
  level: 'any',
} as const;
const READ = { kind: 'read', ...FROM_START, bytesMax: 4 * MIB, waitMs: 0 } as const;

test.each(
  Object.entries({
    'a page': overHttp('/v1/topics/streams/records?offset=1'),
    'a page of a stream': overHttp('/v1/topics/streams/streams/s?after=0'),
    'server-sent events': overHttp('/v1/topics/streams/records?offset=1', 'text/event-stream'),
    'a Durable Stream': overHttp('/v1/stream/s'),
    'read()': overWebSocket({ kind: 'request', requestId: 1, body: READ }, 0),
    'a subscription': overWebSocket(subscribe({ ...FROM_START, creditBytes: 4 * MIB }), 1),
  }),
)('stalled readers of %s stay within the limit, and others are served', async (_, stall) => {
  const node = await openNode({ limits: { readBytesMax: 32 * MIB, cacheBytesMax: MIB } });
  const client = await connect(node.clientUrl!);
  closeLater(() => client.close());
  await client.admin.createTopic({ name: 'streams', streams: true });
  await fetch(`${node.httpUrl}/v1/stream/s`, { method: 'PUT' });
  const records = Array.from({ length: 6 }, () => ({ key: Buffer.from('s'), value: Buffer.alloc(MIB / 2, 'x') }));
  await client.topic('streams').appendBatch(records);
  await client.topic('streams').appendBatch(records);
  const ends = [];
  for (let at = 0; at < READERS; at++) ends.push(await stall(Number(new URL(node.httpUrl!).port)));
  const used = (): Promise<number> => metricOf(node, 'logdrive_limit_used_ratio{limit="limits.readBytesMax"}');

  await sleep(6_000);
  expect(await used()).toBeGreaterThan(1 / 3);
  expect(await metricOf(node, 'logdrive_slow_consumer_disconnects_total')).toBeGreaterThan(0);
  const beganMs = performance.now();
  const page = await fetch(`${node.httpUrl}/v1/topics/streams/records?offset=1&limit=6`);
  expect(await page.json()).toMatchObject({ nextOffset: 7 });
  expect(performance.now() - beganMs).toBeLessThan(100);

  for (const end of ends) end();
  await sleep(100);
  expect(await used()).toBe(0);
});
