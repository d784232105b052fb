/** Sends each request to Kafka and to logdrive, and requires equal responses, except as docs/kafka.md says. */
import { gunzipSync } from 'node:zlib';
import { expect } from 'vitest';
import { BATCH_OVERHEAD_BYTES, readBatchHeader } from '../../../src/protocol/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { connectTo } from '../../server/kafka/support/connect.ts';
import { type ApiName, apiOf, type Message, type Wire } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';

export type Both<T> = readonly [kafka: T, logdrive: T];
export type Side = 0 | 1;

/** Fields that identify a cluster or are text for people, and the leader epoch, which is always -1. */
const UNCOMPARED = new Set([
  ...['errorMessage', 'recordErrors', 'host', 'port', 'clusterId', 'topicId', 'producerId', 'leaderEpoch'],
  // Only transactions have these, and both null and an empty list mean none.
  'abortedTransactions',
  // Kafka fills this in for a duplicate.
  'logAppendTimeMs',
]);
/** The fields that say which item has failed. Clients ignore the others beside an error code. */
const BESIDE_ERROR = new Set(['errorCode', 'name', 'index', 'partitionIndex', 'groupId', 'resourceName']);
/** Kafka 4 refuses the older versions of these APIs. */
const FIRST_VERSIONS: Partial<Record<ApiName, number>> = {
  Produce: 3,
  OffsetCommit: 2,
  CreateTopics: 2,
  DeleteTopics: 1,
  DescribeConfigs: 1,
  DescribeLogDirs: 1,
};

/** Each compared API with each of its error codes. */
export const SEEN: Set<string> = new Set();

export function both<T>(work: (side: Side) => Promise<T>): Promise<Both<T>> {
  return Promise.all([work(0), work(1)]);
}

export class Pair {
  readonly random: Prng;
  readonly addresses: Both<string>;
  readonly wires: Both<Wire>;
  /** The names under which random ids are compared. */
  readonly aliases: Map<string, string> = new Map();
  readonly #history: string[] = [];

  static async open(addresses: Both<string>, random: Prng): Promise<Pair> {
    return new Pair(addresses, await both((side) => connectTo(addresses[side])), random);
  }

  private constructor(addresses: Both<string>, wires: Both<Wire>, random: Prng) {
    this.addresses = addresses;
    this.wires = wires;
    this.random = random;
  }

  version(name: ApiName, first: number = FIRST_VERSIONS[name] ?? apiOf(name).first): number {
    return first + this.random.below(apiOf(name).last - first + 1);
  }

  /** @param adjust Removes a documented difference from a response. */
  async ask(
    name: ApiName,
    request: object | ((side: Side) => object),
    version: number = this.version(name),
    adjust?: (response: Message) => void,
  ): Promise<Both<Message>> {
    const bodyOf = (side: Side) => (typeof request === 'function' ? request(side) : request);
    const responses = await both((side) => this.wires[side].ask(name, bodyOf(side), version));
    for (const response of responses) adjust?.(response);
    const shown = JSON.stringify(bodyOf(1), (_, value) => (value?.type === 'Buffer' ? value.data.length : value));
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
    const name = `barrier-${this.random.below(2 ** 31)}`;
    await kafka.ask('CreateTopics', { topics: [{ name, numPartitions: 1, replicationFactor: 1 }] });
    const request = { replicaId: -1, topics: [{ name, partitions: [{ timestamp: -1 }] }] };
    const isLed = async () => (await kafka.ask('ListOffsets', request, 5)).topics[0].partitions[0].errorCode === 0;
    await eventually(isLed, { what: `Kafka to lead ${name}` });
  }

  /** The order of topics, partitions and members has no meaning. */
  #comparable(value: Message, key = ''): Message {
    if (key === 'records') return batchesIn(value ?? Buffer.alloc(0));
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

/** Kafka keeps the compression and the producer of a batch, and may cut off the last one. */
function batchesIn(bytes: Buffer): object[] {
  if (bytes.length < BATCH_OVERHEAD_BYTES) return [];
  const { batchBytes, attributes, crc: _crc, leaderEpoch: _epoch, ...header } = readBatchHeader(bytes);
  if (batchBytes > bytes.length) return [];
  const records = bytes.subarray(BATCH_OVERHEAD_BYTES, batchBytes);
  const plain = attributes === 0 ? records : gunzipSync(records);
  return [{ ...header, records: plain.toString('hex') }, ...batchesIn(bytes.subarray(batchBytes))];
}
