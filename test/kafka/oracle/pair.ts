/** Sends each request to Kafka and to logdrive, and requires equal responses, except as differences.ts says. */
import { inspect } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { expect } from 'vitest';
import { BATCH_OVERHEAD_BYTES, readBatchHeader } from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { connectTo } from '../../server/kafka/support/connect.ts';
import { type ApiName, apiOf, type Message, type Wire } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import { DIFFERENCES } from './differences.ts';

export type Both<T> = readonly [kafka: T, logdrive: T];
export type Side = 0 | 1;

/** These fields also differ between two Kafka clusters. */
const IDENTITIES = ['host', 'port', 'clusterId', 'topicId', 'producerId'];
const UNCOMPARED = new Set([...IDENTITIES, ...DIFFERENCES.flatMap(({ fields = [] }) => fields)]);
/** The fields that say which item has failed. Clients ignore the others beside an error code. */
const BESIDE_ERROR = new Set(['errorCode', 'name', 'index', 'partitionIndex', 'groupId', 'resourceName']);
const BROKER_IDS = new Set(['nodeId', 'brokerId', 'controllerId', 'leaderId', 'replicaNodes', 'isrNodes']);
/** Kafka 4 refuses the older versions of these APIs. */
const FIRST_VERSIONS: Partial<Record<ApiName, number>> = {
  Produce: 3,
  OffsetCommit: 2,
  CreateTopics: 2,
  DeleteTopics: 1,
  DescribeConfigs: 1,
  DescribeLogDirs: 1,
  DescribeAcls: 1,
};

/** Each compared API with each of its error codes. */
export const SEEN: Set<string> = new Set();

/** Keeps the names of barriers apart when two pairs have the same seed. */
let barriers = 0;

export function both<T>(work: (side: Side) => Promise<T>): Promise<Both<T>> {
  return Promise.all([work(0), work(1)]);
}

export class Pair {
  readonly random: Prng;
  readonly addresses: Both<string>;
  readonly wires: Both<Wire>;
  /** The names under which random ids are compared. */
  readonly aliases: Map<string, string> = new Map();
  /** logdrive's side is the shared port, whose broker 0 stands for Kafka's broker 1. */
  isShared = false;
  readonly #history: string[] = [];

  static async open(addresses: Both<string>, random: Prng): Promise<Pair> {
    const wires = await both((side) => connectTo(addresses[side]));
    // Without this request, the random versions of the later ones could pass for those of KafkaJS.
    await both((side) => wires[side].ask('ApiVersions', {}, 0));
    return new Pair(addresses, wires, random);
  }

  private constructor(addresses: Both<string>, wires: Both<Wire>, random: Prng) {
    this.addresses = addresses;
    this.wires = wires;
    this.random = random;
  }

  version(name: ApiName, first: number = FIRST_VERSIONS[name] ?? apiOf(name).first): number {
    return first + this.random.below(apiOf(name).last - first + 1);
  }

  /** @param adjust Removes what other tests have added to a response. */
  async ask(
    name: ApiName,
    request: object | ((side: Side) => object),
    version: number = this.version(name),
    adjust?: (response: Message) => void,
  ): Promise<Both<Message>> {
    const bodyOf = (side: Side) => (typeof request === 'function' ? request(side) : request);
    const responses = await both((side) => this.wires[side].ask(name, bodyOf(side), version));
    for (const response of responses) {
      for (const { masks } of DIFFERENCES) masks?.[name]?.(response, bodyOf(1));
      adjust?.(response);
    }
    const shown = inspect(bodyOf(1), { depth: null, compact: true, breakLength: Infinity, maxStringLength: 300 });
    this.compare(name, `${version} ${shown}`, responses);
    return responses;
  }

  compare(name: ApiName, request: string, responses: Both<Message>): void {
    const [kafka, logdrive] = responses.map((response) => this.#comparable(response));
    this.#history.push(`${name} ${request}`);
    for (const [, code] of JSON.stringify(kafka).matchAll(/"errorCode":(-?\d+)/g)) SEEN.add(`${name} ${code}`);
    expect(logdrive, this.#history.slice(-3).join('\n')).toEqual(kafka);
  }

  /** Kafka's broker applies changes after it has acknowledged them, but in order. So this waits for one more. */
  async settle(): Promise<void> {
    const [kafka] = this.wires;
    const name = `barrier-${this.random.below(2 ** 31)}-${barriers++}`;
    await kafka.ask('CreateTopics', { topics: [{ name, numPartitions: 1, replicationFactor: 1 }] });
    const request = { replicaId: -1, topics: [{ name, partitions: [{ timestamp: -1 }] }] };
    const isLed = async () => (await kafka.ask('ListOffsets', request, 5)).topics[0].partitions[0].errorCode === 0;
    await eventually(isLed, { what: `Kafka to lead ${name}` });
  }

  /** The order of topics, partitions and members has no meaning. */
  #comparable(value: Message, key = ''): Message {
    if (key === 'sessionId') return value !== 0;
    if (key === 'responses' && value[0]?.partitions) return this.#comparable(partitionsIn(value));
    if (this.isShared && BROKER_IDS.has(key)) return [value].flat().map((id) => id || 1);
    if (key === 'records') return wholeBatchesIn(value).map(comparableBatch);
    if (value instanceof Uint8Array) return Buffer.from(value).toString('hex');
    if (typeof value !== 'object' || value === null) return this.aliases.get(value) ?? value;
    if (Array.isArray(value)) {
      return value
        .map((item) => this.#comparable(item))
        .sort((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b)));
    }
    const names = Object.keys(value).filter((name) =>
      value.errorCode ? BESIDE_ERROR.has(name) : !UNCOMPARED.has(name),
    );
    return Object.fromEntries(names.map((name) => [name, this.#comparable(value[name], name)]));
  }
}

/** Kafka may name a topic several times in the response to a Fetch. */
function partitionsIn(topics: readonly Message[]): Message[] {
  return topics.flatMap(({ topic, partitions }) => partitions.map((partition: Message) => ({ topic, partition })));
}

/** Kafka may cut off the last batch of a partition. */
export function wholeBatchesIn(bytes: Buffer | null): Buffer[] {
  if (bytes === null || bytes.length < BATCH_OVERHEAD_BYTES) return [];
  const end = 12 + bytes.readInt32BE(8);
  return end > bytes.length ? [] : [bytes.subarray(0, end), ...wholeBatchesIn(bytes.subarray(end))];
}

/** Kafka keeps the compression and the producer of a batch. */
function comparableBatch(batch: Buffer): object {
  const { batchBytes: _bytes, attributes, crc: _crc, leaderEpoch: _epoch, ...header } = readBatchHeader(batch);
  const records = batch.subarray(BATCH_OVERHEAD_BYTES);
  return { ...header, records: (attributes === 0 ? records : gunzipSync(records)).toString('hex') };
}
