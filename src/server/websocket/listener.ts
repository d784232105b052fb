/**
 * The WebSocket listener for clients: upgrades on /v1/ws become sessions. It shares its port with HTTP, which hands
 * over each upgrade request; origin and subprotocol are checked before anything is agreed to.
 *
 * `ws` closes, and parses all that whole-frames.ts leaves to it. What is sent goes past it, straight to the socket: a
 * frame from a server is a header of 2 to 10 bytes and the payload as it is, and ws would either copy megabytes to make
 * it one buffer or make fragments of it, which the receiver then puts together again.
 */

import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { type ServerOptions, type WebSocket, WebSocketServer } from 'ws';
import type { BrokerApi } from '../../api/index.ts';
import type { Env, Timers } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { sleep } from '../../base/sleep.ts';
import { copyChunks, frameHeadBytes, writeFrameHead } from '../../base/websocket-frame.ts';
import { readWholeFrames } from '../../base/whole-frames.ts';
import { CLOSE_CODES, FRAME_BYTES_MAX, LogError, SUBPROTOCOL } from '../../protocol/index.ts';
import { httpError, problemOf, rawAnswer } from '../http/problem.ts';
import type { ClientSocket, ClientSocketEvents } from '../socket/client-socket.ts';
import { CoalescingWriter } from '../socket/coalescing-writer.ts';
import { credentialOf, identityOf } from '../socket/identity.ts';
import { joinSmallChunks } from '../socket/join-chunks.ts';
import { type OriginRule, originProblem } from '../socket/origin.ts';
import type { PartialMessageLimit } from '../socket/partial-message-limit.ts';
import type { UnknownCallers } from '../socket/unknown-callers.ts';
import { Session, type SessionClient, type SessionOptions } from './session.ts';

export const WS_PATH = '/v1/ws';

/** Maximum fragments of a message. Chromium splits 4 MiB into up to 65, and a proxy may split them again. */
const FRAGMENTS_MAX = 1_024;
/** Chunks one message may arrive in: a largest message in TCP segments of loopback and of Ethernet size. */
const BUFFERED_CHUNKS_MAX = 16_384;
/** A message of up to this size shares one buffer with the header of its frame. */
const COPIED_BYTES_MAX = 256;
const CLOSE_MS = 5_000;
/** The pause between two clients' GOAWAYs: about what a new TLS connection costs the node that accepts it. */
const GOAWAY_STEP_MS = 2;
/** The WebSocket protocol versions that ws supports. A refused client is told them (RFC 6455, 4.2.2). */
const VERSIONS = '13, 8';

export interface WsListenerOptions extends SessionOptions {
  readonly origin: OriginRule;
  /** Absent: the node needs no tokens. */
  readonly unknownCallers?: UnknownCallers | undefined;
}

export class WsListener {
  readonly #env: Env;
  readonly #metrics: Metrics;
  readonly #options: WsListenerOptions;
  readonly #broker: () => BrokerApi | undefined;
  readonly #server: WebSocketServer;
  readonly #halfSent: PartialMessageLimit;
  readonly #sessions = new Set<Session>();

  /** @param broker undefined while the node recovers: upgrades get 503. */
  constructor(
    env: Env,
    metrics: Metrics,
    halfSent: PartialMessageLimit,
    options: WsListenerOptions,
    broker: () => BrokerApi | undefined,
  ) {
    this.#env = env;
    this.#metrics = metrics;
    this.#halfSent = halfSent;
    this.#options = options;
    this.#broker = broker;
    // closeTimeout is newer than the types.
    const limits: ServerOptions & { closeTimeout: number } = {
      noServer: true,
      clientTracking: false,
      // Compression would let 1 KB of input allocate 1 MB of memory.
      perMessageDeflate: false,
      maxPayload: FRAME_BYTES_MAX,
      maxFragments: FRAGMENTS_MAX,
      maxBufferedChunks: BUFFERED_CHUNKS_MAX,
      closeTimeout: CLOSE_MS,
      handleProtocols: () => SUBPROTOCOL,
    };
    this.#server = new WebSocketServer(limits);
    // An invalid handshake. ws itself would return an HTML page.
    this.#server.on('wsClientError', (error, socket) => {
      this.#metrics.add('logdrive_connections_refused_total', 1, { face: 'ws' });
      refuse(socket, new LogError('INVALID', error.message), 400);
    });
  }

  get sessions(): ReadonlySet<Session> {
    return this.#sessions;
  }

  /**
   * An upgrade request of the HTTP server.
   * @param full The response to HELLO if the node is full. Browsers would not show the status of a refused upgrade.
   */
  onUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer, full?: LogError): void {
    const refusal = this.#refusal(request);
    const broker = this.#broker();
    if (refusal !== undefined || broker === undefined) {
      const { error, status } = refusal ?? { error: new LogError('NO_LEADER', 'this node is recovering'), status: 503 };
      this.#metrics.add('logdrive_connections_refused_total', 1, { face: 'ws' });
      refuse(socket, error, status);
      return;
    }
    this.#server.handleUpgrade(request, socket, head, (webSocket) =>
      this.#onOpen(webSocket, socket as Socket, request.headers, full ?? broker),
    );
  }

  /**
   * Sends GOAWAY to one client after the other, because each connects to another node at once. Resolves when it was
   * sent to all.
   * @param limitMs The time limit for all clients together, however many there are.
   */
  async goAway(reason: string, limitMs: number): Promise<void> {
    const { clock, timers } = this.#env;
    const sessions = [...this.#sessions];
    const stepMs = Math.min(GOAWAY_STEP_MS, limitMs / sessions.length);
    const beganMs = clock.monotonicMs();
    for (const [at, session] of sessions.entries()) {
      const waitMs = beganMs + at * stepMs - clock.monotonicMs();
      if (waitMs >= 1) await sleep(timers, waitMs);
      session.goAway(reason, 0);
    }
  }

  /** Ends every session once what it waits for is answered, but not later than in CLOSE_MS. */
  close(): void {
    const reason = 'the node is stopping';
    for (const session of [...this.#sessions]) session.leave(reason);
    this.#env.timers.after(CLOSE_MS, () => {
      for (const session of [...this.#sessions]) session.close(CLOSE_CODES.goingAway, reason);
    });
    this.#server.close();
  }

  #refusal(request: IncomingMessage): { readonly error: LogError; readonly status: number } | undefined {
    const refuse = (status: number, error: LogError) => ({ status, error });
    const path = (request.url ?? '').split('?', 1)[0];
    if (path !== WS_PATH) return refuse(404, httpError(404, `WebSockets are at ${WS_PATH}`));
    const problem = originProblem(this.#options.origin, request.headers, request.socket instanceof TLSSocket);
    if (problem !== undefined) return refuse(403, new LogError('FORBIDDEN', problem));
    const offered = (request.headers['sec-websocket-protocol'] ?? '').split(',').map((name) => name.trim());
    if (!offered.includes(SUBPROTOCOL)) {
      return refuse(400, new LogError('UNSUPPORTED', `the WebSocket subprotocol must be ${SUBPROTOCOL}`));
    }
    return undefined;
  }

  #onOpen(webSocket: WebSocket, socket: Socket, headers: IncomingHttpHeaders, broker: BrokerApi | LogError): void {
    const face = this.#options.face;
    this.#metrics.add('logdrive_connections_total', 1, { face });
    const onPart = (bytes: number): void => {
      this.#halfSent.set(socket, bytes);
      this.#options.unknownCallers?.onPart(socket, bytes);
    };
    const client = new WsSocket(webSocket, socket, this.#env.timers, onPart);
    const identity = identityOf(socket, 'websocket');
    const { unknownCallers } = this.#options;
    const login: SessionClient['login'] = (token) => {
      if (broker instanceof LogError) throw broker;
      unknownCallers?.pause(socket);
      const known = broker.login(credentialOf(identity, headers, token));
      const forget = (): void => unknownCallers?.forget(socket);
      // The session reports a refusal.
      if (known instanceof Promise) known.then(forget, () => undefined);
      else forget();
      return known;
    };
    const onQuotaFull = (user: string): void => {
      for (const other of this.#sessions) if (other.user === user) other.probe();
    };
    const session = new Session(
      client,
      { identity, login, onQuotaFull },
      this.#env,
      this.#metrics,
      this.#options,
      () => {
        this.#sessions.delete(session);
        this.#metrics.set('logdrive_connections', this.#sessions.size, { face });
      },
    );
    this.#sessions.add(session);
    this.#metrics.set('logdrive_connections', this.#sessions.size, { face });
  }
}

/** The last message of any socket. Readers at the tail get the same one in turn, so they share its WebSocket frame. */
const lastSent: Record<'chunks' | 'frame', readonly Uint8Array[]> = { chunks: [], frame: [] };

class WsSocket implements ClientSocket {
  events: ClientSocketEvents | undefined;
  readonly #webSocket: WebSocket;
  readonly #socket: Socket;
  readonly #writer: CoalescingWriter;
  /** The bytes received of an incomplete message. */
  #halfBytes = 0;
  /** The bytes that come now complete a message. */
  #isWhole = false;

  /** @param onPart Called with the bytes received of a message that is not whole, or 0. */
  constructor(webSocket: WebSocket, socket: Socket, timers: Timers, onPart: (bytes: number) => void) {
    this.#webSocket = webSocket;
    this.#socket = socket;
    this.#writer = new CoalescingWriter(socket, timers, () => this.events?.onDrain());
    webSocket.on('message', (data, isBinary) => {
      this.#isWhole = true;
      if (isBinary) this.events?.onMessage(data as Buffer);
      else this.events?.onForeign('messages are binary; this one was text');
    });
    readWholeFrames(socket, 'client', (bytes) => {
      this.#isWhole = true;
      this.events?.onMessage(bytes);
    });
    // This runs after the reader of frames, which has delivered the messages that the bytes complete.
    socket.on('data', (bytes) => {
      const before = this.#halfBytes;
      this.#halfBytes = this.#isWhole ? 0 : this.#halfBytes + bytes.length;
      this.#isWhole = false;
      if (this.#halfBytes !== before) onPart(this.#halfBytes);
      this.events?.onBytes();
    });
    // What ws found wrong (framing, size) it has answered with a close code of its own; 'close' follows.
    webSocket.on('error', () => undefined);
    webSocket.on('close', () => this.events?.onClose());
    socket.on('drain', () => this.events?.onDrain());
  }

  get queuedBytes(): number {
    return this.#writer.queuedBytes;
  }

  get deliveredBytes(): number {
    return this.#socket.bytesWritten - this.#socket.writableLength;
  }

  send(chunks: readonly Uint8Array[], isAlone = false): void {
    if (this.#webSocket.readyState !== this.#webSocket.OPEN) return;
    if (chunks !== lastSent.chunks) {
      lastSent.chunks = chunks;
      lastSent.frame = frameOf(chunks);
    } else if (lastSent.frame.length > 1) lastSent.frame = joinSmallChunks(lastSent.frame);
    const { frame } = lastSent;
    if (isAlone && frame.length === 1 && this.#writer.queuedBytes === 0) this.#socket.write(frame[0]!);
    else this.#writer.push(...frame);
  }

  pause(): void {
    this.#webSocket.pause();
  }

  resume(): void {
    this.#webSocket.resume();
  }

  close(code: number, reason: string): void {
    // A paused socket would never see the answer to the close frame.
    this.#webSocket.resume();
    this.#writer.flush();
    // A reason is at most 123 bytes (RFC 6455, 5.5); ours are short and ASCII.
    this.#webSocket.close(code, reason.slice(0, 120));
  }

  abort(): void {
    this.#webSocket.terminate();
  }
}

function frameOf(chunks: readonly Uint8Array[]): readonly Uint8Array[] {
  const bytes = chunks.reduce((sum, chunk) => sum + chunk.byteLength, 0);
  const isCopied = bytes <= COPIED_BYTES_MAX;
  const first = Buffer.allocUnsafe(frameHeadBytes(bytes) + (isCopied ? bytes : 0));
  const payloadAt = writeFrameHead(first, bytes);
  if (!isCopied) return [first, ...chunks];
  copyChunks(chunks, first, payloadAt);
  return [first];
}

function refuse(socket: Duplex, error: LogError, status: number): void {
  socket.on('error', () => socket.destroy());
  // No timeout applies to this socket any more, and a client could keep its side open for ever.
  const { headers, ...problem } = problemOf(error, status);
  const answer = { ...problem, headers: { ...headers, 'sec-websocket-version': VERSIONS } };
  socket.end(rawAnswer(answer, STATUS_CODES[status] ?? ''), () => socket.destroy());
}
