/** Readers that take what they are sent keep receiving, whatever else waits on their node or their connection. */
import type { Readable } from 'node:stream';
import { afterEach, expect, test } from 'vitest';
import { sleep } from '../../src/base/sleep.ts';
import { ReadScheduler } from '../../src/broker/reads/read-scheduler.ts';
import { decodeFrame, encodeFrame, type LogError, type Message, type StartAt } from '../../src/protocol/index.ts';
import { streamRecords } from '../../src/server/http/stream.ts';
import type { ClientSocket } from '../../src/server/socket/client-socket.ts';
import { CoalescingWriter } from '../../src/server/socket/coalescing-writer.ts';
import { Session } from '../../src/server/websocket/session.ts';
import { append, started } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';
import { HELLO, subscribe } from './support/session-client.ts';

const MIB = 1024 * 1024;
const SILENT = { add: () => undefined, set: () => undefined, observe: () => undefined };
const toLogError = (error: unknown): LogError => error as LogError;
afterEach(crashAll);

/** A node with a backlog of one batch, whose memory for slow readers is used up. */
async function shortNode() {
  const cluster = await started(['n1'], { readBytesMax: 32 * MIB });
  for (const topic of ['backlog', 'live']) await cluster.createTopic(topic, { replicas: 1 });
  await cluster.wait(append(cluster, 'backlog', Array(2_000).fill('x'.repeat(100))));
  const broker = cluster.broker('n1');
  const hold = (bytes: number): void => {
    broker.readMemory({ isClosed: () => false, abort: () => undefined }, 0).sending(bytes);
  };
  hold(24 * MIB);
  await cluster.time.advance(1_100);
  return { cluster, broker, hold, env: simEnv(cluster.time, 1, []) };
}

test('a writer reports that its queue is empty when the system takes a write at once', async () => {
  const time = new SimTime();
  const nothing = (): void => undefined;
  const socket = { write: () => true, cork: nothing, uncork: nothing, destroyed: false, writableLength: 0 };
  const queued: number[] = [];
  const writer = new CoalescingWriter(socket, simEnv(time, 1, []).timers, () => queued.push(writer.queuedBytes));
  writer.push(new Uint8Array(MIB));
  await time.advance(1);
  expect(queued).toEqual([0]);
});

test('a page of the last records is not shortened', async () => {
  const { cluster, broker } = await shortNode();
  await cluster.wait(append(cluster, 'backlog', ['newest']));
  const nextOffsetFrom = async (start: StartAt): Promise<number> => {
    const memory = broker.readMemory({ isClosed: () => false, abort: () => undefined }, MIB);
    const where = { topic: { name: 'backlog' }, partition: 0, start, level: 'any' } as const;
    return (await cluster.wait(broker.read({ ...where, bytesMax: MIB, waitMs: 0, memory }))).nextOffset;
  };
  expect(await nextOffsetFrom({ kind: 'offset', offset: 1_999 })).toBe(2_000);
  expect(await nextOffsetFrom({ kind: 'last', count: 2 })).toBe(2_001);
});

test('a subscription at the tail is served while others of its connection wait for memory', async () => {
  const { cluster, broker, hold, env } = await shortNode();
  const channelsWithData: number[] = [];
  const socket: ClientSocket = {
    send: (chunks) => {
      const { channel, message } = decodeFrame(Buffer.concat(chunks))!;
      if (message.kind === 'data') channelsWithData.push(channel);
    },
    queuedBytes: 0,
    deliveredBytes: 0,
    pause: () => undefined,
    resume: () => undefined,
    close: () => undefined,
    events: undefined,
  };
  const options = {
    face: 'ws',
    recordBytesMax: MIB,
    batchBytesMax: MIB,
    sendBytesMax: MIB,
    heartbeatMs: 5_000,
  } as const;
  const client = { identity: broker.caller, login: () => broker };
  const session = new Session(socket, client, env, SILENT, options, () => undefined);
  const send = (channel: number, message: Message): void => {
    session.onMessage(Buffer.concat(encodeFrame(channel, message)));
  };
  send(0, HELLO);
  send(1, subscribe({ topic: { name: 'live' } }));
  await cluster.time.advance(50);
  hold(8 * MIB);
  send(2, subscribe({ topic: { name: 'backlog' }, creditBytes: MIB }));
  await cluster.time.advance(50);
  await cluster.wait(append(cluster, 'live', ['news']));
  await cluster.time.advance(50);
  expect(channelsWithData).toEqual([1]);
  await cluster.time.advance(1_000);
  expect(channelsWithData).toEqual([1, 2]);
  session.onClose();
});

test.each([
  ['keeps a reader that takes everything', (events: Readable) => events.resume(), false],
  ['disconnects a reader that takes nothing', () => undefined, true],
])('an event stream that the node formats slowly %s', async (_, read, isSlow) => {
  const { cluster, broker, env } = await shortNode();
  const turns = new ReadScheduler(env);
  turns.run = async <T>(_client: unknown, work: () => T): Promise<Awaited<T>> => {
    await sleep(env.timers, 600);
    return await work();
  };
  let isAborted = false;
  const abort = (): void => {
    isAborted = true;
  };
  const outlet = { isClosed: () => isAborted, abort };
  const dependencies = { broker, env, turns, onRead: () => undefined, outlet, memory: broker.readMemory(outlet, 0) };
  const options = { lastEventId: undefined, hasIdleEvents: false, signal: new AbortController().signal, toLogError };
  const events = (await cluster.wait(streamRecords(dependencies, 'backlog', { offset: '0' }, options)))!;
  read(events);
  await cluster.time.advance(4_000);
  expect(isAborted).toBe(isSlow);
  events.destroy();
});
