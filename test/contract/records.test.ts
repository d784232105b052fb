/**
 * The same record through every interface: each kind of record is written through each of them and read through each,
 * and what one of them shows can be sent again as it is.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { jsonFormat } from '../../bin/commands/consume/record-format.ts';
import { type Client, connect, type LogRecord } from '../../src/client/index.ts';
import { LiveCluster } from '../e2e/support/live-cluster.ts';
import { eventually } from '../support/eventually.ts';
import type { Outgoing } from './verbs.ts';

const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text));
const RAW = new Uint8Array([0xff, 0x00, 0xc3, 0x28]);
const header = (key: string, value: Uint8Array | string) => ({
  key,
  value: typeof value === 'string' ? bytes(value) : value,
});

const KINDS: Readonly<Record<string, Outgoing>> = {
  text: { key: bytes('k'), value: bytes('v') },
  'an empty value, which deletes its key': { key: bytes('k'), value: bytes('') },
  'an empty key': { key: bytes(''), value: bytes('v') },
  'no key': { value: bytes('v') },
  'bytes that are no text': { key: RAW, value: RAW },
  'text of many bytes': { key: bytes('ключ 🔑'), value: bytes('\ufeffa\u0000b\r\n\u2028\\"🙂') },
  'a JSON value': { key: bytes('k'), value: bytes('{"a":[1,null,"x"],"b":1.0}') },
  headers: { value: bytes('v'), headers: [header('h', 'x'), header('', ''), header('__proto__', 'y')] },
  'a header that repeats': { value: bytes('v'), headers: [header('h', 'x'), header('h', 'y')] },
  'a header that is no text': { value: bytes('v'), headers: [header('h', 'x'), header('raw', RAW)] },
  'headers whose names are numbers': { value: bytes('v'), headers: [header('b', 'x'), header('7', 'y')] },
  'the first moment': { value: bytes('v'), timestamp: 0 },
  'the last moment': { value: bytes('v'), timestamp: Number.MAX_SAFE_INTEGER },
};
const kinds = Object.entries(KINDS);

const base64 = (value: Uint8Array): string => Buffer.from(value).toString('base64');
const jsonOf = ({ key, value, headers = [], timestamp }: Outgoing): object => ({
  ...(key && { keyBase64: base64(key) }),
  valueBase64: base64(value),
  headers: headers.map((one) => ({ key: one.key, valueBase64: base64(one.value) })),
  ...(timestamp !== undefined && { timestamp }),
});

/** What must be the same whichever way a record came and went. */
interface Shown {
  readonly key: string | undefined;
  readonly value: string;
  readonly headers: readonly string[];
  readonly timestamp: number | 'now';
  readonly partition: number | 'any';
}

const hex = (value: Uint8Array): string => Buffer.from(value).toString('hex');
const shownRecord = ({ key, value, headers, timestamp, partition }: LogRecord<Uint8Array>): Shown => ({
  key: key && hex(key),
  value: hex(value),
  headers: headers.map((one) => `${one.key}=${hex(one.value)}`),
  timestamp: timestamp > 1_000_000 && timestamp < Number.MAX_SAFE_INTEGER ? 'now' : timestamp,
  // Records without a key take turns through the client, and have partition 0 over HTTP.
  partition: key === undefined ? 'any' : partition,
});

describe('a record is the same through every interface', () => {
  let cluster!: LiveCluster;
  let client!: Client;
  let topics = 0;

  beforeAll(async () => {
    cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
    client = await connect(cluster.urls);
  });
  afterAll(async () => {
    await (client as Client | undefined)?.close();
    await (cluster as LiveCluster | undefined)?.stop();
  });

  const newTopic = async (): Promise<string> => {
    const name = `kinds-${topics++}`;
    await client.admin.createTopic({ name, partitions: 6 });
    return name;
  };
  const records = (topic: string): string => `${cluster.httpUrl('n1')}/v1/topics/${topic}/records`;
  const post = async (topic: string, type: string, body: string): Promise<void> => {
    const answer = await fetch(records(topic), { method: 'POST', headers: { 'content-type': type }, body });
    if (!answer.ok) throw new Error(await answer.text());
  };
  const get = async (topic: string, partition: number, accept: string): Promise<string> =>
    await (await fetch(`${records(topic)}?partition=${partition}`, { headers: { accept } })).text();
  const consumed = async (topic: string): Promise<LogRecord<Uint8Array>[]> => {
    const found: LogRecord<Uint8Array>[] = [];
    for await (const record of client.topic(topic).subscribe({ to: 'tail' })) found.push(record);
    return found;
  };
  const linesOf = async (topic: string, accept: string, lines: (text: string) => string[]): Promise<string[]> =>
    (await Promise.all([0, 1, 2, 3, 4, 5].map((partition) => get(topic, partition, accept)))).flatMap(lines);

  const WRITERS: Readonly<Record<string, (topic: string, kind: Outgoing) => Promise<unknown>>> = {
    'the client library': (topic, kind) => client.topic(topic).append(kind),
    'HTTP as JSON': (topic, kind) => post(topic, 'application/json', JSON.stringify({ records: [jsonOf(kind)] })),
    'HTTP as NDJSON': (topic, kind) => post(topic, 'application/x-ndjson', `${JSON.stringify(jsonOf(kind))}\n`),
  };
  /** Lines that are sent again as they are. */
  const READERS: Readonly<Record<string, (topic: string) => Promise<string[]>>> = {
    'HTTP as JSON': (topic) =>
      linesOf(topic, 'application/json', (text) => JSON.parse(text).records.map((one: object) => JSON.stringify(one))),
    'HTTP as NDJSON': (topic) => linesOf(topic, 'application/x-ndjson', (text) => text.split('\n')),
    'consume --json': async (topic) => {
      const lines: string[] = [];
      for (const record of await consumed(topic))
        jsonFormat(record, (line) => lines.push(Buffer.from(line).toString()));
      return lines;
    },
    'server-sent events': async (topic) => {
      const hangUp = new AbortController();
      const headers = { accept: 'text/event-stream' };
      const { body } = await fetch(records(topic), { headers, signal: hangUp.signal });
      let text = '';
      const decoder = new TextDecoder();
      for await (const chunk of body as unknown as AsyncIterable<Uint8Array>) {
        text += decoder.decode(chunk, { stream: true });
        if (text.split('\ndata: ').length > 1 && text.endsWith('\n\n')) break;
      }
      hangUp.abort();
      return text.split('\n').flatMap((line) => (line.startsWith('data: ') ? [line.slice(6)] : []));
    },
  };

  for (const [kind, record] of kinds) {
    test(kind, async () => {
      const expected = await written(record, WRITERS['the client library']!);
      expect(expected).toMatchObject([{ value: hex(record.value), key: record.key && hex(record.key) }]);
      expect(expected[0]!.headers).toEqual((record.headers ?? []).map((one) => `${one.key}=${hex(one.value)}`));
      for (const [how, write] of Object.entries(WRITERS))
        expect([how, await written(record, write)]).toEqual([how, expected]);
      const source = await newTopic();
      await client.topic(source).append(record);
      await eventually(async () => (await consumed(source)).length === 1, { what: 'the record' });
      for (const [how, read] of Object.entries(READERS)) {
        const target = await newTopic();
        await post(target, 'application/x-ndjson', (await read(source)).join('\n'));
        expect([how, (await consumed(target)).map(shownRecord)]).toEqual([how, expected]);
      }
      const copy = await newTopic();
      for (const read of await consumed(source)) await client.topic(copy).append(read);
      expect((await consumed(copy)).map(shownRecord)).toEqual(expected);
    });
  }

  test('a read shows the time of the producer and the time of the append', async () => {
    const topic = await newTopic();
    const ack = await client.topic(topic).append({ value: bytes('v'), partition: 0, timestamp: 7 });
    const both = { timestamp: 7, appendTime: ack.timestamp };
    for (const how of Object.keys(READERS)) {
      const [line] = await READERS[how]!(topic);
      expect(JSON.parse(line as string)).toMatchObject(both);
    }
  });

  async function written(
    record: Outgoing,
    write: (topic: string, kind: Outgoing) => Promise<unknown>,
  ): Promise<Shown[]> {
    const topic = await newTopic();
    await write(topic, record);
    return (await consumed(topic)).map(shownRecord);
  }
});
