/**
 * HTTP/2 on the client port. Browsers open six connections of HTTP/1.1 to a host, so six event streams would block a
 * page; over HTTP/2 they share one connection.
 *
 * Each request is handed to the HTTP/1.1 server over a connection within the process. So it has the limits, quotas,
 * answers and draining of every other request. WebSockets stay on HTTP/1.1: browsers ask for it then.
 */
import http, { type ClientRequest, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http';
import { constants as h2, performServerHandshake, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { UnknownCallers } from '../socket/unknown-callers.ts';
import { LocalSocket } from './local-socket.ts';
import { encodedUrl } from './values.ts';

/** Concurrent requests per connection. RFC 9113 (6.5.2) recommends at least this many. */
const REQUESTS_MAX = 100;
/** What a client may send in one round trip: of a request, which is also what a stalled one buffers, and in all. */
const REQUEST_WINDOW_BYTES = 1024 * 1024;
const CONNECTION_WINDOW_BYTES = 16 * REQUEST_WINDOW_BYTES;
/**
 * Node.js resets new requests while the unsent responses of their connection exceed this many megabytes. Its default
 * of 10 is less than three pages of records. REQUESTS_MAX bounds that memory already.
 */
const SESSION_MEGABYTES_MAX = 32 * REQUESTS_MAX;
const END_STREAM = h2.NGHTTP2_FLAG_END_STREAM;
/** These headers belong to an HTTP/1.1 connection, and HTTP/2 forbids them. */
const HOP_HEADERS = ['connection', 'keep-alive', 'proxy-connection', 'transfer-encoding', 'upgrade'];

export interface Http2Options {
  readonly headerBytesMax: number;
  /** How long a request may go without a byte. */
  readonly idleMs: number;
  /** How long a connection may go without a request. */
  readonly keptMs: number;
  /** The limit of open requests of all connections together. */
  requestsMax(): number;
  readonly unknownCallers: UnknownCallers | undefined;
  /** Gives a connection to the HTTP/1.1 server. */
  serve(socket: Socket): void;
  /** Whether the client must open a new connection for its next request. */
  mustLeave(socket: Socket): boolean;
  onRefused(): void;
}

export class Http2Connections {
  readonly #options: Http2Options;
  readonly #sessions = new Set<ServerHttp2Session>();
  #requests = 0;

  constructor(options: Http2Options) {
    this.#options = options;
  }

  /** @param socket The connection of a client that chose `h2` in its TLS handshake. */
  accept(socket: TLSSocket): void {
    const { headerBytesMax, keptMs, unknownCallers } = this.#options;
    const settings = {
      maxConcurrentStreams: REQUESTS_MAX,
      maxHeaderListSize: headerBytesMax,
      enablePush: false,
      initialWindowSize: REQUEST_WINDOW_BYTES,
    };
    const session = performServerHandshake(socket, { settings, maxSessionMemory: SESSION_MEGABYTES_MAX });
    session.setLocalWindowSize(CONNECTION_WINDOW_BYTES);
    let open = 0;
    unknownCallers?.add(socket);
    this.#sessions.add(session);
    session.once('close', () => this.#sessions.delete(session));
    session.setTimeout(keptMs, () => session.close());
    // The client went away, or broke the protocol. The session closes by itself.
    session.on('error', () => undefined);
    session.on('stream', (stream, headers, flags) => {
      stream.on('error', () => undefined);
      if (this.#requests >= this.#options.requestsMax()) {
        this.#options.onRefused();
        stream.close(h2.NGHTTP2_REFUSED_STREAM);
        return;
      }
      this.#requests++;
      open++;
      unknownCallers?.pause(socket);
      stream.once('close', () => {
        this.#requests--;
        open--;
        if (open === 0) unknownCallers?.resume(socket);
        if (this.#options.mustLeave(socket)) session.close();
      });
      this.#forward(stream, headers, (flags & END_STREAM) === 0, socket);
    });
  }

  /** Clients go on over other connections. What they have sent is answered first. */
  goAway(): void {
    for (const session of this.#sessions) session.close();
  }

  destroy(): void {
    for (const session of this.#sessions) session.destroy();
  }

  #forward(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, hasBody: boolean, socket: TLSSocket): void {
    const [client, server] = LocalSocket.pair(socket, stream);
    stream.once('close', () => client.destroy());
    stream.setTimeout(this.#options.idleMs, () => stream.close(h2.NGHTTP2_CANCEL));
    let request: ClientRequest;
    try {
      request = http.request({
        createConnection: () => client,
        method: String(headers[':method']),
        path: encodedUrl(String(headers[':path'])),
        headers: requestHeaders(headers, hasBody),
        setHost: false,
      });
    } catch {
      // The request has a character that HTTP/1.1 does not allow.
      stream.close(h2.NGHTTP2_PROTOCOL_ERROR);
      return;
    }
    // The server takes any stream for a connection.
    this.#options.serve(server as unknown as Socket);
    // A stream that the client has reset, or that took too long, is closed before it is destroyed.
    request.on('continue', () => {
      if (!stream.closed) stream.additionalHeaders({ ':status': 100 });
    });
    request.on('response', (response) => {
      if (stream.closed) return;
      stream.respond({ ':status': response.statusCode, ...responseHeaders(response.headers) });
      response.on('error', () => stream.close(h2.NGHTTP2_INTERNAL_ERROR));
      // The client need not send the rest of a body that was refused. A stream whose data nobody reads would stay.
      stream.once('finish', () => {
        stream.unpipe().resume();
        // A response without content finishes before its headers are sent, and a reset would overtake them.
        if (hasBody && !stream.readableEnded) stream.close(h2.NGHTTP2_NO_ERROR);
      });
      response.pipe(stream);
    });
    request.on('error', () => {
      // The node has closed the connection without an answer.
      if (!stream.headersSent) stream.close(h2.NGHTTP2_CANCEL);
    });
    if (!hasBody) {
      request.end();
      return;
    }
    stream.pipe(request, { end: false });
    // Node also ends a stream that was reset or lost its connection. A part of a body must not pass for the whole.
    stream.once('end', () => (stream.closed ? client.destroy() : request.end()));
  }
}

function requestHeaders(
  { ':authority': authority, ...headers }: IncomingHttpHeaders,
  hasBody: boolean,
): OutgoingHttpHeaders {
  const own = Object.entries(headers).filter(([name]) => !name.startsWith(':') && !HOP_HEADERS.includes(name));
  return {
    ...Object.fromEntries(own),
    // The :authority header replaces Host (RFC 9113, 8.3.1).
    ...(authority !== undefined && { host: String(authority) }),
    // Node adds it for some methods alone. The body of a DELETE would be taken for another request.
    ...(hasBody && headers['content-length'] === undefined && { 'transfer-encoding': 'chunked' }),
  };
}

function responseHeaders(headers: IncomingHttpHeaders): OutgoingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !HOP_HEADERS.includes(name)));
}
