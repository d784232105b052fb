/**
 * Clients that behave badly, for a local node with a topic `orders`: `bad-clients-main.js PORT COUNT`. They exit with
 * the process that forked them.
 */
import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';

const [port, count] = process.argv.slice(2).map(Number) as [number, number];
/** Time between two actions of a client, or two attempts to connect. */
const PAUSE_MS = 500;

const upgrade = (headers: readonly string[]): string =>
  [
    'GET /v1/ws HTTP/1.1',
    'Host: 127.0.0.1',
    'Upgrade: websocket',
    'Connection: Upgrade',
    'Sec-WebSocket-Version: 13',
    `Sec-WebSocket-Key: ${randomBytes(16).toString('base64')}`,
    'Sec-WebSocket-Protocol: logdrive.v1',
    ...headers,
    '\r\n',
  ].join('\r\n');

/** A one-byte fragment of a binary message; the mask is zero. */
const fragment = (isFirst: boolean): Buffer => Buffer.from([isFirst ? 0x02 : 0x00, 0x81, 0, 0, 0, 0, 7]);

/** What a client does with its connection every PAUSE_MS. */
type Behavior = (socket: Socket, turn: number) => void;

const KINDS: readonly Behavior[] = [
  function greedyReader(socket) {
    socket.write('GET /v1/topics/orders/records?limit=1000 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n');
  },
  function sendsSingleBytes(socket, turn) {
    if (turn === 0) socket.write(upgrade([]));
    else socket.write(Buffer.concat(Array.from({ length: 50 }, (_, at) => fragment(turn === 1 && at === 0))));
  },
  function sendsHalfAnUpgrade(socket, turn) {
    if (turn === 0) socket.write(upgrade([]).slice(0, 100));
    else if (turn === 4) socket.destroy();
  },
  function comesFromElsewhere(socket, turn) {
    if (turn === 0) socket.write(upgrade(['Origin: https://elsewhere.example']));
    else socket.destroy();
  },
];

function run(act: Behavior): void {
  const socket = connect(port, '127.0.0.1');
  let turn = 0;
  const timer = setInterval(() => act(socket, turn++), PAUSE_MS);
  socket.resume().on('error', () => undefined);
  socket.on('close', () => {
    clearInterval(timer);
    setTimeout(run, PAUSE_MS, act);
  });
}

// The starts are staggered, or all clients would act at the same moment.
for (let at = 0; at < count; at += 1) setTimeout(run, (at * PAUSE_MS) / count, KINDS[at % KINDS.length]!);
process.once('disconnect', () => process.exit());
