/**
 * SocketLike on the `ws` package; the only file of the client that uses it.
 *
 * A client must mask every byte that it sends, which costs most of the processor time of a transfer. Masks protect
 * proxies from crafted content. The loopback interface has no proxies, and with TLS they see no content. So there the
 * mask is zero, and both sides skip the work.
 *
 * This file frames and masks the messages. `ws` would call its optional dependency `bufferutil`, which the build of
 * Next.js 15 replaces with an empty module. Control frames carry no content of the application, and keep the zero mask.
 */

import { randomInt } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { LookupFunction } from 'node:net';
import type { ConnectionOptions, SecureContext, TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';
import { maskedFrameBytes, writeMaskedFrame } from '../../base/websocket-frame.ts';
import { readWholeFrames } from '../../base/whole-frames.ts';
import { FRAME_BYTES_MAX, SUBPROTOCOL } from '../../protocol/index.ts';
import { isLoopback } from './server-url.ts';
import type { SocketError, SocketLike } from './socket.ts';
import { explainedTlsError } from './tls-node.ts';

/** How long a closing socket waits for the close frame of the node. */
const CLOSE_TIMEOUT_MS = 1_000;
/** Reported by `ws` when a connection ended without a close frame (RFC 6455, 7.1.5). */
const ABNORMAL_CLOSURE = 1006;
const UNSUPPORTED_DATA = 1003;
const SEND_OPTIONS = { binary: true, compress: false };
/** Messages of at least this size are built in reused buffers. */
const REUSED_BYTES_MIN = 64 * 1024;
const BAD_REQUEST = 400;
/** How many characters are kept of an HTTP response that refuses the upgrade. */
const REFUSAL_CHARS_MAX = 10_000;
/** One buffer is kept for the message being sent, and one for the next. */
const BUFFERS_KEPT_MAX = 2;

export function openNodeSocket(url: string, secureContext?: SecureContext, lookup?: LookupFunction): SocketLike {
  return new NodeSocket(url, { secureContext, lookup });
}

/** Accepts only the certificate with this SHA-256 fingerprint, regardless of its CA, host names and expiry. */
export function openPinnedSocket(url: string, fingerprint: string): SocketLike {
  return new NodeSocket(url, { rejectUnauthorized: false }, fingerprint);
}

class NodeSocket implements SocketLike {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: SocketError) => void) | undefined;
  readonly #socket: WebSocket;
  /** The TCP or TLS stream of the WebSocket, after the upgrade. Bun has its own `ws`, which exposes none. */
  #stream: IncomingMessage['socket'] | undefined;
  readonly #hasNoProxies: boolean;
  /** Why the server opened no WebSocket. */
  #refusal: SocketError | undefined;
  /** Free buffers of messages that were sent. */
  readonly #buffers: Buffer[] = [];

  constructor(url: string, tls: ConnectionOptions, fingerprint?: string) {
    this.#hasNoProxies = url.startsWith('wss:') || isLoopback(url);
    const options = {
      perMessageDeflate: false,
      maxPayload: FRAME_BYTES_MAX,
      closeTimeout: CLOSE_TIMEOUT_MS,
      ...tls,
      generateMask: (mask: Buffer): void => void mask.fill(0),
    };
    this.#socket = new WebSocket(url, SUBPROTOCOL, options);
    this.#socket.on('upgrade', ({ socket }) => {
      this.#stream = socket ?? undefined;
      if (fingerprint === undefined) return;
      // The certificate is checked before the first message, which contains the token.
      const { fingerprint256 } = (socket as TLSSocket).getPeerX509Certificate() ?? {};
      if (fingerprint256 === fingerprint) return;
      this.#refusal = Object.assign(new Error('it has another certificate than expected'), { isPermanent: true });
      this.#socket.terminate();
    });
    this.#socket.on('open', () => {
      if (this.#stream !== undefined) readWholeFrames(this.#stream, 'server', (bytes) => this.onMessage?.(bytes));
      this.onOpen?.();
    });
    this.#socket.on('message', (data: Buffer, isBinary: boolean) => {
      if (isBinary) this.onMessage?.(data);
      else this.close(UNSUPPORTED_DATA, 'text messages are not supported');
    });
    this.#socket.on('unexpected-response', (_request, response) => this.#onRefusal(response));
    this.#socket.on('error', (error) => this.onError?.(this.#refusal ?? explainedTlsError(error)));
    this.#socket.on('close', (code, reason) => this.onClose?.(code, reason.toString()));
  }

  #onRefusal(response: IncomingMessage): void {
    let text = '';
    response.setEncoding('utf8');
    // A truncated response still has a status.
    response.on('error', () => {});
    response.on('data', (part: string) => {
      text = (text + part).slice(0, REFUSAL_CHARS_MAX);
    });
    response.on('close', () => {
      const error = new Error(`the server answered ${response.statusCode}${problemIn(text)}`);
      // A 400 is permanent: it answers plain HTTP at a TLS-only port, for example.
      this.#refusal = Object.assign(error, { isPermanent: response.statusCode === BAD_REQUEST });
      this.#socket.terminate();
    });
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedAmount;
  }

  get receivedBytes(): number | undefined {
    return this.#stream?.bytesRead;
  }

  send(chunks: readonly Uint8Array[], isAlone = false): void {
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    const stream = this.#stream;
    if (stream === undefined) {
      this.#socket.send(Buffer.concat(chunks), SEND_OPTIONS);
      return;
    }
    // The chunks are copied into one buffer, which is in use until the operating system has taken all bytes.
    const bytes = chunks.reduce((sum, chunk) => sum + chunk.byteLength, 0);
    const frameBytes = maskedFrameBytes(bytes);
    const reused = bytes < REUSED_BYTES_MIN ? undefined : this.#takeBuffer(frameBytes);
    const frame = reused?.subarray(0, frameBytes) ?? Buffer.allocUnsafe(frameBytes);
    writeMaskedFrame(frame, chunks, bytes, this.#hasNoProxies ? 0 : randomInt(-(2 ** 31), 2 ** 31));
    if (reused === undefined) {
      stream.write(frame);
      if (!isAlone) this.#corkBriefly();
      return;
    }
    stream.write(frame, () => {
      if (this.#buffers.length < BUFFERS_KEPT_MAX) this.#buffers.push(reused);
    });
  }

  /**
   * Joins the messages of the microtasks that are already queued into one write. Many responses arrive together, and
   * their callers then send the next requests together.
   */
  #corkBriefly(): void {
    const stream = this.#stream;
    if (stream === undefined || stream.writableCorked > 0) return;
    stream.cork();
    // Fake timers of an application may replace queueMicrotask().
    void Promise.resolve().then(() => stream.uncork());
  }

  /** A new buffer for each large message would be garbage that costs more to collect than the message to send. */
  #takeBuffer(bytes: number): Buffer {
    const kept = this.#buffers.findIndex((buffer) => buffer.length >= bytes);
    if (kept >= 0) return this.#buffers.splice(kept, 1)[0]!;
    // All kept buffers are too small: larger ones replace them.
    this.#buffers.length = 0;
    return Buffer.allocUnsafeSlow(Math.ceil(bytes / REUSED_BYTES_MIN) * REUSED_BYTES_MIN);
  }

  close(code: number, reason: string): void {
    // This code must not be sent (RFC 6455, 7.4.1).
    if (code === ABNORMAL_CLOSURE) this.#socket.terminate();
    else this.#socket.close(code, reason);
  }
}

/** The detail of a node's problem response (RFC 9457); empty for a response of another server. */
function problemIn(text: string): string {
  try {
    const { detail } = JSON.parse(text) as { readonly detail?: unknown };
    return typeof detail === 'string' ? `: ${detail}` : '';
  } catch {
    return '';
  }
}
