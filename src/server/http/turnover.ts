/**
 * Applies node/outages.ts to HTTP. A connection that is asked to leave stops its long polls, and ends after its next
 * response. It is not closed while idle, because a request on its way would have an unknown outcome.
 */
import type { Socket } from 'node:net';
import type { BrokerApi } from '../../api/index.ts';
import type { HttpConnection } from './connection.ts';
import { LocalSocket } from './local-socket.ts';

export class Turnover {
  /** The long polls of each TCP connection that is watched. */
  readonly #polls = new WeakMap<Socket, Set<HttpConnection>>();
  readonly #due = new WeakSet<Socket>();

  /** @param broker Undefined while the node starts. A later request then begins the watch. */
  watch(socket: Socket, broker: BrokerApi | undefined): void {
    const carrier = carrierOf(socket);
    if (broker === undefined || carrier.destroyed || this.#polls.has(carrier)) return;
    const polls = new Set<HttpConnection>();
    this.#polls.set(carrier, polls);
    const leave = (): void => {
      this.#due.add(carrier);
      for (const poll of polls) poll.endWaits();
    };
    carrier.once('close', broker.watchOutages({ isMovable: true, leave }).stop);
  }

  isDue(socket: Socket): boolean {
    return this.#due.has(carrierOf(socket));
  }

  /** Registers a long poll before it waits. Returns the function to call at its end. */
  addPoll(socket: Socket, connection: HttpConnection): () => void {
    if (this.isDue(socket)) connection.stopWaiting();
    const polls = this.#polls.get(carrierOf(socket))?.add(connection);
    return () => polls?.delete(connection);
  }
}

function carrierOf(socket: Socket): Socket {
  return socket instanceof LocalSocket ? socket.carrier : socket;
}
