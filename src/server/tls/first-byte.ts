/**
 * One port for TLS and plain connections. The first byte decides: a TLS connection begins with 0x16, HTTP with
 * a letter, and the protocol between nodes with `L`.
 *
 * The server of the port accepts all of them itself, so that its limit of connections, its 'drop' events and its
 * close() count each one. Its 'connection' listeners receive a connection when the first byte has arrived or the
 * handshake is complete.
 */
import { constants } from 'node:crypto';
import type { Server, Socket } from 'node:net';
import { createServer, DEFAULT_CIPHERS, type TLSSocket, type TlsOptions, type Server as TlsServer } from 'node:tls';
import type { Env, TimerHandle } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { endOfTick } from '../../base/waits.ts';
import { addressesOf } from '../socket/identity.ts';
import type { UnknownCallers } from '../socket/unknown-callers.ts';
import type { Certificate } from './certificate.ts';
import type { Certificates, TlsPort } from './certificates.ts';

const TLS_HANDSHAKE = 0x16;
/**
 * New connections get this much time per event-loop tick, and the rest wait. Each handshake takes milliseconds, and
 * after the loss of a node all its clients arrive at once. Flushes and heartbeats must not wait for a thousand of them.
 */
const TURN_MS = 2;
/** This cipher needs the least CPU time, and every TLS 1.3 client supports it. */
const FIRST_CIPHER = 'TLS_AES_128_GCM_SHA256';
const CIPHERS = [FIRST_CIPHER, ...DEFAULT_CIPHERS.split(':').filter((name) => name !== FIRST_CIPHER)].join(':');

export interface PortOptions {
  readonly port: TlsPort | 'kafka';
  /** undefined: the port has no TLS. */
  readonly certificates: Certificates | undefined;
  /** Versions, ALPN, and whether clients show a certificate. */
  readonly tls: Pick<TlsOptions, 'minVersion' | 'ALPNProtocols' | 'requestCert' | 'rejectUnauthorized'>;
  /** Time limit for the first byte and the handshake together. */
  readonly deadlineMs: number;
  /** Gets connections whose client chose `h2`, which `tls` must offer. */
  readonly serveHttp2?: (socket: TLSSocket) => void;
  /** Ends a plain connection on a port that accepts TLS alone. undefined: the port accepts both. */
  readonly refusePlain: ((socket: Socket) => void) | undefined;
  /** Also limits the connections that no listener has received yet. */
  readonly unknownCallers?: UnknownCallers | undefined;
  /** Called for each step in opening a connection. */
  readonly onStep?: () => void;
  /** A handshake failed; the socket is closed. */
  readonly onFailed: (error: Error, socket: TLSSocket) => void;
}

/** A connection that no listener has received yet. */
interface Pending {
  readonly socket: Socket;
  readonly deadline: TimerHandle;
}

export class TlsOrPlain {
  readonly #env: Env;
  readonly #metrics: Metrics;
  readonly #options: PortOptions;
  readonly #server: Server;
  readonly #listeners: readonly ((socket: Socket) => void)[];
  readonly #tls: TlsServer | undefined;
  /** Pending connections are keyed by addressesOf(), because node:tls wraps each one in a socket of its own. */
  readonly #pending = new Map<string, Pending>();
  /** The work that waits for its share of an event-loop tick. */
  readonly #waiting: (() => void)[] = [];
  #isBeginning = false;
  #plainCount = 0;

  /** @param server Has all its 'connection' listeners. */
  constructor(env: Env, metrics: Metrics, server: Server, options: PortOptions) {
    this.#env = env;
    this.#metrics = metrics;
    this.#options = options;
    this.#server = server;
    this.#listeners = server.listeners('connection') as ((socket: Socket) => void)[];
    server.removeAllListeners('connection');
    this.#tls = options.certificates === undefined ? undefined : this.#tlsServer(options.certificates);
    server.on('connection', (socket) => {
      if (this.#tls === undefined) this.inTurn(socket, () => this.#servePlain(socket));
      else this.#awaitFirstByte(socket, this.#tls);
    });
    this.#countPlain(0);
  }

  /** Gives a connection to the listeners of the server. */
  serve(socket: Socket): void {
    for (const listener of this.#listeners) listener.call(this.#server, socket);
  }

  /** Closes the connections that no listener has received yet. */
  closePending(): void {
    for (const { socket } of this.#pending.values()) socket.destroy();
  }

  #tlsServer(certificates: Certificates): TlsServer {
    const { tls, onFailed, serveHttp2 } = this.#options;
    const server = createServer(tls);
    certificates.use((certificate) => server.setSecureContext(this.#contextOf(certificate)));
    server.on('secureConnection', (socket) => {
      this.#settle(addressesOf(socket));
      if (socket.alpnProtocol === 'h2') serveHttp2!(socket);
      else this.serve(socket);
    });
    server.on('tlsClientError', onFailed);
    return server;
  }

  #contextOf({ cert, key, ca }: Certificate): TlsOptions {
    const { minVersion, requestCert } = this.#options.tls;
    return {
      cert,
      key,
      // An empty list keeps node:tls from loading all public CAs, and from looking for an issuer in each
      // handshake.
      ca: requestCert === true ? ca : [],
      minVersion,
      ciphers: CIPHERS,
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
    };
  }

  #awaitFirstByte(socket: Socket, tls: TlsServer): void {
    const addresses = addressesOf(socket);
    const deadline = this.#env.timers.after(this.#options.deadlineMs, () => socket.destroy());
    this.#pending.set(addresses, { socket, deadline });
    this.#options.unknownCallers?.add(socket);
    socket.once('close', () => this.#settle(addresses));
    const { refusePlain = (plain: Socket) => this.#servePlain(plain) } = this.#options;
    const end = (): void => void socket.destroy();
    const onReadable = (): void => {
      const bytes: Buffer | null = socket.read();
      if (bytes === null) return;
      socket.off('readable', onReadable).off('end', end).off('error', end);
      socket.unshift(bytes);
      this.#options.unknownCallers?.pause(socket);
      this.inTurn(socket, () => {
        if (bytes[0] === TLS_HANDSHAKE) {
          // A client that refuses the certificate just ends its side.
          socket.allowHalfOpen = false;
          this.#options.unknownCallers?.resume(socket);
          tls.emit('connection', socket);
          return;
        }
        this.#settle(addresses);
        refusePlain(socket);
      });
    };
    socket.on('readable', onReadable).on('end', end).on('error', end);
  }

  /** Calls `begin` in this event-loop tick or a later one, unless the connection is closed by then. */
  inTurn(socket: Socket, begin: () => void): void {
    const end = (): void => void socket.destroy();
    socket.on('error', end);
    this.#waiting.push(() => {
      socket.off('error', end);
      if (!socket.destroyed) begin();
    });
    if (!this.#isBeginning) void this.#beginWaiting();
  }

  async #beginWaiting(): Promise<void> {
    const { clock, timers } = this.#env;
    this.#isBeginning = true;
    while (this.#waiting.length > 0) {
      const endMs = clock.monotonicMs() + TURN_MS;
      do {
        this.#options.onStep?.();
        this.#waiting.shift()!();
        // Continues when the bytes that have arrived are handled, which is the work.
        await undefined;
      } while (this.#waiting.length > 0 && clock.monotonicMs() < endMs);
      // Connections that arrive within the same tick wait for the next one too.
      await endOfTick(timers);
    }
    this.#isBeginning = false;
  }

  #servePlain(socket: Socket): void {
    this.#countPlain(1);
    socket.once('close', () => this.#countPlain(-1));
    this.serve(socket);
  }

  #countPlain(change: number): void {
    this.#plainCount += change;
    this.#metrics.set('logdrive_plaintext_connections', this.#plainCount, { port: this.#options.port });
  }

  #settle(addresses: string): void {
    const pending = this.#pending.get(addresses);
    if (pending === undefined) return;
    this.#pending.delete(addresses);
    pending.deadline.cancel();
    this.#options.unknownCallers?.forget(pending.socket);
  }
}
