/** How a node divides its limit on open files, and what it reports when a reading fails. */
import { EventEmitter } from 'node:events';
import type { Server, Socket } from 'node:net';
import { afterEach, expect, test, vi } from 'vitest';
import { Broker } from '../../src/api/index.ts';
import { OpenFiles } from '../../src/server/open-files.ts';
import { ConnectionLimit, EXCESS_CONNECTIONS_MAX } from '../../src/server/socket/connection-limit.ts';
import { closeAll } from './support/closing.ts';
import { metricOf, openNode } from './support/real-node.ts';
import { handWorld } from './support/world.ts';

afterEach(async () => {
  vi.restoreAllMocks();
  await closeAll();
});

let nextPort = 1;

function newSocket(): Socket {
  const socket = Object.assign(new EventEmitter(), { remotePort: nextPort++, destroy: vi.fn() });
  return socket as unknown as Socket;
}

function limitOf(configured: number, files: number): ConnectionLimit {
  const { env, metrics } = handWorld();
  return new ConnectionLimit(env.timers, metrics, configured, { connectionsMax: files });
}

/** Admits connections until one is refused. @returns their number. */
function fill(limit: ConnectionLimit): number {
  let count = 0;
  while (limit.admit(newSocket())) count += 1;
  return count;
}

test.each([
  [65_536, 1_000, 64_280],
  [1_024, 24, 744],
  [1_024, 900, 62],
  [1_024, 2_000, 1],
  [undefined, 1_000, Number.POSITIVE_INFINITY],
])('with a limit of %s files, of which storage uses %i, there may be %d connections', (limit, used, expected) => {
  const files = new OpenFiles({ clock: { monotonicMs: () => 0 }, readLimit: () => limit, storageFiles: () => used });
  expect(files.connectionsMax).toBe(expected);
});

test('a changed limit counts after a second, and a failed reading changes nothing', () => {
  let nowMs = 0;
  const readLimit = vi.fn().mockReturnValueOnce(1_024).mockReturnValueOnce(undefined).mockReturnValueOnce(4_096);
  const files = new OpenFiles({ clock: { monotonicMs: () => nowMs }, readLimit, storageFiles: () => 0 });
  const limits: number[] = [];
  for (nowMs of [0, 999, 1_000, 2_000]) limits.push(files.limit);
  expect(limits).toEqual([1_024, 1_024, 1_024, 4_096]);
});

test('the lower limit holds, and a refusal names it', () => {
  const [byFiles, byKey] = [limitOf(100, 20), limitOf(20, 100)];
  expect([fill(byFiles), byFiles.usedRatio, fill(byKey), byKey.usedRatio]).toEqual([20, 1, 20, 1]);
  expect(byFiles.refusal).toMatch(/20 connections .*open files/);
  expect(byKey.refusal).toMatch(/20 connections .*limits.connectionsMax/);
  expect(byFiles.max, 'the limit on HTTP/2 requests').toBe(100);
});

test('long polls leave a tenth of the files to other requests', () => {
  const limit = limitOf(1_000, 100);
  let polls = 0;
  while (limit.admit(newSocket()) && typeof limit.admitLongPoll() === 'function') polls += 1;
  expect([polls, 1 + fill(limit)]).toEqual([90, 10]);
});

test('few excess connections stay open, also when another port has filled the node', () => {
  const [limit, server] = [limitOf(1_000, 100), new EventEmitter()];
  limit.guard(server as Server);
  fill(limit);
  const sockets = Array.from({ length: 100 }, newSocket);
  for (const socket of sockets) server.emit('connection', socket);
  expect(sockets.filter(({ destroy }) => vi.mocked(destroy).mock.calls.length === 0)).toHaveLength(
    EXCESS_CONNECTIONS_MAX,
  );
});

test('a part of a scrape that cannot be read does not take the other metrics with it', async () => {
  const node = await openNode();
  vi.spyOn(Broker.prototype, 'topicUses').mockRejectedValue(new Error('too many open files'));
  expect(await metricOf(node, 'logdrive_replicas{member="n1"}')).toBe(0);
});
