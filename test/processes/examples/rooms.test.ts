/** docs/examples/rooms.mjs: a client loses its server, and continues with another one. */
import { once } from 'node:events';
import { connect as connectTcp, createServer, type Server } from 'node:net';
import { io as connect, type Socket } from 'socket.io-client';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { json } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { ServerProcesses } from '../support/server-processes.ts';

let broker: TestBroker;
let servers: ServerProcesses;
let ports: number[];
/** Stands for a load balancer: new connections go to this port. */
let target: number;
let balancer: Server;

beforeAll(async () => {
  broker = await testBroker({ listen: true });
  ports = await freePorts(3);
  servers = new ServerProcesses('rooms.mjs', { LOGDRIVE_SERVER: broker.url });
  // The one that clients go to later writes the first record of the topic.
  await servers.start(ports[1]!);
  await servers.start(ports[0]!);
  target = ports[0]!;
  balancer = createServer((incoming) => {
    const outgoing = connectTcp(target, 'localhost');
    for (const [from, to] of [
      [incoming, outgoing],
      [outgoing, incoming],
    ] as const) {
      from.pipe(to);
      from.on('error', () => to.destroy());
      from.on('close', () => to.destroy());
    }
  });
  balancer.listen(ports[2], 'localhost');
  await once(balancer, 'listening');
});
afterAll(async () => {
  await servers[Symbol.asyncDispose]();
  balancer.close();
  await broker.stop();
});

const connected = async (port: number): Promise<Socket> => {
  const socket = connect(`http://localhost:${port}`, { transports: ['websocket'], reconnectionDelay: 500 });
  await once(socket as never, 'connect');
  return socket;
};

test('a client whose server is killed keeps its rooms, and misses nothing', async () => {
  const [one, other, balanced] = ports as [number, number, number];
  const [reader, writer] = await Promise.all([connected(balanced), connected(other)]);
  const seen: number[] = [];
  reader.on('said', (_room, text) => seen.push(text));
  await reader.emitWithAck('enter', 'kitchen');
  const { id } = reader;
  const { _pid } = reader as unknown as { readonly _pid: string };
  const session = broker.client().topic('socket.io', json()).stream(`session/${_pid}`);
  const last = async (): Promise<unknown> =>
    (await session.fold<unknown>((_, value) => value, undefined, { complete: false })).state;
  // The server acknowledges only after it has stored the room.
  expect(await last()).toMatchObject({ rooms: expect.arrayContaining(['kitchen']) });

  let said = 0;
  const saying = setInterval(() => writer.emit('say', said % 5 === 4 ? 'cellar' : 'kitchen', said++), 10);
  await eventually(() => seen.length > 20, { what: 'the first texts' });
  const gone = once(reader as never, 'disconnect');
  // The client may be back before the end of the process is reported.
  const back = once(reader as never, 'connect');
  target = other;
  await servers.stop(one, 'SIGKILL');
  await gone;
  await back;
  expect([reader.recovered, reader.id]).toEqual([true, id]);

  const before = seen.length;
  await eventually(() => seen.length > before + 20, { what: 'more texts' });
  clearInterval(saying);
  const all = Array.from({ length: said }, (_, at) => at).filter((text) => text % 5 !== 4);
  await eventually(() => seen.length >= all.length, { what: 'the last text' });
  expect(seen).toEqual(all);

  // The next process has the history too.
  await servers.start(one);
  target = one;
  reader.io.engine.close();
  await once(reader as never, 'connect');
  expect([reader.recovered, reader.id]).toEqual([true, id]);

  // A client that leaves by itself does not come back to its rooms.
  reader.disconnect();
  await eventually(async () => (await last()) === null, { what: 'the end of the session' });
  reader.connect();
  await once(reader as never, 'connect');
  expect(reader.recovered).toBe(false);
  for (const socket of [reader, writer]) socket.close();
});
