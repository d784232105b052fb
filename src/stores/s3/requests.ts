/**
 * Sends signed requests to a bucket, and repeats those that fail for a reason that may pass. The signature covers the
 * body, so the store refuses bytes that have changed on their way. Redirects are not followed.
 */
import { createHash, getFips } from 'node:crypto';
import { once, setMaxListeners } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises';
import { AwsV4Signer } from 'aws4fetch';
import { escapeControls } from '../../base/control-characters.ts';
import { StoreError, type StoreErrorKind, StoreFullError } from '../../base/store.ts';
import { withoutProxyLogin } from './route.ts';
import type { S3Settings } from './settings.ts';
import { type Element, rootOf, textOf } from './xml.ts';

export interface S3Request {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** The object's name below the prefix. Absent: the request is about the bucket. */
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /** The size of the largest body that a successful response may have, if it is not a document. */
  readonly bytesMax?: number;
  /** The root element of a successful response. Completing an upload can fail after its status 200. */
  readonly document?: string;
}

export interface S3Response {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
  /** The parsed body, if the request names a document or has failed. */
  readonly root: Element | undefined;
}

export interface S3Timing {
  /** How long a connection may be silent while a request waits. */
  readonly idleMs: number;
  /** The time limit of an attempt that transfers this many bytes. It ends a response that only trickles. */
  limitMs(bytes: number): number;
  /** The longest pauses between the attempts of one request. */
  readonly pausesMs: readonly number[];
  /** Waits before a retry, for at most `limitMs`. It rejects when the signal aborts. */
  pause(limitMs: number, signal: AbortSignal): Promise<void>;
}

/** The timing of commands. Amazon may need many minutes to complete an upload, and a link may have only 1 KB/s. */
export const S3_TIMING: S3Timing = {
  idleMs: 60_000,
  limitMs: (bytes) => 3_600_000 + bytes,
  pausesMs: [200, 400, 800, 1_600, 3_200, 6_400, 12_800],
  // Pauses have random lengths, so that throttled clients do not return together.
  pause: (limitMs, signal) => sleep(limitMs * (0.5 + Math.random() / 2), undefined, { signal }),
};

/** The status of a read that begins beyond the end of its object. It counts as a success. */
export const RANGE_BEYOND_END = 416;

/** Hashing this much takes about a millisecond. */
const HASH_BYTES_PER_TICK = 256 * 1024;
/** A page of a list has at most 1,000 keys of 1,024 bytes, which encoding can triple. */
const DOCUMENT_BYTES_MAX = 8 * 2 ** 20;
/** The codes with a status below 500 after which Amazon advises a retry, and those of a body that was damaged. */
const PASSING_CODES: readonly string[] = [
  'RequestTimeout',
  'OperationAborted',
  'ConditionalRequestConflict',
  'IncompleteBody',
  'BadDigest',
  'XAmzContentSHA256Mismatch',
];
/** Matches the codes for a full store or bucket. Amazon has none, and each other store has its own. */
const IS_FULL = /Quota|StorageFull|InsufficientStorage|InsufficientCapacity/;
const MISSING_CODES: readonly string[] = ['NoSuchKey', 'NoSuchUpload'];
/** Matches the errors of a TLS handshake that only an operator can end. */
const IS_TLS_ERROR = /CERT|SIGNATURE|^ERR_SSL_WRONG_VERSION|^EPROTO$/;
const MESSAGE_CHARS_MAX = 300;

/** The store lacks a feature that the request uses. */
export class NotImplementedError extends StoreError {}

export class S3Requests {
  /** The bucket and prefix as an s3:// URL. */
  readonly location: string;
  readonly #settings: S3Settings;
  readonly #timing: S3Timing;
  readonly #transport: typeof http | typeof https;
  readonly #agent: http.Agent;
  readonly #closed: AbortController = new AbortController();

  constructor(settings: S3Settings, timing: S3Timing) {
    this.location = `s3://${settings.bucket}/${settings.prefix}`;
    this.#settings = settings;
    this.#timing = timing;
    this.#transport = settings.bucketUrl.startsWith('https:') ? https : http;
    // The timeout closes idle connections, which a NAT may have dropped without notice. It must differ from that of a
    // request, or Node.js applies the store's short Keep-Alive hint to the next request on the connection.
    this.#agent = new this.#transport.Agent({ ...settings.route, keepAlive: true, timeout: timing.idleMs / 2 });
    // Each request that pauses listens to the signal.
    setMaxListeners(0, this.#closed.signal);
  }

  /** Returns a successful response. @throws StoreError */
  async send(request: S3Request): Promise<S3Response> {
    const { signal } = this.#closed;
    const hashed = { ...request, headers: { ...request.headers, ...(await checksumsOf(request)) } };
    for (let attempt = 0; ; attempt += 1) {
      const result = await this.#attempt(hashed);
      if (!(result instanceof StoreError)) return result;
      const pauseMs = this.#timing.pausesMs[attempt];
      if (result.kind !== 'unavailable' || pauseMs === undefined) throw result;
      await this.#timing.pause(pauseMs, signal).catch(() => Promise.reject(result));
    }
  }

  /** Ends all requests and pauses. */
  close(): void {
    this.#closed.abort();
    this.#agent.destroy();
  }

  /** Returns an error about a request. */
  errorOf({ method, name = '' }: S3Request, kind: StoreErrorKind, what: string, cause?: unknown): StoreError {
    const { host } = new URL(this.#settings.bucketUrl);
    return new StoreError(kind, `${method} ${this.location}${name} at ${host}: ${what}`, { cause });
  }

  /** Returns a failure, or throws it if no repetition can succeed although its cause may pass. */
  async #attempt(request: S3Request): Promise<S3Response | StoreError> {
    let response: S3Response;
    try {
      response = await this.#exchange(request);
    } catch (cause) {
      if (cause instanceof StoreError) return cause;
      const { code = '', message } = cause as NodeJS.ErrnoException;
      const what = withoutProxyLogin(message);
      const kind = IS_TLS_ERROR.test(code) ? 'refused' : 'unavailable';
      // Logs print the cause too.
      return this.errorOf(request, kind, what.trim() || code, what === message ? cause : undefined);
    }
    const { status, headers, root } = response;
    if (status < 300 && (request.document === undefined || root?.name === request.document)) return response;
    if (status === RANGE_BEYOND_END && request.headers?.range !== undefined) return response;
    const code = textOf(root, 'Code');
    const said = root?.name === 'Error' ? `${code}: ${textOf(root, 'Message')}` : 'the response is not one of S3';
    const region = headers['x-amz-bucket-region'] ?? this.#settings.region;
    const hint = region === this.#settings.region ? '' : ` (set ${this.#settings.regionOption} to ${region})`;
    const what = escapeControls(`status ${status}, ${said.slice(0, MESSAGE_CHARS_MAX)}${hint}`);
    const error = this.errorOf(request, kindOf(status, code), what);
    // After this conflict, Amazon requires a new multipart upload. The caller has the data for it.
    if (code === 'ConditionalRequestConflict' && request.method === 'POST') throw error;
    if (status === 507 || IS_FULL.test(code)) return new StoreFullError(error.kind, error.message);
    return status === 501 || code === 'NotImplemented' ? new NotImplementedError('refused', error.message) : error;
  }

  async #exchange(request: S3Request): Promise<S3Response> {
    const { method, body = new Uint8Array() } = request;
    this.#closed.signal.throwIfAborted();
    const { url, headers } = await new AwsV4Signer({
      ...(await this.#settings.credentials(this.#closed.signal)),
      service: 's3',
      region: this.#settings.region,
      method,
      url: this.#urlOf(request),
      headers: { ...request.headers },
    }).sign();
    this.#closed.signal.throwIfAborted();
    const { idleMs } = this.#timing;
    const options = { method, headers: Object.fromEntries(headers), agent: this.#agent, timeout: idleMs };
    const outgoing = this.#transport.request(url, options);
    const limitMs = Math.ceil(this.#timing.limitMs(body.length + (request.bytesMax ?? 0)));
    let deadline: NodeJS.Timeout | undefined;
    const failed = new Promise<never>((_, reject) => {
      deadline = setTimeout(() => reject(new Error(`the request took more than ${limitMs} ms`)), limitMs);
      outgoing.on('error', reject);
      outgoing.on('timeout', () => reject(new Error(`the store was silent for ${idleMs} ms`)));
    });
    outgoing.end(body);
    try {
      const response = await Promise.race([failed, this.#receive(request, outgoing)]);
      // The store has answered early, and the caller may reuse the body.
      if (!outgoing.writableFinished) outgoing.destroy();
      return response;
    } catch (error) {
      outgoing.destroy();
      throw error;
    } finally {
      clearTimeout(deadline);
    }
  }

  async #receive(request: S3Request, outgoing: http.ClientRequest): Promise<S3Response> {
    const [incoming] = (await once(outgoing, 'response')) as [http.IncomingMessage];
    const { statusCode: status = 0, headers } = incoming;
    const bytesMax = (status < 300 ? request.bytesMax : undefined) ?? DOCUMENT_BYTES_MAX;
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of incoming as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (bytes > bytesMax) throw this.errorOf(request, 'refused', `the response has more than ${bytesMax} bytes`);
      chunks.push(chunk);
    }
    const body = Buffer.concat(chunks);
    return { status, headers, body, root: status >= 300 || request.document !== undefined ? rootOf(body) : undefined };
  }

  #urlOf({ name, query = {} }: S3Request): string {
    const { bucketUrl, prefix } = this.#settings;
    const path = name === undefined ? '' : `/${(prefix + name).split('/').map(encoded).join('/')}`;
    const pairs = Object.entries(query).map(([field, value]) => `${field}=${encoded(value)}`);
    return `${bucketUrl}${path}${pairs.length === 0 ? '' : `?${pairs.join('&')}`}`;
  }
}

/** Returns the headers with the checksums of the body. A large body is hashed over many event-loop ticks. */
async function checksumsOf({ method, body = new Uint8Array() }: S3Request): Promise<Record<string, string>> {
  const sha256 = createHash('sha256');
  // Object Lock demands this checksum. In FIPS mode, computing it would throw.
  const md5 = method === 'PUT' && !getFips() ? createHash('md5') : undefined;
  for (let at = 0; at < body.length; at += HASH_BYTES_PER_TICK) {
    if (at > 0) await nextTick();
    const slice = body.subarray(at, at + HASH_BYTES_PER_TICK);
    sha256.update(slice);
    md5?.update(slice);
  }
  return { 'x-amz-content-sha256': sha256.digest('hex'), ...(md5 && { 'content-md5': md5.digest('base64') }) };
}

function kindOf(status: number, code: string): StoreErrorKind {
  if (status === 412) return 'exists';
  // A 404 without one of these codes is a missing bucket, or comes from a proxy.
  if (MISSING_CODES.includes(code)) return 'missing';
  const isPassing = status < 300 || status === 408 || status === 429 || (status >= 500 && status !== 501);
  return isPassing || PASSING_CODES.includes(code) ? 'unavailable' : 'refused';
}

/** Encodes text as signatures do (RFC 3986). */
function encoded(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`);
}
