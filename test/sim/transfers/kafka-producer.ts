/** A transactional Kafka producer. It takes a new epoch only when the real client of its kind does. */
import { compress } from 'snappyjs';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { batchOf, produceRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import { must } from '../kafka/kafka-oracle.ts';
import { ACCOUNT_PARTITIONS, ACCOUNTS, type Bank } from './bank.ts';
import { CLIENTS, type ClientKind } from './kafka-clients.ts';
import { Leftovers } from './kafka-leftovers.ts';
import { GIVEN_UP, type KafkaRequests, type Route, resultIn } from './kafka-requests.ts';
import type { Excuse, Output } from './ledger.ts';

/**
 * The producer was replaced, has timed out or has a fatal error, so its process ends.
 * A requested commit may have succeeded.
 */
export class Fenced extends Error {}

/** The type of a transactional id in FindCoordinator. */
export const TRANSACTION_KEY = 1;
export const TIMEOUT_MS_MAX = 10_000;
const [SNAPPY, TRANSACTIONAL] = [2, 16];
const ABORTABLE: readonly number[] = [CODES.UNKNOWN_PRODUCER_ID, CODES.TRANSACTION_ABORTABLE];
/** The audit topic can be deleted, or get streams. */
const AUDIT_CODES: readonly number[] = [CODES.UNKNOWN_TOPIC_OR_PARTITION, CODES.INVALID_RECORD];

export interface ProducerOptions {
  readonly kind: ClientKind;
  readonly transactionalId: string;
  /** Whether the nodes let it keep its epoch after an abort. */
  readonly keepsEpoch: boolean;
}

export class KafkaProducer {
  readonly #requests: KafkaRequests;
  readonly #bank: Bank;
  readonly #kind: ClientKind;
  readonly #keepsEpoch: boolean;
  readonly #home: Route;
  readonly #leaders = new Map<string, Route>();
  readonly #sequences = new Map<Route, number>();
  /** The partitions in which a batch of a kept epoch has failed. */
  readonly #failedPlaces = new Set<string>();
  #writer: { readonly transactionalId: string; readonly producerId: number; readonly producerEpoch: number };
  /** Whether the client has to end the transaction with EndTxn. */
  #isStarted = false;
  #needsEpoch = false;
  #hasAborted = false;
  #leftovers = new Leftovers();

  constructor(requests: KafkaRequests, bank: Bank, { kind, transactionalId, keepsEpoch }: ProducerOptions) {
    this.#requests = requests;
    this.#bank = bank;
    this.#kind = kind;
    this.#keepsEpoch = keepsEpoch;
    this.#home = { find: () => requests.client.coordinator(transactionalId, TRANSACTION_KEY) };
    this.#writer = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  async init(): Promise<void> {
    const transactionTimeoutMs = this.#bank.strikes(this.#requests.client.it, 0.1) ? 300 : TIMEOUT_MS_MAX;
    this.#beginEpoch(await this.#ask(this.#home, 'InitProducerId', { transactionTimeoutMs }));
  }

  #beginEpoch({ producerId, producerEpoch }: Message): void {
    this.#writer = { ...this.#writer, producerId, producerEpoch };
    this.#sequences.clear();
    this.#failedPlaces.clear();
    this.#needsEpoch = false;
    this.#hasAborted = false;
    this.#leftovers = new Leftovers();
  }

  /** Whether it has continued in its present epoch after an abort. */
  get hasKeptEpoch(): boolean {
    return this.#keepsEpoch && this.#hasAborted;
  }

  /** What earlier transactions of the epoch may add to a transaction with this content. */
  excuseFor(outputs: readonly Output[], positions: ReadonlyMap<number, number>): Excuse {
    return this.#leftovers.excuseFor(outputs.map(placeOf), positions);
  }

  /** Begins a transaction with these records. @returns false if it must be aborted. */
  async send(outputs: readonly Output[]): Promise<boolean> {
    if (outputs.length === 0) return true;
    const parts = [...Map.groupBy(outputs, placeOf).values()];
    const isAdded = await this.#add('AddPartitionsToTxn', {
      v3AndBelowTransactionalId: this.#writer.transactionalId,
      v3AndBelowProducerId: this.#writer.producerId,
      v3AndBelowProducerEpoch: this.#writer.producerEpoch,
      v3AndBelowTopics: Array.from(
        Map.groupBy(outputs, ({ target }) => this.#bank.topicOf(target)),
        ([name, own]) => ({ name, partitions: [...new Set(own.map(partitionOf))] }),
      ),
    });
    if (!isAdded) return false;
    const codes = await Promise.all(parts.map((part) => this.#produce(part)));
    return codes.every((code) => code === CODES.NONE);
  }

  /** @returns the error code: NONE, one of `finalCodes`, or GIVEN_UP if the transaction has failed otherwise. */
  async sendOffsets(coordinator: Route, request: Message, finalCodes: readonly number[]): Promise<number> {
    if (!(await this.#add('AddOffsetsToTxn', { groupId: request.groupId }))) return GIVEN_UP;
    const { errorCode, wasRetried } = await this.#ask(coordinator, 'TxnOffsetCommit', request, [
      ...finalCodes,
      ...this.#givenUp,
    ]);
    const rows = request.topics[0].partitions.map((row: Message) => [row.partitionIndex, row.committedOffset]);
    if (wasRetried) this.#leftovers.onUnansweredOffsets(new Map(rows));
    return errorCode;
  }

  get #givenUp(): readonly number[] {
    return this.#kind === 'aiokafka' ? [] : [GIVEN_UP];
  }

  async #add(name: ApiName, body: object): Promise<boolean> {
    const isAdded = this.#kind === 'Java 4' || (await this.#askHome(name, body, ABORTABLE)).errorCode === CODES.NONE;
    this.#isStarted ||= isAdded;
    return isAdded;
  }

  /** @returns false if the commit is refused. */
  async commit(): Promise<boolean> {
    // In a kept epoch, an error does not say that the transaction has failed.
    const fatal = this.hasKeptEpoch ? [CODES.INVALID_TXN_STATE] : [];
    const response = await this.#askHome('EndTxn', { committed: true }, [...ABORTABLE, ...fatal]);
    if (response.errorCode === CODES.INVALID_TXN_STATE) throw new Fenced();
    if (response.errorCode === CODES.NONE) this.#onEnded(response, true);
    return response.errorCode === CODES.NONE;
  }

  /** @returns false if the application has to create a new producer. */
  async abort(): Promise<boolean> {
    if (this.#isStarted) {
      const { afterAbort } = CLIENTS[this.#kind];
      const response = await this.#askHome('EndTxn', { committed: false }, [afterAbort]);
      const isKept = this.#keepsEpoch && response.errorCode === CODES.NONE;
      must(
        isKept || response.errorCode === afterAbort,
        `the abort of ${this.#kind} has got the code ${response.errorCode}`,
      );
      if (response.errorCode === CODES.INVALID_TXN_STATE) return false;
      this.#hasAborted = true;
      this.#onEnded(response, false);
    }
    if (!this.#needsEpoch) return true;
    if (CLIENTS[this.#kind].isPlain) return false;
    await this.init();
    this.#requests.client.it.count(`epoch raised by ${this.#kind}`);
    return true;
  }

  #onEnded(response: Message, isCommit: boolean): void {
    this.#leftovers.onEnd(isCommit);
    this.#isStarted = false;
    if (this.#kind === 'Java 4') this.#beginEpoch(response);
  }

  async #askHome(name: ApiName, body: object, finalCodes: readonly number[]): Promise<Message> {
    const result = await this.#ask(this.#home, name, body, finalCodes);
    const isIgnored = this.#kind === 'librdkafka' && name === 'AddOffsetsToTxn';
    this.#needsEpoch ||= result.errorCode === CODES.UNKNOWN_PRODUCER_ID && !isIgnored;
    return result;
  }

  /** Sends the batches for one partition at once, and repeats the failed ones in order. @returns the error code. */
  async #produce(outputs: readonly Output[]): Promise<number> {
    const { client } = this.#requests;
    const { random } = client.it;
    const { target } = outputs[0]!;
    const [topic, partition] = [this.#bank.topicOf(target), partitionOf(outputs[0]!)];
    const route = this.#routeTo(topic, partition);
    const { transactionalId, producerId: id, producerEpoch: epoch } = this.#writer;
    const size = Math.ceil(outputs.length / random.pick([1, 1, CLIENTS[this.#kind].isPlain ? 1 : 3]));
    const batches = Array.from({ length: Math.ceil(outputs.length / size) }, (_, at) => {
      const records = outputs.slice(at * size, (at + 1) * size);
      const sequence = this.#sequences.get(route) ?? 0;
      this.#sequences.set(route, sequence + records.length);
      const codec = random.chance(0.3) && { attributes: TRANSACTIONAL | SNAPPY, transform: compress<Buffer> };
      const bytes = batchOf(records, { id, epoch, sequence, attributes: TRANSACTIONAL, ...codec });
      return { records, sequence, request: { ...produceRequest(topic, bytes, partition), transactionalId } };
    });
    const node = batches.length > 1 ? route.node : undefined;
    const responses = await Promise.all(batches.map(({ request }) => node && client.ask(node, 'Produce', request)));
    const results = responses.map((response) => resultIn('Produce', response));
    const failed = results.find(({ errorCode }) => errorCode !== CODES.NONE);
    must(failed?.errorCode !== CODES.OUT_OF_ORDER_SEQUENCE_NUMBER, 'a batch of a transaction overtook an earlier one');
    const finalCodes = [
      CODES.INVALID_PRODUCER_EPOCH,
      CODES.INVALID_TXN_STATE,
      ...this.#givenUp,
      // The client and the home disagree about a failed batch.
      ...(this.#failedPlaces.has(placeOf(outputs[0]!)) ? [CODES.OUT_OF_ORDER_SEQUENCE_NUMBER] : []),
      ...(target === 'audit' ? AUDIT_CODES : []),
    ];
    for (const [at, { records, sequence, request }] of batches.entries()) {
      let result = results[at];
      if (result.errorCode !== CODES.NONE) result = await this.#requests.insist(route, 'Produce', request, finalCodes);
      if (result.errorCode !== CODES.NONE) {
        if (this.#kind === 'KafkaJS') this.#sequences.set(route, sequence);
        if (this.#keepsEpoch) this.#onFailedBatch(records, result);
        return result.errorCode;
      }
      for (const [delta, record] of records.entries()) record.offsetMin = result.baseOffset + delta;
    }
    return CODES.NONE;
  }

  #onFailedBatch(records: readonly Output[], { errorCode, wasRetried }: Message): void {
    const place = placeOf(records[0]!);
    this.#failedPlaces.add(place);
    if (this.#kind === '@platformatic/kafka' && wasRetried) this.#leftovers.onSkippedBatch(place, records);
    this.#needsEpoch ||= this.#kind === 'Java 3' || errorCode === CODES.OUT_OF_ORDER_SEQUENCE_NUMBER;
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

function placeOf(output: Output): string {
  return `${output.target} ${partitionOf(output)}`;
}

function partitionOf({ target, key }: Output): number {
  return target === 'accounts' ? ACCOUNTS.indexOf(key) % ACCOUNT_PARTITIONS : 0;
}
