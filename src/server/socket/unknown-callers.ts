/**
 * Limits what connections can use before their caller is known, on a node that needs tokens. A client sends its token
 * at once; thousands of connections that send nothing, or something else, would use up memory and descriptors.
 *
 * Silence is counted in ticks, each after the node has read what had arrived. So a busy node, to which thousands of
 * clients return at the same time, does not close connections whose messages it has yet to read.
 */
import type { Socket } from 'node:net';
import type { TimerHandle, Timers } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { UNKNOWN_CALLER_BYTES_MAX, UNKNOWN_CALLER_MS, UNKNOWN_CALLERS_MAX } from '../../protocol/index.ts';

const TICK_MS = 250;
const SILENT_TICKS_MAX = UNKNOWN_CALLER_MS / TICK_MS;
/** The limit that applies while there are too many unknown callers. */
const SILENT_TICKS_MAX_OF_MANY = 4;

export class UnknownCallers {
  readonly #metrics: Metrics;
  readonly #countMax: number;
  readonly #ticker: TimerHandle;
  #ticks = 0;
  /** The tick since which the node has waited for each socket, or undefined while it does not; oldest socket first. */
  readonly #waitingSince = new Map<Socket, number | undefined>();

  constructor(timers: Pick<Timers, 'every' | 'soon'>, metrics: Metrics, countMax: number = UNKNOWN_CALLERS_MAX) {
    this.#metrics = metrics;
    this.#countMax = countMax;
    this.#ticker = timers.every(TICK_MS, () => timers.soon(() => this.#tick()));
  }

  add(socket: Socket): void {
    this.#waitingSince.set(socket, this.#ticks);
    socket.once('close', () => this.forget(socket));
  }

  /** The node works on what the connection has sent. */
  pause(socket: Socket): void {
    if (this.#waitingSince.has(socket)) this.#waitingSince.set(socket, undefined);
  }

  /** The node waits for the connection to send something, from now on. */
  resume(socket: Socket): void {
    if (this.#waitingSince.has(socket)) this.#waitingSince.set(socket, this.#ticks);
  }

  /** The caller is known. */
  forget(socket: Socket): void {
    this.#waitingSince.delete(socket);
  }

  /** @param bytes The bytes received of an incomplete message. */
  onPart(socket: Socket, bytes: number): void {
    if (bytes > UNKNOWN_CALLER_BYTES_MAX && this.#waitingSince.has(socket)) this.#close(socket);
  }

  /** The node stops. */
  close(): void {
    this.#ticker.cancel();
  }

  #tick(): void {
    this.#ticks++;
    for (const [socket, since = this.#ticks] of this.#waitingSince) {
      const isMany = this.#waitingSince.size > this.#countMax;
      if (this.#ticks - since > (isMany ? SILENT_TICKS_MAX_OF_MANY : SILENT_TICKS_MAX)) this.#close(socket);
    }
  }

  #close(socket: Socket): void {
    this.forget(socket);
    this.#metrics.add('logdrive_connections_refused_total', 1, { face: 'http' });
    socket.destroy();
  }
}
