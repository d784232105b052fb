/**
 * A Kafka application that handles transfers in transactions, and aborts some. It is either a member of a group, or
 * has a fixed partition and is fenced only by its transactional id. It takes its input from the oracle, because the
 * workload `kafka` covers Fetch.
 */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import type { Message } from '../../server/kafka/support/wire.ts';
import type { Work } from '../groups/members.ts';
import { CLIENTS, type ClientKind } from './kafka-clients.ts';
import {
  AssignedConsumer,
  type Assignment,
  ClassicConsumer,
  FixedConsumer,
  type KafkaConsumer,
  OUTDATED,
} from './kafka-consumers.ts';
import { Fenced, KafkaProducer } from './kafka-producer.ts';
import { GIVEN_UP, KafkaRequests, type KafkaRequestsParts, type Route } from './kafka-requests.ts';
import type { Transfer } from './ledger.ts';

/** A fixed partition, or the protocol of the group. */
export type Membership = 'fixed' | 'classic' | 'consumer';

export interface KafkaPipelineParts extends KafkaRequestsParts {
  readonly inputs: readonly (readonly Transfer[])[];
  readonly membership: Membership;
  /** Its partition, if that is fixed. */
  readonly slot: number;
}

/** KafkaJS sends offsets without a member, so only a fixed partition's id can fence it. */
const KINDS: Readonly<Record<Membership, readonly ClientKind[]>> = {
  fixed: ['Java 4', 'Java 3', 'librdkafka', 'KafkaJS'],
  classic: ['Java 4', 'Java 3', 'librdkafka'],
  consumer: ['Java 4', 'librdkafka'],
};

/** Most pipelines of a run with `kafka.afterAbort=continue` use the setting. */
const CONTINUING_KINDS: typeof KINDS = {
  ...KINDS,
  fixed: [...KINDS.fixed, 'KafkaJS', '@platformatic/kafka', '@platformatic/kafka', 'aiokafka'],
  classic: [...KINDS.classic, '@platformatic/kafka', '@platformatic/kafka'],
};

/** The values for one partition fit into one batch, also after another workload has lowered its limit to 5 KiB. */
const VALUES_BYTES_MAX = 4_400;

export class KafkaPipeline implements Work {
  /** Its member id in the consumer protocol. */
  readonly name: string;
  readonly #parts: KafkaPipelineParts;
  readonly #kind: ClientKind;
  readonly #transactionalId: string;
  readonly #requests: KafkaRequests;
  readonly #coordinator: Route;
  readonly #consumer: KafkaConsumer;
  #producer: KafkaProducer | undefined;
  #isDraining = false;
  #hasEnded = false;

  constructor(parts: KafkaPipelineParts) {
    const { it, bank, membership, slot } = parts;
    this.name = `${it.name}-${it.process.number}`;
    this.#parts = parts;
    this.#kind = it.random.pick((parts.mayContinue ? CONTINUING_KINDS : KINDS)[membership]);
    this.#transactionalId = membership === 'fixed' || it.random.chance(0.5) ? it.name : this.name;
    this.#requests = new KafkaRequests(parts, CLIENTS[this.#kind]);
    this.#coordinator = { find: () => this.#requests.client.coordinator(bank.name) };
    const own = { name: this.name, bank, requests: this.#requests, coordinator: this.#coordinator };
    if (membership === 'fixed') this.#consumer = new FixedConsumer(own, slot);
    else this.#consumer = membership === 'classic' ? new ClassicConsumer(own) : new AssignedConsumer(own);
  }

  /** Whether it has ended or was killed. */
  get isGone(): boolean {
    return this.#hasEnded || this.#parts.it.process.isOver;
  }

  get #keepsEpoch(): boolean {
    return this.#parts.mayContinue && CLIENTS[this.#kind].mayKeepEpoch === true;
  }

  async run(): Promise<void> {
    const { it } = this.#parts;
    try {
      while (!this.#isDraining) {
        this.#producer ??= await this.#createProducer();
        const assignment = await this.#consumer.poll();
        if (assignment !== undefined) await this.#transact(this.#producer, assignment);
        await it.sleep(it.random.below(60));
      }
    } catch (error) {
      if (!(error instanceof Fenced)) throw error;
      it.count('Kafka producer fenced');
    }
    await this.#consumer.leave?.();
    this.#requests.client.close();
    this.#hasEnded = true;
  }

  drain(): void {
    this.#isDraining = true;
  }

  async #createProducer(): Promise<KafkaProducer> {
    const options = { kind: this.#kind, transactionalId: this.#transactionalId, keepsEpoch: this.#keepsEpoch };
    const producer = new KafkaProducer(this.#requests, this.#parts.bank, options);
    await producer.init();
    this.#consumer.onNewProducer?.();
    return producer;
  }

  async #transact(producer: KafkaProducer, assignment: Assignment): Promise<void> {
    const { it, bank, inputs, membership } = this.#parts;
    if (assignment.partitions.length === 0) return;
    await this.#fetchPositions(assignment);
    const { owner } = assignment;
    const positions = new Map(assignment.positions);
    // A poll can return nothing, and many applications then commit their unchanged positions.
    const isIdle = bank.strikes(it, 0.3);
    const count = isIdle ? 0 : bank.strikes(it, 0.5) ? 2 : 10;
    const transfers = [...positions].flatMap(([partition, next]) => inputs[partition]!.slice(next, next + count));
    if (transfers.length === 0 && !isIdle) return;
    for (const { partition, offset } of transfers) positions.set(partition, offset + 1);
    // Without KIP-890, a member of the consumer protocol is not fenced in a partition whose offset is unchanged.
    const mayWrite = membership !== 'consumer' || this.#kind === 'Java 4';
    const attempt = isIdle
      ? bank.beginIdle(it, owner, positions, mayWrite)
      : bank.begin(it, owner, transfers, Math.floor(VALUES_BYTES_MAX / (2 * transfers.length)));
    const isSent = (await producer.send(attempt.outputs)) && (await this.#sendOffsets(producer, positions));
    if (isSent && !bank.strikes(it, 0.15)) {
      if (bank.strikes(it, 0.1)) await this.#consumer.runInBackground?.();
      if (bank.strikes(it, 0.1)) await it.sleep(it.random.below(500));
      attempt.mayArrive = true;
      if (producer.hasKeptEpoch) bank.ledger.excuse(attempt, producer.excuseFor(attempt.outputs, positions));
      if (await producer.commit()) {
        bank.ledger.onAcknowledged(attempt);
        assignment.positions = positions;
        it.count(`Kafka transaction committed by a ${membership} pipeline`);
        if (producer.hasKeptEpoch) it.count(`commit of ${this.#kind} after an abort`);
        if (isIdle) it.count(`idle commit ${attempt.outputs.length > 0 ? 'with' : 'without'} records`);
        return;
      }
      bank.ledger.onRefused(attempt);
      it.count('Kafka commit refused');
    }
    const isUsable = await producer.abort();
    it.count('Kafka transaction aborted');
    // As the manual says, it continues at the committed offsets, which delayed offsets may have raised.
    if (this.#keepsEpoch) assignment.positions = new Map();
    if (isUsable) return;
    this.#requests.client.close();
    this.#producer = undefined;
    it.count(`producer of ${this.#kind} replaced`);
  }

  async #fetchPositions(assignment: Assignment): Promise<void> {
    const { name } = this.#parts.bank;
    const partitionIndexes = assignment.partitions.filter((partition) => !assignment.positions.has(partition));
    if (partitionIndexes.length === 0) return;
    const request = { groupId: name, topics: [{ name, partitionIndexes }], requireStable: true };
    const { topics } = await this.#requests.insist(this.#coordinator, 'OffsetFetch', request);
    const fetched = topics[0].partitions.map((row: Message) => [row.partitionIndex, Math.max(0, row.committedOffset)]);
    assignment.positions = new Map([...assignment.positions, ...fetched]);
  }

  async #sendOffsets(producer: KafkaProducer, positions: ReadonlyMap<number, number>): Promise<boolean> {
    const partitions = Array.from(positions, ([partitionIndex, committedOffset]) => ({
      partitionIndex,
      committedOffset,
    }));
    const request = { ...this.#consumer.member, topics: [{ name: this.#parts.bank.name, partitions }] };
    const errorCode = await producer.sendOffsets(this.#coordinator, request, OUTDATED);
    if (errorCode !== CODES.NONE && errorCode !== GIVEN_UP) this.#consumer.onRefusedOffsets?.(errorCode);
    return errorCode === CODES.NONE;
  }
}
