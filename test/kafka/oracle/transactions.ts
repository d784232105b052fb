/**
 * Random transactions of one transactional id, with repeated requests, wrong sequences, and requests of replaced
 * producers. After each transaction, both sides must show the same committed records and the same position.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { BATCH_OVERHEAD_BYTES } from '../../../src/protocol/index.ts';
import { coordinates } from '../../server/kafka/support/connect.ts';
import { batchOf, fetchRequest, produceRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message, Wire } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import { type Both, both, type Pair, type Side, wholeBatchesIn } from './pair.ts';

const PARTITIONS = [0, 1];
const TRANSACTIONAL = 0x10;
const CONTROL = 0x20;
const ATTRIBUTES_AT = 21;
const READ_COMMITTED = 1;
/** Later versions of Produce add their partitions to the transaction by themselves (KIP-890). */
const PRODUCE_VERSIONS = [3, 5, 7, 8, 9, 10];
/** The coordinator is loading, or is still ending the previous transaction. */
const NOT_YET = /rrorCode":(14|15|16|51)\b/;
const PRODUCER_FENCED = 90;
const INVALID_PRODUCER_EPOCH = 47;

interface Identity {
  readonly producerId: number;
  readonly producerEpoch: number;
}

export class TransactionComparison {
  readonly #pair: Pair;
  /** The topic, the group and the transactional id. */
  readonly #name: string;
  #producer!: Both<Identity>;
  #sequences: number[] = [];
  #values = 0;
  #position = 0;

  constructor(pair: Pair, name: string) {
    this.#pair = pair;
    this.#name = name;
  }

  async run(transactions: number): Promise<void> {
    const { random, wires } = this.#pair;
    const topics = [{ name: this.#name, numPartitions: PARTITIONS.length, replicationFactor: 1 }];
    await this.#pair.ask('CreateTopics', { topics });
    await this.#pair.settle();
    await both((side) => coordinates(wires[side], this.#name));
    await this.#ask('FindCoordinator', () => ({ key: this.#name, keyType: 1 }), 3);
    await this.#ask('InitProducerId', () => ({ transactionalId: this.#name, transactionTimeoutMs: 2 ** 30 }));
    expect((await this.#initialize()).map(({ producerEpoch }) => producerEpoch)).toEqual([0, 0]);
    await this.#end(true);
    for (let count = 0; count < transactions; count++) {
      await this.#write();
      for (let steps = random.below(4); steps > 0; steps--) {
        await random.pick([() => this.#write(), () => this.#sendOffset(), () => this.#actAsStranger()])();
      }
      const isReplaced = random.chance(0.2);
      if (isReplaced) await this.#replace();
      else await this.#end(random.chance(0.7));
      await this.#compareResults();
      // This repeats the verdict, contradicts it, or finds no transaction.
      if (random.chance(0.4)) await this.#end(isReplaced || random.chance(0.5));
    }
  }

  async #initialize(): Promise<Both<Identity>> {
    const request = { transactionalId: this.#name, transactionTimeoutMs: 900_000 };
    this.#producer = await this.#ask('InitProducerId', () => request);
    this.#sequences = PARTITIONS.map(() => 0);
    return this.#producer;
  }

  async #write(): Promise<void> {
    const { random } = this.#pair;
    const partition = random.pick(PARTITIONS);
    const values = Array.from({ length: 1 + random.below(3) }, () => `v${this.#values++}`);
    const sequence = this.#sequences[partition]!;
    this.#sequences[partition] = sequence + values.length;
    await this.#addPartition(partition);
    await this.#produce(partition, values, sequence);
    if (random.chance(0.3)) await this.#produce(partition, values, sequence);
    if (random.chance(0.2)) await this.#produce(partition, ['early'], sequence + values.length + 1);
  }

  async #sendOffset(producer = this.#producer): Promise<void> {
    await this.#addOffsets(producer);
    const partitions = [{ partitionIndex: 0, committedOffset: ++this.#position, committedMetadata: 'note' }];
    const request = { groupId: this.#name, topics: [{ name: this.#name, partitions }] };
    await this.#ask('TxnOffsetCommit', (side) => ({ ...this.#fields(producer[side]), ...request }));
  }

  async #replace(): Promise<void> {
    const [replaced, sequence] = [this.#producer, this.#sequences[0]!];
    await this.#initialize();
    await this.#produce(0, ['fenced'], sequence, replaced);
    await this.#actAs(replaced);
  }

  #actAsStranger(): Promise<unknown> {
    const stranger = { producerId: 2 ** 40, producerEpoch: 0 };
    return this.#actAs([stranger, stranger]);
  }

  #actAs(producer: Both<Identity>): Promise<unknown> {
    return this.#pair.random.pick([
      () => this.#addPartition(0, producer),
      () => this.#sendOffset(producer),
      () => this.#end(true, producer),
    ])();
  }

  #addPartition(partition: number, producer = this.#producer): Promise<unknown> {
    return this.#ask('AddPartitionsToTxn', (side) => ({
      v3AndBelowTransactionalId: this.#name,
      v3AndBelowProducerId: producer[side].producerId,
      v3AndBelowProducerEpoch: producer[side].producerEpoch,
      v3AndBelowTopics: [{ name: this.#name, partitions: [partition] }],
    }));
  }

  #addOffsets(producer: Both<Identity>): Promise<unknown> {
    return this.#ask('AddOffsetsToTxn', (side) => ({ ...this.#fields(producer[side]), groupId: this.#name }));
  }

  #produce(partition: number, values: string[], sequence: number, producer = this.#producer): Promise<unknown> {
    // After old records, each marker would begin a segment, and a fetch from Kafka ends with its segment.
    const timestampMs = Date.now();
    const records = values.map((value) => ({ value, timestampMs }));
    const request = (side: Side): object => {
      const { producerId: id, producerEpoch: epoch } = producer[side];
      const batch = batchOf(records, { id, epoch, sequence, attributes: TRANSACTIONAL });
      return { ...produceRequest(this.#name, batch, partition), transactionalId: this.#name };
    };
    return this.#ask('Produce', request, this.#pair.random.pick(PRODUCE_VERSIONS));
  }

  #end(isCommit: boolean, producer = this.#producer): Promise<unknown> {
    return this.#ask('EndTxn', (side) => ({ ...this.#fields(producer[side]), committed: isCommit }));
  }

  #fields({ producerId, producerEpoch }: Identity): object {
    return { transactionalId: this.#name, producerId, producerEpoch };
  }

  /** Repeats the request on each side as a client would, and compares the final responses. */
  async #ask(api: ApiName, request: (side: Side) => object, version = this.#pair.version(api)): Promise<Both<Message>> {
    const responses = await both(async (side) => {
      for (;;) {
        const response = await this.#pair.wires[side].ask(api, request(side), version);
        if (!NOT_YET.test(JSON.stringify(response))) return response;
        await sleep(10);
      }
    });
    const shown = JSON.stringify(request(1), (key, value) => (key === 'records' ? undefined : value));
    this.#pair.compare(api, `${version} ${shown}`, [comparable(responses[0]), comparable(responses[1])]);
    return responses;
  }

  /** logdrive must show the results at once. Kafka writes its markers after it has responded. */
  async #compareResults(): Promise<void> {
    const [kafka, logdrive] = this.#pair.wires;
    const results = await resultsOn(logdrive, this.#name);
    expect(results).toEqual(await eventually(() => resultsOn(kafka, this.#name), { what: "Kafka's markers" }));
  }
}

function comparable(response: Message): Message {
  return JSON.parse(JSON.stringify(response), (key, value) => {
    // Kafka's offsets count markers and aborted records, and its epochs count the aborts of replaced producers.
    if (key === 'baseOffset' || key === 'producerEpoch') return value >= 0;
    return /errorCode$/i.test(key) && value === PRODUCER_FENCED ? INVALID_PRODUCER_EPOCH : value;
  });
}

/** @returns undefined while a transaction has not ended everywhere. */
async function resultsOn(wire: Wire, name: string): Promise<object | undefined> {
  const request = { groupId: name, topics: [{ name, partitionIndexes: [0] }], requireStable: true };
  const [position] = (await wire.ask('OffsetFetch', request, 7)).topics[0].partitions;
  if (position.errorCode !== 0) return undefined;
  const batches: string[][] = [];
  for (const partition of PARTITIONS) {
    const { responses } = await wire.ask('Fetch', {
      ...fetchRequest(name, 0, partition),
      isolationLevel: READ_COMMITTED,
    });
    const [fetched] = responses[0].partitions;
    if (fetched.lastStableOffset !== fetched.highWatermark) return undefined;
    batches.push(committedBatchesIn(fetched));
  }
  return { position, batches };
}

/** Skips each aborted transaction up to its marker, as a consumer does. */
function committedBatchesIn({ records, abortedTransactions }: Message): string[] {
  const abortedFrom = new Set(abortedTransactions?.map(({ firstOffset }: Message) => firstOffset));
  let isAborted = false;
  return wholeBatchesIn(records).flatMap((batch) => {
    const isMarker = (batch.readInt16BE(ATTRIBUTES_AT) & CONTROL) !== 0;
    isAborted = !isMarker && (isAborted || abortedFrom.has(Number(batch.readBigInt64BE())));
    return isMarker || isAborted ? [] : batch.toString('latin1', BATCH_OVERHEAD_BYTES);
  });
}
