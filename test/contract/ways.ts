/** Every way to append and to read records, behind one interface each. ways.test.ts runs the same cases on all. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { request as requestHttp1 } from 'node:https';
import type { Readable } from 'node:stream';
import { type Client, connect, LogError, utf8 } from '../../src/client/index.ts';

/** The topic of Durable Streams, so that all ways to a stream reach the same records. */
export const STREAMS = 'streams';
export const PLAIN = 'plain';
export const QUEUE = 'workers';

export interface Caller {
  /** The WebSocket address of the node. */
  readonly url: string;
  readonly ca: string;
  readonly token: string | undefined;
}

export interface Append {
  /** The key of the records, or the name of their stream. */
  readonly key: string;
  readonly values: readonly string[];
  /** HTTP only. The SDK takes its trace from OpenTelemetry. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly ifVersion?: string;
  readonly producer?: { readonly id: string; readonly epoch: number };
}

export interface Way {
  readonly name: string;
  /** The label of its metrics. */
  readonly face: 'ws' | 'http';
  readonly topic: typeof STREAMS | typeof PLAIN;
  /** The HTTP route, or the kind of WebSocket message, that it uses. */
  readonly route: string;
}

export interface AppendWay extends Way {
  readonly isDurable?: true;
  /** The records of a call are one batch. */
  readonly isBatch?: true;
  /** The records have no key. */
  readonly isKeyless?: true;
  /** `ifVersion` is compared with the version of the stream, or is refused. Absent: there is no such option. */
  readonly conditions?: 'compared' | 'refused';
  readonly hasProducers?: true;
  /** @throws an error with the `code` of the refusal. */
  append(caller: Caller, append: Append): Promise<unknown>;
}

export interface ReadWay extends Way {
  /** @returns a text that contains the record. @throws as append(). */
  read(caller: Caller, wanted: { readonly key: string; readonly offset: number }): Promise<string>;
}

interface Response {
  readonly status: number;
  readonly body: Readable;
}

type Headers = Readonly<Record<string, string>>;
type Transport = (url: URL, ca: string, method: string, headers: Headers, body?: string) => Promise<Response>;

const TRANSPORTS: Readonly<Record<string, Transport>> = {
  'HTTP/1.1': async (url, ca, method, headers, body) => {
    const request = requestHttp1(url, { ca, method, headers, agent: false }).end(body);
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return { status: response.statusCode!, body: response };
  },
  'HTTP/2': async (url, ca, method, headers, body) => {
    const session = connectHttp2(url.origin, { ca });
    const stream = session.request({ ':method': method, ':path': url.pathname + url.search, ...headers });
    stream.end(body).once('close', () => session.close());
    const [response] = await once(stream, 'response');
    return { status: response[':status'], body: stream };
  },
};

/** @returns the body; of server-sent events, up to the first one with data. */
async function send(
  transport: Transport,
  caller: Caller,
  request: string,
  headers: Headers,
  body?: string,
): Promise<string> {
  const [method, path] = request.split(' ') as [string, string];
  const url = new URL(path, caller.url.replace(/^ws/, 'http'));
  const login = caller.token === undefined ? {} : { authorization: `Bearer ${caller.token}` };
  const response = await transport(url, caller.ca, method, { ...login, ...headers }, body);
  let text = '';
  for await (const chunk of response.body) {
    text += chunk;
    if (/^data:.*\n/m.test(text)) break;
  }
  if (response.status >= 300) throw new LogError(JSON.parse(text).code, text);
  return text;
}

async function withClient<T>({ url, ca, token }: Caller, use: (client: Client) => Promise<T>): Promise<T> {
  await using client = await connect(url, { ca, ...(token !== undefined && { auth: { token } }) });
  return await use(client);
}

const RECORDS = '/v1/topics/:topic/records';
const STREAM = '/v1/topics/:topic/streams/:stream';
const DURABLE = '/v1/stream/*';
const TAKE = '/v1/topics/:topic/queues/:queue/take';
const JSON_TYPE = 'application/json';
const NDJSON_TYPE = 'application/x-ndjson';

const pathOf = (route: string, topic: string, key: string): string =>
  route
    .replace(':topic', topic)
    .replace(':queue', QUEUE)
    .replace(/:stream|\*/, key);
const keyed = ({ key, values }: Append) => values.map((value) => ({ key, value }));

function sdkAppend(
  name: string,
  way: Partial<AppendWay>,
  append: (client: Client, append: Append) => Promise<unknown>,
): AppendWay {
  return {
    name: `SDK ${name}`,
    face: 'ws',
    topic: PLAIN,
    route: 'append',
    ...way,
    append: (caller, given) => withClient(caller, (client) => append(client, given)),
  };
}

function httpAppends(
  name: string,
  way: Partial<AppendWay> & { readonly route: string; readonly type: string; readonly query?: string },
  bodyOf: (append: Append) => string,
): AppendWay[] {
  const { route, type, query = '', topic = PLAIN } = way;
  return Object.entries(TRANSPORTS).map(([version, transport]) => ({
    name: `${version} ${name}`,
    face: 'http',
    conditions: topic === STREAMS ? 'compared' : 'refused',
    hasProducers: true,
    ...way,
    topic,
    route: `POST ${route}`,
    append: (caller, given) => {
      const { key, ifVersion, producer } = given;
      const headers = {
        'content-type': type,
        ...given.headers,
        ...(ifVersion !== undefined && { 'if-match': `"${ifVersion}"` }),
        ...(producer && { 'producer-id': producer.id, 'producer-epoch': String(producer.epoch), 'producer-seq': '0' }),
      };
      return send(transport, caller, `POST ${pathOf(route, topic, key)}${query}`, headers, bodyOf(given));
    },
  }));
}

const raw = ({ values }: Append): string => values.join('');
const batch = (append: Append): string => JSON.stringify({ records: keyed(append) });

export const APPEND_WAYS: readonly AppendWay[] = [
  sdkAppend('appendBatch()', { isBatch: true }, (client, append) =>
    client.topic(PLAIN, utf8).appendBatch(keyed(append)),
  ),
  sdkAppend('producer()', { hasProducers: true }, async (client, append) => {
    const options = append.producer && { ...append.producer, replay: true };
    await client.topic(PLAIN, utf8).producer(options).send(keyed(append)[0]!);
  }),
  sdkAppend('appendLater()', { route: 'appendLater' }, (client, append) =>
    client.topic(PLAIN, utf8).appendLater(keyed(append)[0]!, { afterMs: 1 }),
  ),
  sdkAppend('enqueue()', {}, (client, append) => client.topic(PLAIN, utf8).enqueue(keyed(append)[0]!)),
  sdkAppend('stream', { topic: STREAMS, isBatch: true, conditions: 'compared' }, (client, { key, values, ifVersion }) =>
    client.topic(STREAMS, utf8).stream(key).appendBatch(values, { ifVersion }),
  ),
  ...httpAppends('topic, raw', { route: RECORDS, type: 'text/plain', isKeyless: true }, raw),
  ...httpAppends('topic, JSON', { route: RECORDS, type: JSON_TYPE, isBatch: true }, batch),
  ...httpAppends('topic, NDJSON', { route: RECORDS, type: NDJSON_TYPE }, (append) => JSON.stringify(keyed(append)[0])),
  ...httpAppends('topic, delayed', { route: RECORDS, type: JSON_TYPE, query: '?deliverAfterMs=1' }, batch),
  ...httpAppends('job', { route: '/v1/topics/:topic/jobs', type: JSON_TYPE }, batch),
  ...httpAppends('stream, raw', { route: STREAM, type: 'text/plain', topic: STREAMS }, raw),
  ...httpAppends('stream, JSON', { route: STREAM, type: JSON_TYPE, topic: STREAMS, isBatch: true }, ({ values }) =>
    JSON.stringify({ records: values.map((value) => ({ value })) }),
  ),
  // The values of the cases are JSON numbers, so each element is stored as it is.
  ...httpAppends(
    'Durable Stream',
    { route: DURABLE, type: JSON_TYPE, topic: STREAMS, isBatch: true, isDurable: true },
    ({ values }) => `[${values.join()}]`,
  ),
];

/** Creates a Durable Stream unless it exists. @returns its entity tag. */
export async function ensureDurable({ url, ca, token }: Caller, key: string): Promise<string> {
  const headers = { authorization: `Bearer ${token}`, 'content-type': JSON_TYPE };
  const address = new URL(pathOf(DURABLE, STREAMS, key), url.replace(/^ws/, 'http'));
  const { body } = await TRANSPORTS['HTTP/1.1']!(address, ca, 'PUT', headers);
  return String((body as IncomingMessage).resume().headers['stream-next-offset']);
}

type Wanted = Parameters<ReadWay['read']>[1];

function sdkRead(name: string, way: Partial<Way>, read: (client: Client, wanted: Wanted) => Promise<unknown>): ReadWay {
  return {
    name: `SDK ${name}`,
    face: 'ws',
    topic: PLAIN,
    route: 'subscribe',
    ...way,
    read: async (caller, wanted) => String(await withClient(caller, (client) => read(client, wanted))),
  };
}

async function firstValue(records: AsyncIterable<{ readonly value: string }>): Promise<string | undefined> {
  for await (const { value } of records) return value;
  return undefined;
}

function httpReads(name: string, route: string, accept: string, query = ''): ReadWay[] {
  const topic = route === RECORDS ? PLAIN : STREAMS;
  return Object.entries(TRANSPORTS).map(([version, transport]) => ({
    name: `${version} ${name}`,
    face: 'http',
    topic,
    route: `GET ${route}`,
    read: (caller, { key, offset }) => {
      const path = pathOf(route, topic, key) + (route === RECORDS ? `?offset=${offset}` : query);
      return send(transport, caller, `GET ${path}`, { accept });
    },
  }));
}

const EVENTS = 'text/event-stream';

export const READ_WAYS: readonly ReadWay[] = [
  sdkRead('read()', { route: 'request' }, async (client, { offset }) => {
    return (await client.topic(PLAIN, utf8).read({ from: { offset } })).records[0]?.value;
  }),
  sdkRead('subscribe()', {}, (client, { offset }) =>
    firstValue(client.topic(PLAIN, utf8).subscribe({ from: { offset } })),
  ),
  ...[true, false].map((follow) =>
    sdkRead(
      `stream, follow: ${follow}`,
      { topic: STREAMS, route: follow ? 'subscribe' : 'request' },
      (client, { key }) => firstValue(client.topic(STREAMS, utf8).stream(key).read({ follow })),
    ),
  ),
  ...httpReads('topic, JSON', RECORDS, JSON_TYPE),
  ...httpReads('topic, NDJSON', RECORDS, NDJSON_TYPE),
  ...httpReads('topic, events', RECORDS, EVENTS),
  ...httpReads('stream, JSON', STREAM, JSON_TYPE),
  ...httpReads('stream, events', STREAM, EVENTS),
  ...httpReads('Durable Stream', DURABLE, '*/*'),
  ...httpReads('Durable Stream, long poll', DURABLE, '*/*', '?offset=-1&live=long-poll'),
  ...httpReads('Durable Stream, events', DURABLE, EVENTS, '?offset=-1&live=sse'),
  ...Object.entries(TRANSPORTS).map(
    ([version, transport]): ReadWay => ({
      name: `${version} take`,
      face: 'http',
      topic: PLAIN,
      route: `POST ${TAKE}`,
      read: (caller, { key }) =>
        send(
          transport,
          caller,
          `POST ${pathOf(TAKE, PLAIN, key)}`,
          { 'content-type': JSON_TYPE },
          JSON.stringify({ worker: key, max: 1, waitMs: 5_000 }),
        ),
    }),
  ),
];
