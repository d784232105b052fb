/**
 * Enforces `limits.connectionsMax` on all client ports together, or the lower limit that the open files allow. A few
 * connections above the limit stay open briefly, so that their clients learn that the node is full. A dropped
 * connection would look like a dead node.
 *
 * Each long poll over HTTP/1.1 occupies a connection. While there are such polls, other requests have a reserve beyond
 * the limit, so that workers can still connect. That reserve needs files too, so it lowers a limit that files set.
 */
import type { Server, Socket } from 'node:net';
import type { Timers } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { LogError } from '../../protocol/index.ts';
import type { OpenFiles } from '../open-files.ts';
import { addressesOf } from './identity.ts';

/** Further connections are dropped without a response. */
export const EXCESS_CONNECTIONS_MAX = 32;
/** How long an excess connection stays open at most. */
const EXCESS_MS = 5_000;
const RETRY_MS = 1_000;
/** The largest reserve, as a fraction of the limit. */
const RESERVE_SHARE = 0.1;

export class ConnectionLimit {
  readonly #timers: Timers;
  readonly #metrics: Metrics;
  readonly #connectionsMax: number;
  /** The excess connections, keyed by addressesOf(), because TLS and HTTP/2 wrap a connection in their own sockets. */
  readonly #excess = new Set<string>();
  readonly #reserveMax: number;
  readonly #files: Pick<OpenFiles, 'connectionsMax'>;
  #admitted = 0;
  #longPolls = 0;

  constructor(timers: Timers, metrics: Metrics, connectionsMax: number, files: Pick<OpenFiles, 'connectionsMax'>) {
    this.#files = files;
    this.#timers = timers;
    this.#metrics = metrics;
    this.#connectionsMax = connectionsMax;
    this.#reserveMax = Math.ceil(connectionsMax * RESERVE_SHARE);
  }

  /** The configured limit with the current reserve. Files do not lower it, because HTTP/2 requests need none. */
  get max(): number {
    return this.#connectionsMax + Math.min(this.#longPolls, this.#reserveMax);
  }

  /** The limit without the reserve. */
  get #limit(): number {
    const room = this.#files.connectionsMax;
    return Math.min(this.#connectionsMax, room - Math.min(this.#longPolls, Math.floor(room * RESERVE_SHARE)));
  }

  get isFull(): boolean {
    return this.#admitted >= this.#limit;
  }

  get usedRatio(): number {
    return Math.max(this.#admitted / this.#limit, this.#longPolls / this.#connectionsMax);
  }

  /** Tells a refused client which limit was reached. */
  get refusal(): string {
    const limit = this.#limit;
    const source = limit < this.#connectionsMax ? 'its limit on open files, ulimit -n' : 'limits.connectionsMax';
    return `This node is full: it accepts at most ${limit} connections (${source}).`;
  }

  /** Counts the TCP connections that the server accepts from now on. */
  guard(server: Server): void {
    server.prependListener('connection', (socket) => this.#add(socket));
  }

  /** The error for the requests of an excess connection; undefined for an admitted one. */
  refusalOf(socket: Socket): LogError | undefined {
    if (this.#excess.size === 0 || !this.#excess.has(addressesOf(socket))) return undefined;
    return this.#fullError();
  }

  /** @returns the function that ends the long poll, or the error that keeps it out of the reserve. */
  admitLongPoll(): (() => void) | LogError {
    if (this.#admitted > this.#limit || this.#longPolls >= this.#connectionsMax) return this.#fullError();
    this.#longPolls++;
    return () => void this.#longPolls--;
  }

  #fullError(): LogError {
    return new LogError('OVERLOADED', this.refusal, { details: { retryAfterMs: RETRY_MS } });
  }

  /** Counts a connection until it closes, unless the limit is reached. */
  admit(socket: Socket): boolean {
    if (this.#admitted >= Math.min(this.max, this.#files.connectionsMax)) return false;
    this.#admitted++;
    socket.once('close', () => this.#admitted--);
    return true;
  }

  #add(socket: Socket): void {
    if (this.admit(socket)) return;
    this.#metrics.add('logdrive_connections_refused_total', 1, { face: 'http' });
    if (this.#excess.size >= EXCESS_CONNECTIONS_MAX) {
      socket.destroy();
      return;
    }
    const addresses = addressesOf(socket);
    const deadline = this.#timers.after(EXCESS_MS, () => socket.destroy());
    this.#excess.add(addresses);
    socket.once('close', () => {
      deadline.cancel();
      this.#excess.delete(addresses);
    });
  }
}
