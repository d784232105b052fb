/** A transactional Kafka producer. */
import { compress } from 'snappyjs';
import { groupBy } from '../../../src/base/group-by.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { batchOf, produceRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import { must } from '../kafka/kafka-oracle.ts';
import { ACCOUNT_PARTITIONS, ACCOUNTS, type Bank } from './bank.ts';
import { type KafkaRequests, type Route, resultIn } from './kafka-requests.ts';
import type { Output } from './ledger.ts';

/** The producer was replaced or has timed out, or its member has left. A requested commit may have succeeded. */
export class Fenced extends Error {}

/** The type of a transactional id in FindCoordinator. */
export const TRANSACTION_KEY = 1;
const [SNAPPY, TRANSACTIONAL] = [2, 16];
/** The audit topic can be deleted, or get streams. */
const AUDIT_CODES: readonly number[] = [CODES.UNKNOWN_TOPIC_OR_PARTITION, CODES.INVALID_RECORD];

export class KafkaProducer {
  readonly #requests: KafkaRequests;
  readonly #bank: Bank;
  readonly #home: Route;
  readonly #leaders = new Map<string, Route>();
  readonly #sequences = new Map<Route, number>();
  #writer: { readonly transactionalId: string; readonly producerId: number; readonly producerEpoch: number };
  /** Whether a request of this transaction may still arrive. After an abort, only a new epoch keeps it out. */
  #hasStrays = false;

  constructor(requests: KafkaRequests, bank: Bank, transactionalId: string) {
    this.#requests = requests;
    this.#bank = bank;
    this.#home = { find: () => requests.client.coordinator(transactionalId, TRANSACTION_KEY) };
    this.#writer = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  /** Begins an epoch. */
  async init(): Promise<void> {
    const transactionTimeoutMs = this.#bank.strikes(this.#requests.client.it, 0.1) ? 300 : 10_000;
    const { producerId, producerEpoch } = await this.#ask(this.#home, 'InitProducerId', { transactionTimeoutMs });
    this.#writer = { ...this.#writer, producerId, producerEpoch };
    this.#sequences.clear();
  }

  /** Begins a transaction with these records. @returns false if it must be aborted. */
  async send(outputs: readonly Output[]): Promise<boolean> {
    this.#hasStrays = false;
    if (outputs.length === 0) return true;
    const parts = [...groupBy(outputs, (output) => `${output.target} ${partitionOf(output)}`).values()];
    await this.#ask(this.#home, 'AddPartitionsToTxn', {
      v3AndBelowTransactionalId: this.#writer.transactionalId,
      v3AndBelowProducerId: this.#writer.producerId,
      v3AndBelowProducerEpoch: this.#writer.producerEpoch,
      v3AndBelowTopics: Array.from(
        groupBy(outputs, ({ target }) => this.#bank.topicOf(target)),
        ([name, own]) => ({ name, partitions: [...new Set(own.map(partitionOf))] }),
      ),
    });
    const codes = await Promise.all(parts.map((part) => this.#produce(part)));
    if (codes.includes(CODES.INVALID_PRODUCER_EPOCH)) throw new Fenced();
    this.#hasStrays = codes.some((code) => code !== CODES.NONE);
    return !this.#hasStrays;
  }

  /** @returns the error code, which is NONE or one of `finalCodes`. */
  async sendOffsets(coordinator: Route, request: Message, finalCodes: readonly number[]): Promise<number> {
    await this.#ask(this.#home, 'AddOffsetsToTxn', { groupId: request.groupId });
    const { errorCode, isRepeated } = await this.#ask(coordinator, 'TxnOffsetCommit', request, finalCodes);
    this.#hasStrays ||= isRepeated;
    return errorCode;
  }

  /** @returns false if the commit is refused, because the group has rebalanced. */
  async commit(): Promise<boolean> {
    const { errorCode } = await this.#ask(this.#home, 'EndTxn', { committed: true }, [CODES.UNKNOWN_PRODUCER_ID]);
    return errorCode === CODES.NONE;
  }

  async abort(): Promise<void> {
    await this.#ask(this.#home, 'EndTxn', { committed: false });
    if (this.#hasStrays) await this.init();
  }

  /** Sends the batches for one partition at once, and repeats the failed ones in order. @returns the error code. */
  async #produce(outputs: readonly Output[]): Promise<number> {
    const { client } = this.#requests;
    const { random } = client.it;
    const { target } = outputs[0]!;
    const [topic, partition] = [this.#bank.topicOf(target), partitionOf(outputs[0]!)];
    const route = this.#routeTo(topic, partition);
    const { transactionalId, producerId: id, producerEpoch: epoch } = this.#writer;
    const size = Math.ceil(outputs.length / random.pick([1, 1, 3]));
    const batches = Array.from({ length: Math.ceil(outputs.length / size) }, (_, at) => {
      const records = outputs.slice(at * size, (at + 1) * size);
      const sequence = this.#sequences.get(route) ?? 0;
      this.#sequences.set(route, sequence + records.length);
      const codec = random.chance(0.3) && { attributes: TRANSACTIONAL | SNAPPY, transform: compress<Buffer> };
      const bytes = batchOf(records, { id, epoch, sequence, attributes: TRANSACTIONAL, ...codec });
      return { records, request: { ...produceRequest(topic, bytes, partition), transactionalId } };
    });
    const node = batches.length > 1 ? route.node : undefined;
    const responses = await Promise.all(batches.map(({ request }) => node && client.ask(node, 'Produce', request)));
    const results = responses.map((response) => resultIn('Produce', response));
    const failed = results.find(({ errorCode }) => errorCode !== CODES.NONE);
    must(failed?.errorCode !== CODES.OUT_OF_ORDER_SEQUENCE_NUMBER, 'a batch of a transaction overtook an earlier one');
    const finalCodes = [CODES.INVALID_PRODUCER_EPOCH, ...(target === 'audit' ? AUDIT_CODES : [])];
    for (const [at, { records, request }] of batches.entries()) {
      let result = results[at];
      if (result.errorCode !== CODES.NONE) result = await this.#requests.insist(route, 'Produce', request, finalCodes);
      if (result.errorCode !== CODES.NONE) return result.errorCode;
      for (const [delta, record] of records.entries()) record.offsetMin = result.baseOffset + delta;
    }
    return CODES.NONE;
  }

  /** Any node can say that a topic without a leader is deleted. */
  #routeTo(topic: string, partition: number): Route {
    const { client } = this.#requests;
    const { random, world } = client.it;
    const route = this.#leaders.get(`${topic}/${partition}`) ?? {
      find: async () => (await client.leaderOf(partition, topic)) ?? random.pick([...world.cluster.nodes.keys()]),
    };
    this.#leaders.set(`${topic}/${partition}`, route);
    return route;
  }

  async #ask(route: Route, name: ApiName, body: object, finalCodes: readonly number[] = []): Promise<Message> {
    const codes = [CODES.INVALID_PRODUCER_EPOCH, ...finalCodes];
    const result = await this.#requests.insist(route, name, { ...this.#writer, ...body }, codes);
    if (result.errorCode === CODES.INVALID_PRODUCER_EPOCH) throw new Fenced();
    return result;
  }
}

function partitionOf({ target, key }: Output): number {
  return target === 'accounts' ? ACCOUNTS.indexOf(key) % ACCOUNT_PARTITIONS : 0;
}
