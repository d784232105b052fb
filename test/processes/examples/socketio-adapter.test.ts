/** docs/examples/socketio-adapter.mjs: what two servers of Socket.IO do together. */
import { once } from 'node:events';
import { resolve } from 'node:path';
import { Server } from 'socket.io';
import { MessageType } from 'socket.io-adapter';
import { io as connect, type Socket } from 'socket.io-client';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { type Client, json } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { Scene } from '../../tools/backup/support/scene.ts';

let broker: TestBroker;
const clients: Client[] = [];
const servers: Server[] = [];
const sockets: Socket[] = [];
const urls: string[] = [];
/** Events that each socket has got. */
const seen: unknown[][][] = [[], []];
const errors: unknown[] = [];

beforeAll(async () => {
  broker = await testBroker();
  const { createAdapter } = await import(resolve('docs/examples/socketio-adapter.mjs'));
  for (const [at, port] of (await freePorts(2)).entries()) {
    const client = broker.client();
    clients.push(client);
    const adapter = await createAdapter(client, { onError: (error: unknown) => errors.push(error) });
    const server = new Server(port, { adapter, connectionStateRecovery: {} });
    servers.push(server);
    server.on('connection', (socket) => socket.join(`room ${at}`));
    urls.push(`http://127.0.0.1:${port}`);
    const socket = connect(urls[at]!);
    sockets.push(socket);
    socket.onAny((...event) => seen[at]!.push(event));
    await once(socket as never, 'connect');
  }
  const counts = (): Promise<number[]> => Promise.all(servers.map((server) => server.of('/').adapter.serverCount()));
  await eventually(async () => (await counts()).every((count) => count === 2), {
    what: 'servers that know each other',
  });
});
beforeEach(() => {
  for (const events of seen) events.length = 0;
});
afterAll(async () => {
  for (const socket of sockets) socket.close();
  await Promise.all(servers.map((server) => server.close()));
  await Promise.all(clients.map((client) => client.drain()));
  await broker.stop();
  expect(errors).toEqual([]);
});

/** The events without the offset that Socket.IO adds for its recovery. */
const eventsOf = (at: number): unknown[][] => seen[at]!.map((event) => event.slice(0, -1));

test('events reach the sockets of both, of a room, or all but one', async () => {
  const [one] = servers as [Server, Server];
  const bytes = Buffer.from([0, 255]);
  one.emit('all', { bytes, date: new Date(0), text: '\u{1f600}' });
  one.to('room 1').emit('room');
  one.except('room 1').emit('others');
  one.emit('end');
  await eventually(() => seen.every((events) => events.at(-1)?.[0] === 'end'), { what: 'the last event' });
  const all = ['all', { bytes, date: '1970-01-01T00:00:00.000Z', text: '\u{1f600}' }];
  expect(eventsOf(0)).toEqual([all, ['others'], ['end']]);
  expect(eventsOf(1)).toEqual([all, ['room'], ['end']]);
});

test('clients get all events in one order', async () => {
  for (let at = 0; at < 200; at++) for (const [from, server] of servers.entries()) server.emit('event', from, at);
  await eventually(() => seen.every(({ length }) => length === 400), { what: 'all events' });
  expect(seen[0]).toEqual(seen[1]);
  for (const from of [0, 1]) {
    expect(seen[0]!.filter((event) => event[1] === from).map((event) => event[2])).toEqual([...Array(200).keys()]);
  }
});

test('clients and servers acknowledge', async () => {
  const [one, other] = servers as [Server, Server];
  for (const [at, socket] of sockets.entries()) socket.on('ask', (done: (answer: number) => void) => done(at));
  expect((await one.timeout(5_000).emitWithAck('ask')).sort()).toEqual([0, 1]);
  expect(await one.to('room 1').timeout(5_000).emitWithAck('ask')).toEqual([1]);
  other.on('add', (a: number, b: number, done: (sum: number) => void) => done(a + b));
  expect(await one.serverSideEmitWithAck('add', 1, 2)).toEqual([3]);
});

test.each([0, 1])('a client that is back before its old connection has timed out goes on at server %i', async (at) => {
  const old = connect(urls[0]!, { forceNew: true });
  const got: unknown[] = [];
  old.onAny((event) => got.push(event));
  await once(old as never, 'connect');
  servers[0]!.emit('before');
  await eventually(() => got.includes('before'), { what: 'the first event' });
  // Socket.IO sends these two when it connects again.
  const { id, _pid: pid, _lastOffset: offset } = old as unknown as Record<string, string>;
  const back = connect(urls[at]!, { forceNew: true, auth: { pid, offset } });
  back.onAny((event) => got.push(event));
  await once(back as never, 'connect');
  await eventually(() => !old.connected, { what: 'the end of the old connection' });
  servers[0]!.emit('after');
  await eventually(() => got.includes('after'), { what: 'the next event' });
  expect([back.id, got]).toEqual([id, ['before', 'after']]);
  back.close();
});

test('a server finds, moves and disconnects the sockets of another one', async () => {
  const [one] = servers as [Server, Server];
  const found = await one.in('room 1').fetchSockets();
  expect(found.map(({ id }) => id)).toEqual([sockets[1]!.id]);
  one.in('room 1').socketsJoin('more');
  one.to('more').emit('joined');
  one.in('more').socketsLeave('more');
  one.to('more').emit('left');
  one.emit('end');
  await eventually(() => seen[1]!.at(-1)?.[0] === 'end', { what: 'the last event' });
  expect(eventsOf(1)).toEqual([['joined'], ['end']]);
  const gone = once(sockets[1] as never, 'disconnect');
  one.in('room 1').disconnectSockets();
  expect((await gone)[0]).toBe('io server disconnect');
  expect(sockets[0]!.connected).toBe(true);
});

test('an event that is too large for a record is reported, and the next one is sent', async () => {
  servers[0]!.emit('large', 'x'.repeat(2 ** 20));
  servers[0]!.emit('small');
  await eventually(() => seen[0]!.length > 0, { what: 'the small one' });
  expect(eventsOf(0)).toEqual([['small']]);
  expect(errors.splice(0)).toEqual([expect.objectContaining({ code: 'TOO_LARGE' })]);
});

test('a server that outlives a restore delivers the events at the reused offsets', async () => {
  await using scene = await Scene.startOneCluster();
  const { createAdapter } = await import(resolve('docs/examples/socketio-adapter.mjs'));
  const [port] = await freePorts(1);
  const codes: unknown[] = [];
  const adapter = await createAdapter(scene.source, { onError: ({ code }: { code: string }) => codes.push(code) });
  const server = new Server(port, { adapter });
  const socket = connect(`http://127.0.0.1:${port}`);
  try {
    const got: string[] = [];
    socket.onAny((event) => got.push(event));
    await once(socket as never, 'connect');
    await scene.save();
    for (const event of ['lost 1', 'lost 2']) server.emit(event);
    await eventually(() => got.length === 2, { what: 'the events after the backup' });
    await scene.target.admin.deleteTopic('socket.io');
    await scene.restore();
    const events = ['new 1', 'new 2', 'new 3'];
    const messages = events.map((event) => {
      const data = { packet: { type: 2, data: [event] }, opts: { rooms: [], except: [], flags: {} } };
      return { uid: 'other', nsp: '/', type: MessageType.BROADCAST, data };
    });
    await scene.target.topic('socket.io', json()).stream('/').appendBatch(messages);
    await eventually(() => got.includes('new 3'), { what: 'the events after the restore' });
    expect(got).toEqual(['lost 1', 'lost 2', ...events]);
    expect(codes).toContain('STALE_TOKEN');
  } finally {
    socket.close();
    await server.close();
  }
});
