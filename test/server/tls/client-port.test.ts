/** The client port with TLS, and with TLS and plain connections together. */
import { once } from 'node:events';
import { copyFile } from 'node:fs/promises';
import { connect as connectPlain, type Socket } from 'node:net';
import { join } from 'node:path';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import type { Env } from '../../../src/base/env.ts';
import { SUBPROTOCOL } from '../../../src/protocol/index.ts';
import { UnknownCallers } from '../../../src/server/socket/unknown-callers.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { eventually } from '../../support/eventually.ts';
import { closeAll, closeLater } from '../support/closing.ts';
import { room } from '../support/session-client.ts';
import { openListener, type TestListener, type TestListenerOptions } from '../support/test-listener.ts';
import { HandTimers, handWorld, MemoryMetrics, type TestWorld, until } from '../support/world.ts';

let made: TestCertificates;

beforeAll(async () => {
  made = await testCertificates({ n1: '127.0.0.1', n2: '127.0.0.1' });
});
afterAll(() => made[Symbol.asyncDispose]());
afterEach(closeAll);

const GET = 'GET /v1/topics/orders HTTP/1.1\r\nHost: x\r\n\r\n';

interface Opened {
  readonly listener: TestListener;
  readonly world: TestWorld;
}

const open = (options: TestListenerOptions = {}): Promise<Opened> => room({ tlsDir: made.dirOf('n1'), ...options });

interface Talk<S extends Socket = Socket> {
  readonly socket: S;
  text: string;
  error: Error | undefined;
  isClosed: boolean;
}

function talk<S extends Socket>(socket: S): Talk<S> {
  closeLater(() => void socket.destroy());
  const talk: Talk<S> = { socket, text: '', error: undefined, isClosed: false };
  socket.on('data', (bytes) => {
    talk.text += bytes.toString('latin1');
  });
  socket.on('error', (error) => {
    talk.error = error;
  });
  socket.on('close', () => {
    talk.isClosed = true;
  });
  return talk;
}

const plain = ({ port }: TestListener): Talk => talk(connectPlain(port, '127.0.0.1'));
const secure = ({ port }: TestListener, options: ConnectionOptions = {}): Talk<TLSSocket> =>
  talk(connect({ port, host: '127.0.0.1', ca: made.ca, ...options }));

const isAnswered = ({ text }: Talk): boolean => text.endsWith('}');

async function ask(one: Talk): Promise<string> {
  one.text = '';
  one.socket.write(GET);
  await until('an answer', () => isAnswered(one) || one.isClosed);
  return one.text.slice(0, 12);
}

describe('a port with TLS', () => {
  test('answers HTTP, with the fastest cipher and the protocol that it has', async () => {
    const { listener } = await open();
    const client = secure(listener, { ALPNProtocols: ['http/1.1'] });
    expect(await ask(client)).toBe('HTTP/1.1 200');
    expect(client.socket.getProtocol()).toBe('TLSv1.3');
    expect(client.socket.getCipher().standardName).toBe('TLS_AES_128_GCM_SHA256');
    expect(client.socket.alpnProtocol).toBe('http/1.1');
  });

  test('accepts TLS 1.2 without renegotiation, and nothing older', async () => {
    const { listener } = await open();
    const client = secure(listener, { maxVersion: 'TLSv1.2' });
    expect(await ask(client)).toBe('HTTP/1.1 200');
    client.socket.renegotiate({}, () => undefined);
    await until('the refusal', () => client.error !== undefined);
    expect(client.error).toMatchObject({ code: 'ERR_SSL_NO_RENEGOTIATION' });
    const old = secure(listener, { minVersion: 'TLSv1.1', maxVersion: 'TLSv1.1', ciphers: 'DEFAULT@SECLEVEL=0' });
    await until('the end', () => old.isClosed);
    expect(old.error).toBeInstanceOf(Error);
  });

  test('serves WebSockets', async () => {
    const { listener } = await open();
    const socket = new WebSocket(`wss://127.0.0.1:${listener.port}/v1/ws`, SUBPROTOCOL, { ca: made.ca });
    await once(socket, 'open');
    socket.terminate();
  });

  test('is refused by a client that expects another host, or another authority', async () => {
    const { listener } = await open({ tlsDir: await made.addNode('elsewhere', ['10.9.9.9']) });
    const client = secure(listener);
    await until('the end', () => client.isClosed);
    expect(client.error).toMatchObject({ code: 'ERR_TLS_CERT_ALTNAME_INVALID' });
    const { listener: other } = await open();
    const stranger = secure(other, { ca: [] });
    await until('the end', () => stranger.isClosed);
    expect(stranger.error).toBeInstanceOf(Error);
  });

  test('answers a plain request with what to do', async () => {
    const { listener } = await open();
    const client = plain(listener);
    expect(await ask(client)).toBe('HTTP/1.1 400');
    expect(client.text).toContain('https:// or wss://');
    await until('the end', () => client.isClosed);
  });

  test('closes clients that send nothing, or half of a handshake', async () => {
    const { listener, world } = await open({ acceptsPlain: true });
    const [silent, slow] = [plain(listener), plain(listener)];
    slow.socket.write(Buffer.from([0x16, 0x03, 0x01]));
    const later = secure(listener);
    expect(await ask(later)).toBe('HTTP/1.1 200');
    world.time.advance(4_999);
    expect(await ask(later)).toBe('HTTP/1.1 200');
    expect([silent.isClosed, slow.isClosed]).toEqual([false, false]);
    world.time.advance(1);
    await until('both ends', () => silent.isClosed && slow.isClosed);
    expect(await ask(later)).toBe('HTTP/1.1 200');
  });

  test('counts connections before their handshake too', async () => {
    const { listener } = await open({ connectionsMax: 2 });
    const first = plain(listener);
    const second = secure(listener);
    expect(await ask(second)).toBe('HTTP/1.1 200');
    const third = secure(listener);
    expect(await ask(third)).toBe('HTTP/1.1 503');
    await until('the end', () => third.isClosed);
    expect([first.isClosed, second.isClosed]).toEqual([false, false]);
  });
});

describe('a port for both', () => {
  test('serves TLS and plain connections, and counts the plain ones', async () => {
    const { listener } = await open({ acceptsPlain: true });
    const [one, other] = [secure(listener), plain(listener)];
    expect([await ask(one), await ask(other)]).toEqual(['HTTP/1.1 200', 'HTTP/1.1 200']);
    const gauge = async (): Promise<string | undefined> =>
      /logdrive_plaintext_connections\{port="client"\} (\d+)/.exec(await listener.metrics.scrape())?.[1];
    expect(await gauge()).toBe('1');
    other.socket.destroy();
    await eventually(async () => (await gauge()) === '0', { what: 'the end of the plain connection' });
  });

  test.each([
    ['TLS', secure],
    ['no TLS', plain],
  ] as const)('loses no byte of a large request with %s, however it is cut', async (_name, dial) => {
    const { listener } = await open({ acceptsPlain: true });
    const client = dial(listener);
    const value = 'x'.repeat(700_000);
    const body = JSON.stringify({ records: [{ value }] });
    const head = `POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n`;
    const request = `${head}Content-Length: ${body.length}\r\n\r\n${body}`;
    client.socket.write(request.slice(0, 1));
    await new Promise((resolve) => setTimeout(resolve, 20));
    client.socket.write(request.slice(1));
    await until('an answer', () => isAnswered(client));
    expect(client.text.slice(0, 12)).toBe('HTTP/1.1 200');
    expect(listener.broker.appends[0]!.batch.byteLength).toBeGreaterThan(value.length);
  });
});

test('a new certificate serves new connections, and open ones stay', async () => {
  const dir = await made.addNode('changing', ['127.0.0.1']);
  const { listener } = await open({ tlsDir: dir });
  const before = secure(listener);
  expect(await ask(before)).toBe('HTTP/1.1 200');
  for (const name of ['tls.crt', 'tls.key']) await copyFile(join(made.dirOf('n2'), name), join(dir, name));
  await listener.certificates!.reload();
  const after = secure(listener);
  expect([await ask(before), await ask(after)]).toEqual(['HTTP/1.1 200', 'HTTP/1.1 200']);
  const [old, fresh] = [before, after].map(({ socket }) => socket.getPeerCertificate().fingerprint256);
  expect(fresh).toBe(listener.certificates!.current.leaf.fingerprint256);
  expect(old).not.toBe(fresh);
  expect(after.socket.getProtocol()).toBe('TLSv1.3');
  expect(after.socket.getCipher().standardName).toBe('TLS_AES_128_GCM_SHA256');
});

test('many new connections at once leave ticks of the event loop to other work', async () => {
  const { env } = handWorld();
  let [nowMs, turns] = [0, 0];
  // Each look at the clock takes a millisecond.
  const clock = { nowMs: () => env.clock.nowMs(), monotonicMs: () => ++nowMs };
  const timers: Env['timers'] = {
    after: (delayMs, fn) => env.timers.after(delayMs, fn),
    every: (periodMs, fn) => env.timers.every(periodMs, fn),
    soon: (fn) => {
      turns++;
      env.timers.soon(fn);
    },
  };
  const options = { tlsDir: made.dirOf('n1'), acceptsPlain: true };
  const listener = await openListener({ ...env, clock, timers }, options);
  listener.broker.addTopic('orders');
  closeLater(() => listener.close());
  const clients = Array.from({ length: 30 }, () => plain(listener));
  await Promise.all(clients.map(({ socket }) => once(socket, 'connect')));
  const before = turns;
  for (const { socket } of clients) socket.write(GET);
  await until('all answers', () => clients.every(isAnswered));
  expect(turns - before).toBeGreaterThanOrEqual(10);
});

test('a graceful shutdown answers requests in flight, and does not wait for incomplete handshakes', async () => {
  const { listener, world } = await open();
  const half = plain(listener);
  half.socket.write(Buffer.from([0x16]));
  const client = secure(listener);
  await once(client.socket, 'secureConnect');
  client.socket.write('POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhel');
  const other = secure(listener);
  expect(await ask(other)).toBe('HTTP/1.1 200');
  const closed = listener.http.close();
  client.socket.write('lo');
  await until('an answer', () => isAnswered(client));
  await until('the end', () => client.isClosed);
  world.time.advance(5_000);
  await closed;
  await until('the end', () => half.isClosed);
});

test('connections that have not begun to speak count as unknown callers', async () => {
  const time = new HandTimers();
  const unknownCallers = new UnknownCallers(time, new MemoryMetrics(), 0);
  const { listener } = await open({ unknownCallers });
  const [silent, speaking] = [plain(listener), secure(listener)];
  await Promise.all([once(silent.socket, 'connect'), once(speaking.socket, 'secureConnect')]);
  for (let tick = 0; tick < 5; tick++) {
    expect([silent.isClosed, await ask(speaking)]).toEqual([false, 'HTTP/1.1 200']);
    time.advance(250);
  }
  await until('the end of the silent one', () => silent.isClosed);
  expect(await ask(speaking)).toBe('HTTP/1.1 200');
});
