/**
 * Applies node/outages.ts to HTTP. A connection that is asked to leave stops its long polls, and ends after its next
 * unserved request. It is not closed while idle, because a request on its way would have an unknown outcome.
 */
import type { Socket } from 'node:net';
import type { BrokerApi } from '../../api/index.ts';
import type { OutageWatch } from '../../node/index.ts';
import type { HttpConnection } from './connection.ts';
import type { HttpReply } from './exchange.ts';
import { LocalSocket } from './local-socket.ts';
import { isForEvents } from './routes.ts';

export class Turnover {
  /** The long polls of each TCP connection that is watched. */
  readonly #polls = new WeakMap<Socket, Set<HttpConnection>>();
  /** The connections that were asked to leave. */
  readonly #asked = new WeakMap<Socket, OutageWatch>();
  readonly #due = new WeakSet<Socket>();

  /** @param broker Undefined while the node starts. A later request then begins the watch. */
  watch(socket: Socket, broker: BrokerApi | undefined): void {
    const carrier = carrierOf(socket);
    if (broker === undefined || carrier.destroyed || this.#polls.has(carrier)) return;
    const polls = new Set<HttpConnection>();
    this.#polls.set(carrier, polls);
    const leave = (): void => {
      this.#asked.set(carrier, watch);
      for (const poll of polls) poll.endWaits();
    };
    const watch = broker.watchOutages({ isMovable: true, leave });
    carrier.once('close', watch.stop);
  }

  /** Called when a response begins, and when it ends: an event stream may have begun before the outage. */
  onResponse({ request, isUnserved }: HttpReply): void {
    const { socket } = request.raw;
    if (this.#isAsked(socket) && (isUnserved || isForEvents(request))) this.#due.add(carrierOf(socket));
  }

  /** Whether the connection must end after the responses in flight. */
  isDue(socket: Socket): boolean {
    return this.#due.has(carrierOf(socket));
  }

  /** Registers a long poll once it has its signal. Returns the function to call at its end. */
  addPoll(socket: Socket, connection: HttpConnection): () => void {
    if (this.#isAsked(socket)) connection.endWaits();
    const polls = this.#polls.get(carrierOf(socket))?.add(connection);
    return () => polls?.delete(connection);
  }

  #isAsked(socket: Socket): boolean {
    return this.#asked.get(carrierOf(socket))?.isUnready() === true;
  }
}

function carrierOf(socket: Socket): Socket {
  return socket instanceof LocalSocket ? socket.carrier : socket;
}
