/**
 * Sends the requests of webhooks, over connections that are kept for the next ones. For each new connection the name of
 * the host is resolved once, its addresses are checked, and one of these is dialled. Redirects are not followed.
 */
import http, {
  type ClientRequestArgs,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
} from 'node:http';
import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { onAbort } from '../connection/on-abort.ts';
import { hostOf, isPublic, normalHost } from './addresses.ts';
import type { Network } from './network.ts';

export interface Post {
  readonly url: URL;
  readonly headers: OutgoingHttpHeaders;
  readonly body: Uint8Array;
  readonly signal: AbortSignal;
}

export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** Resolves when the rest of the answer, which does not matter, has ended in any way. */
  readonly ended: Promise<void>;
}

/** How much of a response body is read and discarded. */
const BODY_BYTES_MAX = 64 * 1024;
/** The maximum number of responses that have a status but have not ended; the oldest ones are cut off. */
const UNENDED_MAX = 100;
const IDLE_MS = 60_000;
/** Firewalls refuse requests without these two. */
const SENDER_HEADERS = { 'user-agent': 'logdrive-webhook', accept: '*/*' };

export class Sender extends http.Agent {
  readonly #network: Network;
  readonly #isTls: boolean;
  /** Hosts and addresses that may be called although they are not public. */
  readonly #allowed: ReadonlySet<string>;
  readonly #unended = new Set<IncomingMessage>();

  constructor(
    network: Network,
    { isTls, allowed }: { readonly isTls: boolean; readonly allowed: ReadonlySet<string> },
  ) {
    super({ keepAlive: true, timeout: IDLE_MS });
    this.#network = network;
    this.#isTls = isTls;
    this.#allowed = allowed;
  }

  override createConnection(
    { host, port }: ClientRequestArgs,
    callback: (error: Error | null, connection: Duplex) => void,
  ): undefined {
    this.#connect(host!, Number(port)).then(
      (connection) => callback(null, connection),
      (error: Error) => callback(error, undefined as unknown as Duplex),
    );
  }

  /** Resolves when the status has arrived. @throws Error if none does. */
  post(post: Post): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const { url, headers, body, signal } = post;
      // A request that has no connection yet does not end with its signal.
      const offSignal = onAbort(signal, () => reject(signal.reason));
      // request() is not imported by name, because OpenTelemetry patches the module's property to add the trace.
      const sent = http.request({
        agent: this,
        method: 'POST',
        host: hostOf(url),
        port: url.port || (this.#isTls ? 443 : 80),
        path: `${url.pathname}${url.search}`,
        headers: { ...SENDER_HEADERS, host: url.host, 'content-length': body.byteLength, ...headers },
        signal,
      });
      let hasStatus = false;
      sent.on('response', (response) => {
        hasStatus = true;
        offSignal();
        resolve({ status: response.statusCode!, headers: response.headers, ended: this.#skip(response) });
      });
      sent.on('error', (error: NodeJS.ErrnoException) => {
        offSignal();
        // The host closed a kept-alive connection just as it was reused.
        if (sent.reusedSocket && error.code === 'ECONNRESET' && !hasStatus) resolve(this.post(post));
        else reject(error);
      });
      sent.end(body);
    });
  }

  /** Reads an answer to its end, so that its connection can be used again. */
  #skip(response: IncomingMessage): Promise<void> {
    const unended = this.#unended.add(response);
    const [oldest] = unended;
    if (unended.size > UNENDED_MAX) oldest?.destroy();
    let bytes = 0;
    response.on('data', (chunk: Uint8Array) => {
      bytes += chunk.byteLength;
      if (bytes > BODY_BYTES_MAX) response.destroy();
    });
    response.on('error', () => undefined);
    return new Promise((resolve) => {
      response.on('close', () => {
        unended.delete(response);
        resolve();
      });
    });
  }

  async #connect(host: string, port: number): Promise<Duplex> {
    const addresses = isIP(host) === 0 ? await this.#network.resolve(host) : [host];
    if (addresses.length === 0) throw new Error(`${host} has no address`);
    const refused = addresses.find((address) => !this.#mayCall(host, address));
    if (refused !== undefined) throw new Error(`${host} has the address ${refused}, which is not public`);
    const socket = await this.#network.dial({ host, port, addresses });
    if (!this.#isTls) return socket;
    return connectTls({ socket, host, ...(isIP(host) === 0 && { servername: host }), ALPNProtocols: ['http/1.1'] });
  }

  #mayCall(host: string, address: string): boolean {
    return isPublic(address) || this.#allowed.has(host) || this.#allowed.has(normalHost(address) ?? address);
  }
}
