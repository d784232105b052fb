/**
 * /v1/stream/{path}: the Durable Streams protocol (docs/reference/durable-streams.md). This file has its requests and
 * responses; src/server/durable-streams has the streams.
 */
import { Readable } from 'node:stream';
import { LogError, type StreamRight } from '../../protocol/index.ts';
import { EVENT_HEADERS } from '../http/events.ts';
import type { HttpReply, HttpRequest } from '../http/exchange.ts';
import { isCompressed, sendPage } from '../http/gzip.ts';
import { Preconditions } from '../http/preconditions.ts';
import { hasTag, producerOf } from '../http/values.ts';
import { createStream } from './create.ts';
import { cursorAfter } from './cursor.ts';
import { streamEvents } from './events.ts';
import { joined, readPage, UseNotes } from './pages.ts';
import { endHeaders, positionOf, tokenOf } from './position.ts';
import { Refusal } from './refusal.ts';
import { headersOf, isText } from './settings.ts';
import { DurableStream, endOf, type StreamState, type StreamWorld, startOf, tagsOf } from './stream.ts';

/** A long poll lasts as long as the cursor of live reads stays the same. */
const LONG_POLL_MS = 20_000;
const UP_TO_DATE = { 'stream-up-to-date': 'true' };
/** Any page may be stored in a stream: opened in a browser, it runs no scripts. */
const HARMLESS = { 'content-security-policy': "sandbox; default-src 'none'; frame-ancestors 'none'" };

/** PUT creates the topic first, if there is none. */
const NEEDED: Readonly<Record<string, StreamRight>> = { POST: 'append', DELETE: 'manage', HEAD: 'read', GET: 'read' };

export interface DurableRequest {
  readonly request: HttpRequest;
  readonly reply: HttpReply;
  readonly body: Uint8Array;
  /** Ends a wait. */
  readonly signal: AbortSignal;
}

export async function answerDurable(world: StreamWorld, given: DurableRequest): Promise<unknown> {
  const { request, reply } = given;
  try {
    const stream = new DurableStream(world, request.params['*'] as string);
    const needed = NEEDED[request.method];
    if (needed !== undefined) await stream.expectRight(needed);
    switch (request.method) {
      case 'PUT':
        return await create(stream, given);
      case 'POST':
        return await append(stream, given);
      case 'DELETE':
        await stream.delete(conditionsOf(request));
        return await reply.code(204).send();
      case 'HEAD':
        return describe(await find(stream, request), reply);
      default:
        return await read(stream, given);
    }
  } catch (error) {
    throw producerRefusal(error, request) ?? error;
  }
}

async function create(stream: DurableStream, { request, reply, body, signal }: DurableRequest): Promise<unknown> {
  const { headers } = request;
  const isClosing = isClosed(request);
  const conditions = conditionsOf(request);
  const { isNew, settings, end } = await createStream(stream, { headers, body, isClosing, conditions, signal });
  if (isNew) {
    // A proxy that ends TLS says so.
    const [protocol] = /^https?\b/.exec(String(headers['x-forwarded-proto'])) ?? [request.protocol];
    reply.header('location', `${protocol}://${headers.host ?? stream.world.broker.nodeId}${request.url}`);
  }
  reply.headers({ 'content-type': settings.contentType, ...endHeaders(end, isClosing) });
  return reply.code(isNew ? 201 : 200).send();
}

async function append(stream: DurableStream, { request, reply, body }: DurableRequest): Promise<unknown> {
  const { headers } = request;
  const producer = producerOf(headers);
  const appended = await stream.append({
    contentType: headers['content-type'],
    body,
    isClosing: isClosed(request),
    sequence: headers['stream-seq'] as string | undefined,
    producer,
    conditions: conditionsOf(request),
  });
  reply.headers(endHeaders(appended.end, appended.isClosed));
  if (producer !== undefined) {
    reply.headers({ 'producer-epoch': producer.epoch, 'producer-seq': appended.producerSequence ?? producer.sequence });
  }
  return reply.code(producer === undefined || appended.isDuplicate || body.length === 0 ? 204 : 200).send();
}

function conditionsOf({ method, headers }: HttpRequest): Preconditions | undefined {
  return Preconditions.of(method, headers);
}

async function find(stream: DurableStream, request: HttpRequest): Promise<StreamState> {
  const state = await stream.find();
  conditionsOf(request)?.expect(tagsOf(state));
  return state;
}

function describe(state: StreamState, reply: HttpReply): HttpReply {
  return reply.headers({ ...headersOf(state.settings), ...endHeaders(endOf(state), state.isClosed) }).send();
}

async function read(stream: DurableStream, { request, reply, signal }: DurableRequest): Promise<unknown> {
  const { offset, live, cursor } = request.query;
  if (live !== undefined && live !== 'long-poll' && live !== 'sse') {
    throw new LogError('INVALID', 'live is long-poll or sse');
  }
  if (live !== undefined && offset === undefined) throw new LogError('INVALID', 'a live read needs an offset');
  const wanted = offset === undefined || offset === 'now' ? offset : positionOf(String(offset));
  const state = await find(stream, request);
  const from = wanted === 'now' ? endOf(state) : startOf(state, wanted);
  const { settings } = state;
  const { env, memory } = stream.world;
  const shown = typeof cursor === 'string' ? cursor : undefined;
  if (live === 'sse') {
    const encoding = isText(settings) ? {} : { 'stream-sse-data-encoding': 'base64' };
    const events = streamEvents(stream, state, { from, cursor: shown, signal });
    return reply
      .headers({ ...EVENT_HEADERS, 'cache-control': 'no-cache, no-transform', ...encoding })
      .send(Readable.from(events, { objectMode: false }));
  }
  const isWaiting = live === 'long-poll';
  // Some clients read a small stream with a single request, and treat its page as complete.
  if (!isWaiting && wanted === undefined) memory.mayShorten = false;
  const uses = new UseNotes(stream, state);
  const page = await readPage(stream, state, from, { waitMs: isWaiting ? LONG_POLL_MS : 0, signal, uses });
  reply.headers({ ...endHeaders(page.next, page.isClosed), ...(page.isAtEnd && UP_TO_DATE) });
  if (isWaiting && !page.isClosed) reply.header('stream-cursor', cursorAfter(env, shown));
  if (isWaiting && page.values.length === 0) return reply.code(204).send();
  reply.headers({ 'content-type': settings.contentType, ...HARMLESS });
  const body = joined(settings, page.values);
  if (wanted === 'now') return sendPage(reply, body, memory);
  // The compressed page has a strong tag of its own. A weak one would fail in If-Match.
  const coding = isCompressed(reply, body) ? ':gzip' : '';
  // A trim removes the first values, and changes neither `from` nor `next`.
  const etag = `"${tokenOf(page.positions[0] ?? from)}:${tokenOf(page.next)}${page.isClosed ? ':c' : ''}${coding}"`;
  // A stream that is created again has other offsets, but begins at the same address.
  reply.headers({ etag, ...cachingOf(request, wanted !== undefined && !page.isAtEnd) });
  if (hasTag(request.headers['if-none-match'], etag)) return reply.vary('accept-encoding').code(304).send();
  return sendPage(reply, body, memory);
}

/** What lies below the end never changes. */
function cachingOf({ headers }: HttpRequest, isFinal: boolean): Readonly<Record<string, string>> {
  if (!isFinal) return { 'cache-control': 'no-cache' };
  if (headers.authorization === undefined) return { 'cache-control': 'public, max-age=60', vary: 'origin' };
  return { 'cache-control': 'private, max-age=60', vary: 'origin, authorization' };
}

function isClosed({ headers }: HttpRequest): boolean {
  // Node.js joins headers that are repeated.
  return /^true(, true)*$/i.test(String(headers['stream-closed']));
}

/** The response that the protocol requires for a fenced producer or a gap in its sequence. */
function producerRefusal(error: unknown, { headers }: HttpRequest): Refusal | undefined {
  if (!LogError.is(error)) return undefined;
  const { epoch, expected, received } = error.details;
  if (error.code === 'PRODUCER_FENCED') return new Refusal(403, error, { 'producer-epoch': String(epoch) });
  if (error.code !== 'SEQUENCE_GAP') return undefined;
  // A new epoch must begin at sequence 0.
  if (expected === 0 && Number(headers['producer-epoch']) > 0) return new Refusal(400, error);
  const sequences = { 'producer-expected-seq': String(expected), 'producer-received-seq': String(received) };
  return new Refusal(409, error, sequences);
}
