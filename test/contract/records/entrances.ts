/** The second axis of the table: how a record gets into a topic. */
import { isDeepStrictEqual } from 'node:util';
import type { CodecName } from '../../../src/protocol/decompress.ts';
import { RECORD_BYTES_MAX, RECORD_HEADERS_MAX, STORED_RECORD_BYTES_MAX } from '../../../src/protocol/index.ts';
import { produce } from '../../server/kafka/support/requests.ts';
import { batchOf, toClient, toJson } from './forms.ts';
import { GAPS, type Gap, leftOf } from './gaps.ts';
import { type Content, contentOf, type Kind, sizeOf, type TopicKind } from './records.ts';
import type { KafkaPort, Site } from './site.ts';

/** A limit that the entrance already had in the previous release. */
export interface Limit {
  readonly isExceeded: (record: Content) => boolean;
  /** What the refusal must say. */
  readonly cause: RegExp;
}

export interface Entrance {
  /** The routes, operations, messages, Kafka APIs, commands and client methods that it stands for. */
  readonly covers: readonly string[];
  readonly limits: readonly Limit[];
  readonly gaps: readonly Gap[];
  /** Default: all kinds. */
  readonly topics?: readonly TopicKind[];
  readonly codecs?: readonly CodecName[];
  /** The record may reach the topic after this resolves. @throws the refusal. */
  send(site: Site, topic: string, record: Content, codec: CodecName | undefined): Promise<unknown>;
}

const sizeLimit = (max: number): Limit => ({
  isExceeded: (record) => sizeOf(record) > max,
  cause: /\d+ bytes.*(limit|over)|too large/,
});
const headerLimit = (max: number): Limit => ({ isExceeded: ({ headers }) => headers.length > max, cause: /headers/ });
const SIZE = sizeLimit(RECORD_BYTES_MAX);
const HEADERS = headerLimit(RECORD_HEADERS_MAX);
const TIME: Limit = { isExceeded: ({ timestamp = 0 }) => timestamp < 0, cause: /timestamp/ };

/** The entrances that take the fields of a record, rather than a batch. */
const FIELDS = { limits: [SIZE, HEADERS, TIME], gaps: [GAPS.headerNames] };
const ONLY_VALUE = { limits: [SIZE], gaps: [GAPS.onlyValue], topics: ['plain'] } as const;
const OWN_TIME = { gaps: [GAPS.headerNames, GAPS.ownTime] };
/** A commit cannot append to a topic with streams. */
const COMMIT = { ...FIELDS, topics: ['plain', 'compacted'] } as const;
const RECORDS_ROUTE = 'POST /v1/topics/:topic/records';
const NEVER = { cron: '0 0 29 2 *' };

const recordsOf = (topic: string): string => `POST /v1/topics/${topic}/records`;

/** A topic with one record, for a consumer that commits. */
async function newInput(site: Site): Promise<string> {
  const input = await site.newTopic('plain');
  await site.client.topic(input).append({ value: Buffer.of(1) });
  return input;
}

function kafka(port: KafkaPort): Entrance {
  return {
    covers: ['Produce'],
    limits: [],
    gaps: [],
    codecs: ['gzip', 'snappy', 'lz4', 'zstd'],
    async send(site, topic, record, codec) {
      // A producer that compresses may exceed the limit of a record.
      const batch = batchOf(record, SIZE.isExceeded(record) ? 'gzip' : codec);
      const { errorCode, errorMessage } = await produce(await site.kafka(port), topic, batch);
      if (errorCode !== 0) throw new Error(`error ${errorCode}: ${errorMessage}`);
    },
  };
}

export const ENTRANCES: Readonly<Record<string, Entrance>> = {
  'append()': {
    ...FIELDS,
    covers: ['message append', 'topic.append()', 'topic.appendBatch()'],
    send: ({ client }, topic, record) => client.topic(topic).append(toClient(record)),
  },
  'a producer': {
    ...FIELDS,
    covers: ['topic.producer()', 'producer.send()', 'producer.enqueue()'],
    codecs: ['gzip', 'zstd'],
    async send({ client }, topic, record, codec) {
      await using producer = client.topic(topic).producer(codec && { compression: codec as 'gzip' | 'zstd' });
      await producer.send(toClient(record));
    },
  },
  'a batch appender': {
    covers: ['topic.batchAppender()'],
    limits: [],
    gaps: [],
    // A batch that is not from Kafka marks its empty values itself.
    topics: ['plain', 'streams'],
    async send({ client }, topic, record) {
      const appender = await client.topic(topic).batchAppender(0);
      await appender.append(batchOf(record), 1).finally(() => appender.close());
    },
  },
  'enqueue()': {
    ...FIELDS,
    // A list of jobs uses one header of each job itself.
    limits: [SIZE, headerLimit(RECORD_HEADERS_MAX - 1), TIME],
    covers: ['topic.enqueue()', 'workQueue.enqueue()'],
    send: ({ client }, topic, record) => client.topic(topic).enqueue([toClient(record)]),
  },
  'a delayed record': {
    ...FIELDS,
    covers: ['message appendLater', 'topic.appendLater()'],
    send: ({ client }, topic, record) => client.topic(topic).appendLater(toClient(record), { afterMs: 1 }),
  },
  'an outbox': {
    ...FIELDS,
    covers: ['outbox.prepare()'],
    async send({ client }, topic, record) {
      await using outbox = client.outbox('outbox', { check: () => 'commit' });
      await (await outbox.prepare({ topic, ...toClient(record) })).commit();
    },
  },
  "a commit's output": {
    ...COMMIT,
    covers: ['groupSubscription.run()'],
    async send(site, topic, record) {
      await site.commit(await newInput(site), ({ append }) => append({ topic, ...toClient(record) }));
    },
  },
  'stream.append()': {
    ...OWN_TIME,
    covers: ['stream.append()', 'stream.appendBatch()'],
    limits: [SIZE, HEADERS],
    topics: ['streams'],
    send({ client }, topic, record) {
      const { key: _, value, ...options } = toClient(record);
      return client.topic(topic).stream(`${record.key}`).append(value, options);
    },
  },
  "a client's schedule": {
    ...OWN_TIME,
    covers: ['client.schedule()'],
    limits: [HEADERS],
    async send(site, topic, record) {
      const [name, tail] = [site.newName(), await site.tail(topic)];
      await using _ = await site.client.schedule(name, NEVER, { topic: site.client.topic(topic), ...toClient(record) });
      await site.client.runSchedule(name);
      await site.filled(topic, tail + 1);
    },
  },
  'a stored schedule': {
    gaps: [...OWN_TIME.gaps, GAPS.noNull],
    // A compacted topic refuses its empty values, which cannot have a mark.
    topics: ['plain', 'streams'],
    covers: ['storeSchedule', 'admin.storeSchedule()', 'logdrive schedule store'],
    limits: [sizeLimit(STORED_RECORD_BYTES_MAX), HEADERS],
    async send(site, topic, record) {
      const name = site.newName();
      const { isNull: _, ...template } = toClient(record);
      await site.client.admin.storeSchedule(name, NEVER, { topic: site.client.topic(topic), ...template });
      await site.client.runSchedule(name);
    },
  },
  'HTTP with JSON': {
    ...FIELDS,
    covers: [RECORDS_ROUTE],
    send: (site, topic, record) => site.json(recordsOf(topic), { records: [toJson(record)] }),
  },
  'HTTP with NDJSON': {
    ...FIELDS,
    covers: [RECORDS_ROUTE],
    send: (site, topic, record) => site.send(recordsOf(topic), 'application/x-ndjson', JSON.stringify(toJson(record))),
  },
  'HTTP with a raw body': {
    ...ONLY_VALUE,
    covers: [RECORDS_ROUTE],
    send: (site, topic, { value }) => site.send(recordsOf(topic), 'application/octet-stream', value!),
  },
  'a delayed record over HTTP': {
    ...FIELDS,
    covers: [RECORDS_ROUTE],
    send: (site, topic, record) => site.json(`${recordsOf(topic)}?deliverAfterMs=1`, { records: [toJson(record)] }),
  },
  'a job over HTTP': {
    ...FIELDS,
    limits: [SIZE, TIME],
    covers: ['POST /v1/topics/:topic/jobs'],
    send: (site, topic, record) => site.json(`POST /v1/topics/${topic}/jobs`, { jobs: [toJson(record)] }),
  },
  'an outbox over HTTP': {
    ...FIELDS,
    covers: ['prepare'],
    async send(site, topic, record) {
      const { id } = await site.json('POST /v1/outboxes/outbox/records', { records: [{ topic, ...toJson(record) }] });
      await site.json(`PUT /v1/outboxes/outbox/records/${id}`, { verdict: 'commit' });
    },
  },
  "a commit's output over HTTP": {
    ...COMMIT,
    limits: [SIZE, TIME],
    covers: ['commitBatch'],
    async send(site, topic, record) {
      const [input, group] = [await newInput(site), `POST /v1/groups/${site.newName()}`];
      const { partitions } = await site.json(`${group}/consumers/c`, { topics: [input], waitMs: 10_000 });
      const position = { consumer: 'c', topic: input, partition: 0, grant: partitions[0].grant, from: 0, next: 1 };
      await site.json(`${group}/commits`, { ...position, records: [{ topic, ...toJson(record) }] });
    },
  },
  'a stream over HTTP': {
    ...FIELDS,
    covers: ['POST /v1/topics/:topic/streams/:stream'],
    topics: ['streams'],
    send: (site, topic, record) =>
      site.json(`POST /v1/topics/${topic}/streams/${record.key}`, { records: [toJson({ ...record, key: null })] }),
  },
  'produce --json': {
    ...FIELDS,
    covers: ['logdrive produce'],
    codecs: ['gzip', 'zstd'],
    send: (site, topic, record, codec) =>
      site.command(
        ['produce', topic, '--json', ...(codec ? ['--compression', codec] : [])],
        JSON.stringify(toJson(record)),
      ),
  },
  'produce --whole': {
    ...ONLY_VALUE,
    covers: ['logdrive produce'],
    send: (site, topic, { value }) => site.command(['produce', topic, '--whole'], value!),
  },
  'the Kafka port': kafka('kafkaAddress'),
  'the shared Kafka port': kafka('kafkaSharedAddress'),
};

/** A record of this kind for an entrance, with a key of its own unless the kind or the entrance rules that out. */
export function recordFor(kind: Kind, entrance: Entrance, key = 'n00000'): Content {
  return contentOf(kind, entrance.gaps.includes(GAPS.onlyValue) ? null : Buffer.from(key));
}

/** The kinds of topics in which the entrance can express such a record. */
export function topicsFor(kind: Kind, entrance: Entrance): TopicKind[] {
  if (kind.codec !== undefined && !entrance.codecs?.includes(kind.codec)) return [];
  const record = recordFor(kind, entrance);
  return (kind.topics ?? (['plain', 'streams'] as const)).filter((topic) => {
    const left = leftOf(record, entrance.gaps, topic);
    return (entrance.topics?.includes(topic) ?? true) && isDeepStrictEqual(left, record);
  });
}

export function limitOn(kind: Kind, entrance: Entrance): Limit | undefined {
  const record = recordFor(kind, entrance);
  return entrance.limits.find(({ isExceeded }) => isExceeded(record));
}

/** Sends a record, and waits until the topic has it. @returns what was sent, and what is stored. */
export async function enter(site: Site, topic: string, kind: Kind, entrance: Entrance): Promise<[Content, Content]> {
  const [record, offset] = [recordFor(kind, entrance, site.newName()), await site.tail(topic)];
  await entrance.send(site, topic, record, kind.codec);
  await site.filled(topic, offset + 1);
  const [stored] = await site.stored(topic, offset);
  return [{ ...record, timestamp: record.timestamp ?? stored!.timestamp }, stored!];
}
