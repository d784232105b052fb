/** How HTTP connections are kept, counted, and ended when the node drains and stops. */
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { Client, room } from './support/session-client.ts';
import { append, call, expectProblem, listener, openListenerWith, openUsual } from './support/test-http.ts';
import { until } from './support/world.ts';

beforeEach(openUsual);
afterEach(closeAll);

interface Raw {
  readonly socket: Socket;
  text: string;
  isClosed: boolean;
}

function open({ port }: { readonly port: number } = listener): Raw {
  const socket = connect(port, '127.0.0.1');
  closeLater(() => void socket.destroy());
  const raw: Raw = { socket, text: '', isClosed: false };
  socket.on('error', () => undefined);
  socket.on('data', (chunk) => {
    raw.text += chunk.toString();
  });
  socket.on('close', () => {
    raw.isClosed = true;
  });
  return raw;
}

const GET = 'GET /v1/topics/orders HTTP/1.1\r\nHost: x\r\n\r\n';
const answersOf = ({ text }: Raw): string[] => text.split(/(?=HTTP\/1\.1 \d)/).filter((answer) => answer !== '');

test('an idle connection outlives those that load balancers keep for ten minutes', async () => {
  expect((await call('GET', '/livez')).headers.get('keep-alive')).toBe('timeout=620');
});

test('a WebSocket is counted as one, and not under HTTP too', async () => {
  await new Client(listener).opened();
  const { text } = await call('GET', '/metrics');
  for (const metric of ['logdrive_connections_total', 'logdrive_connections']) {
    expect(text).toContain(`\n${metric}{face="ws"} 1\n`);
    expect(text).toContain(`\n${metric}{face="http"} 1\n`);
  }
});

test('a client that disconnects in the middle of its body is no longer counted', async () => {
  const count = async (): Promise<string | undefined> =>
    /^logdrive_connections\{face="http"\} (\d+)$/m.exec(await listener.metrics.scrape())?.[1];
  const clients = ['text/plain', 'application/json', 'application/x-ndjson'].map((type) => {
    const raw = open();
    const head = `POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Type: ${type}\r\nContent-Length: 9\r\n`;
    raw.socket.write(`${head}\r\n{`);
    return raw;
  });
  await eventually(async () => (await count()) === '3', { what: 'the clients' });
  for (const { socket } of clients) socket.destroy();
  await eventually(async () => (await count()) === '0', { what: 'the end of the clients' });
});

test('a plain request to the WebSocket path gets a hint about headers that a proxy may have dropped', async () => {
  const answer = await call('GET', '/v1/ws');
  expectProblem(answer, 426, 'UNSUPPORTED');
  expect(answer.headers.get('upgrade')).toBe('websocket');
  expect(answer.json.detail).toContain('proxy');
});

test('a request without a body that is refused leaves its connection open', async () => {
  const raw = open();
  raw.socket.write(`DELETE /nowhere HTTP/1.1\r\nHost: x\r\n\r\n${GET}`);
  await until('both answers', () => answersOf(raw).length === 2 || raw.isClosed);
  expect(answersOf(raw).map((answer) => answer.slice(9, 12))).toEqual(['404', '200']);
});

test.each([
  ['a', '', 'b', ''],
  ['', '', '', ''],
  ['', '{"records":[{"value":"a"}]}', '', 'b'],
])('appends that are sent ahead keep their order, whatever their bodies: %j %j %j %j', async (...bodies) => {
  const raw = open();
  const requests = bodies.map((body) => {
    const type = body.startsWith('{') ? 'application/json' : 'text/plain';
    const headers = `Host: x\r\nContent-Type: ${type}\r\nContent-Length: ${body.length}`;
    return `POST /v1/topics/orders/records HTTP/1.1\r\n${headers}\r\n\r\n${body}`;
  });
  raw.socket.write(requests.join(''));
  const offsets = () => [...raw.text.matchAll(/"offset":(\d+)/g)].map(([, offset]) => Number(offset));
  await until('all answers', () => offsets().length === bodies.length);
  expect(offsets()).toEqual([0, 1, 2, 3]);
});

describe('a node that drains', () => {
  test('ends each connection with its next answer', async () => {
    const raw = open();
    raw.socket.write(GET);
    await until('an answer', () => answersOf(raw).length === 1);
    expect(raw.text.toLowerCase()).not.toContain('connection: close');
    listener.health.isDraining = true;
    raw.socket.write(GET);
    await until('the end', () => raw.isClosed);
    expect(answersOf(raw)[1]).toMatch(/^HTTP\/1\.1 200 .*connection: close/is);
  });

  test('answers all that was sent ahead', async () => {
    listener.health.isDraining = true;
    const raw = open();
    raw.socket.write(GET.repeat(3));
    await until('the end', () => raw.isClosed);
    expect(answersOf(raw).map((answer) => [answer.slice(9, 12), /connection: close/i.test(answer)])).toEqual([
      ['200', false],
      ['200', false],
      ['200', true],
    ]);
  });
});

test('a node that starts holds requests until it can serve them, and answers for itself', async () => {
  let open = (): void => undefined;
  await openListenerWith({
    opened: new Promise((resolve) => {
      open = resolve;
    }),
  });
  const held = append([{ value: 'a' }]);
  expect((await call('GET', '/livez')).status).toBe(200);
  expect(listener.broker.appends).toEqual([]);
  open();
  expect((await held).status).toBe(200);
});

test('a node that drains waits until clients use no kept connection any more', async () => {
  const { listener, world } = await room();
  const [used, other] = [open(listener), open(listener)];
  for (const { socket } of [used, other]) socket.write(GET);
  await until('both answers', () => answersOf(used).length + answersOf(other).length === 2);
  listener.health.isDraining = true;
  let hasEnded = false;
  const ended = listener.http.ended().then(() => {
    hasEnded = true;
  });
  world.time.advance(499);
  used.socket.write(GET);
  await until('the end', () => used.isClosed);
  expect(answersOf(used)).toHaveLength(2);
  world.time.advance(1);
  // A new connection ends with its first answer: it is not used again.
  const late = open(listener);
  world.time.advance(400);
  late.socket.write(GET);
  await until('the end', () => late.isClosed);
  expect(hasEnded).toBe(false);
  world.time.advance(99);
  await ended;
  expect(other.isClosed).toBe(false);
});

describe('a node that stops', () => {
  test('answers partly received and pipelined requests normally', async () => {
    const raw = open();
    raw.socket.write('POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhel');
    await until('it has begun', () => listener.http.port > 0 && raw.socket.readyState === 'open');
    expect((await call('GET', '/livez')).status).toBe(200);
    const closed = listener.http.close();
    raw.socket.write(`lo${GET}`);
    await until('the end', () => raw.isClosed);
    await closed;
    expect(answersOf(raw).map((answer) => answer.slice(9, 12))).toEqual(['200', '200']);
    expect(listener.broker.appends).toHaveLength(1);
  });

  test('lets no read wait that arrives meanwhile', async () => {
    const raw = open();
    raw.socket.write('POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhel');
    expect((await call('GET', '/livez')).status).toBe(200);
    const closed = listener.http.close();
    raw.socket.write('loGET /v1/topics/orders/records?offset=1&waitMs=30000 HTTP/1.1\r\nHost: x\r\n\r\n');
    await until('the end', () => raw.isClosed, 3_000);
    await closed;
    expect(answersOf(raw)).toHaveLength(2);
  });
});
