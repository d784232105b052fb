/**
 * The bodies of requests: without their transfer and content codings, and as a whole where one is needed.
 */
import { IncomingMessage } from 'node:http';
import type { Readable, Transform } from 'node:stream';
import { createBrotliDecompress, createGunzip, createInflate, type Zlib } from 'node:zlib';
import { LogError } from '../../protocol/index.ts';
import { Refusal } from '../durable-streams/refusal.ts';
import { GatheredBytes } from '../socket/gathered-bytes.ts';
import type { PartialMessageLimit } from '../socket/partial-message-limit.ts';
import { httpError } from './problem.ts';

const DECODERS: Readonly<Record<string, () => Transform>> = {
  gzip: createGunzip,
  'x-gzip': createGunzip,
  deflate: createInflate,
  br: createBrotliDecompress,
};
const BODY_CODINGS = 'gzip, deflate, br';
/** How far a transfer coding may expand content that is compressed already: by this factor, plus these bytes. */
const NESTED_RATIO_MAX = 16;
const NESTED_SLACK_BYTES = 1024 * 1024;

/**
 * The body without its transfer coding and content coding, decoded only as fast as it is read.
 * @throws Refusal 501 for an unknown transfer coding (RFC 9112, 6.1), 415 for an unknown content coding.
 */
export function decodedBody(request: IncomingMessage): Readable {
  const { 'transfer-encoding': transfer, 'content-encoding': content } = request.headers;
  if (transfer === undefined && content === undefined) return request;
  // Node has removed the chunks, and refuses a request whose last transfer coding is another one.
  const outer = codingOf(transfer?.replace(/[\s,]*chunked\s*$/i, ''));
  if (outer !== undefined && !Object.hasOwn(DECODERS, outer)) {
    const what = `the Transfer-Encoding of a body is chunked, alone or after one of ${BODY_CODINGS}`;
    throw new Refusal(501, new LogError('UNSUPPORTED', what));
  }
  const inner = codingOf(content);
  if (inner !== undefined && !Object.hasOwn(DECODERS, inner)) {
    const what = `the Content-Encoding of a body is one of ${BODY_CODINGS}`;
    throw new Refusal(415, httpError(415, what), { 'accept-encoding': BODY_CODINGS });
  }
  const transferred = decoded(request, outer);
  if (outer !== undefined && inner !== undefined) limitExpansion(transferred as Transform & Zlib);
  return decoded(transferred, inner);
}

/** The limits of a body count its decoded bytes, but gigabytes between two decoders can decode to nothing. */
function limitExpansion(decoder: Transform & Zlib): void {
  let bytes = 0;
  decoder.on('data', (chunk: Buffer) => {
    bytes += chunk.byteLength;
    if (bytes <= NESTED_RATIO_MAX * decoder.bytesWritten + NESTED_SLACK_BYTES) return;
    decoder.destroy(new LogError('TOO_LARGE', 'the body is compressed twice and expands too far: compress it once'));
  });
}

function codingOf(header: string | undefined): string | undefined {
  const coding = header?.trim().toLowerCase();
  return coding === 'identity' || coding === '' ? undefined : coding;
}

function decoded(source: Readable, coding: string | undefined): Readable {
  if (coding === undefined) return source;
  const decoder = DECODERS[coding]!();
  // The reader of the body gets its errors, but some bodies have no reader.
  decoder.on('error', () => undefined);
  // pipe() ends the decoder with its source, and never because of an error.
  source.on('error', (cause) => decoder.destroy(bodyFailure(source, cause)));
  source.pipe(decoder);
  // A decoder that is given up leaves its source paused. The rest of the request has to be read, but not decoded.
  decoder.once('close', () => (source instanceof IncomingMessage ? source.resume() : source.destroy()));
  return decoder;
}

/** The error that says why `body` ended early. */
export function bodyFailure(body: Readable, cause: unknown): LogError {
  if (LogError.is(cause)) return cause;
  if (body instanceof IncomingMessage) {
    return new LogError('ABORTED', 'the client went away in the middle of its body', { outcome: 'none', cause });
  }
  return new LogError('INVALID', 'the body is not what its Content-Encoding or Transfer-Encoding says', { cause });
}

/**
 * @param body The decoded body of `request`.
 * @throws LogError TOO_LARGE as soon as it is known, ABORTED when the client went away.
 */
export function wholeBody(
  request: IncomingMessage,
  body: Readable,
  limitBytes: number,
  halfSent: PartialMessageLimit,
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const { socket } = request;
    const declaredBytes = Number(request.headers['content-length']);
    let whole: Buffer | undefined;
    const gathered = new GatheredBytes((bytes) => halfSent.set(socket, bytes));
    const refuse = (): void => {
      body.off('data', onData);
      // A small body may go on for gigabytes once it is decoded.
      if (body !== request) body.destroy();
      const details = { limitBytes };
      reject(new LogError('TOO_LARGE', `the body is over ${limitBytes} bytes`, { details }));
    };
    const onData = (chunk: Buffer): void => {
      // Most bodies are one chunk, which needs neither a copy nor a share of the limit.
      if (body === request && chunk.byteLength === declaredBytes) whole = chunk;
      else gathered.push(chunk);
      if (gathered.byteLength > limitBytes) refuse();
    };
    if (declaredBytes > limitBytes) {
      refuse();
      return;
    }
    body.on('data', onData);
    body.on('end', () => resolve(whole ?? gathered.take()));
    body.on('error', (cause) => reject(bodyFailure(body, cause)));
  });
}
