/**
 * A Kafka application that handles transfers in transactions, and aborts some. It is either a member of a group, or
 * has a fixed partition and is fenced only by its transactional id. It takes its input from the oracle, because the
 * workload `kafka` covers Fetch.
 */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { joinRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { INPUT_PARTITIONS } from './bank.ts';
import { CLIENTS, type ClientKind } from './kafka-clients.ts';
import { Fenced, KafkaProducer } from './kafka-producer.ts';
import { GIVEN_UP, KafkaRequests, type KafkaRequestsParts, type Route } from './kafka-requests.ts';
import type { Owner, Transfer } from './ledger.ts';

export interface KafkaPipelineParts extends KafkaRequestsParts {
  readonly inputs: readonly (readonly Transfer[])[];
  /** Its fixed partition. Undefined for a member. */
  readonly assigned: number | undefined;
}

interface Assignment {
  readonly owner: Owner;
  readonly partitions: readonly number[];
  positions?: ReadonlyMap<number, number>;
}

const OUTDATED: readonly number[] = [CODES.UNKNOWN_MEMBER_ID, CODES.ILLEGAL_GENERATION];

export class KafkaPipeline implements Work {
  readonly #parts: KafkaPipelineParts;
  readonly #name: string;
  readonly #requests: KafkaRequests;
  readonly #kind: ClientKind;
  readonly #transactionalId: string;
  readonly #coordinator: Route;
  readonly #member: { readonly groupId: string; memberId: string; generationId: number };
  #producer: KafkaProducer | undefined;
  #assignment: Assignment | undefined;
  #isDraining = false;

  constructor(parts: KafkaPipelineParts) {
    const { it, bank, assigned } = parts;
    // KafkaJS sends offsets without a member, so only a fixed partition's id can fence it.
    const last = assigned === undefined ? 'librdkafka' : 'KafkaJS';
    this.#kind = it.random.pick<ClientKind>(['Java 4', 'Java 3', 'librdkafka', last]);
    this.#parts = parts;
    this.#name = `${it.name}-${it.process.number}`;
    this.#requests = new KafkaRequests(parts, CLIENTS[this.#kind]);
    const hasStableId = assigned !== undefined || it.random.chance(0.5);
    this.#transactionalId = hasStableId ? it.name : this.#name;
    this.#coordinator = { find: () => this.#requests.client.coordinator(bank.name) };
    this.#member = { groupId: bank.name, memberId: '', generationId: -1 };
  }

  async run(): Promise<void> {
    const { it, assigned } = this.#parts;
    try {
      while (!this.#isDraining) {
        this.#producer ??= await this.#createProducer();
        if (this.#assignment === undefined) await this.#join();
        if (this.#assignment !== undefined) await this.#transact(this.#producer, this.#assignment);
        await it.sleep(it.random.below(60));
        if (assigned === undefined && this.#assignment !== undefined) await this.#askGroup('Heartbeat', {});
      }
    } catch (error) {
      if (!(error instanceof Fenced)) throw error;
      it.count('Kafka producer fenced');
    }
    if (this.#member.memberId !== '') await this.#askGroup('LeaveGroup', { members: [this.#member] });
    this.#requests.client.close();
  }

  drain(): void {
    this.#isDraining = true;
  }

  /** A fixed partition is owned from now on, so its position has to be read again. */
  async #createProducer(): Promise<KafkaProducer> {
    const { bank, assigned } = this.#parts;
    const producer = new KafkaProducer(this.#requests, bank, this.#kind, this.#transactionalId);
    await producer.init();
    if (assigned !== undefined) this.#own([assigned]);
    return producer;
  }

  #own(partitions: readonly number[]): void {
    const sinceMs = trueTimeMs(this.#parts.it.process.scheduler);
    this.#assignment = { owner: { name: this.#name, sinceMs }, partitions };
  }

  async #join(): Promise<void> {
    const { it, bank } = this.#parts;
    const joined = await this.#askGroup('JoinGroup', {
      ...joinRequest(bank.name, [bank.name]),
      sessionTimeoutMs: 2 * SESSION_MS,
      // A short timeout evicts members in the middle of their transactions.
      rebalanceTimeoutMs: bank.isCalm ? SESSION_MS : it.random.pick([50, 150]),
    });
    if (joined === undefined) return;
    const { memberId, generationId, members } = joined;
    Object.assign(this.#member, { memberId, generationId });
    const assignments = members.map((member: Message, at: number) => {
      const partitions = INPUT_PARTITIONS.filter((partition) => (partition + generationId) % members.length === at);
      return { ...member, assignment: Uint8Array.from(partitions) };
    });
    const synced = await this.#askGroup('SyncGroup', { assignments });
    if (synced !== undefined) this.#own([...synced.assignment]);
  }

  async #transact(producer: KafkaProducer, assignment: Assignment): Promise<void> {
    const { it, bank, inputs, assigned } = this.#parts;
    if (assignment.partitions.length === 0) return;
    assignment.positions ??= await this.#fetchPositions(assignment.partitions);
    const positions = new Map(assignment.positions);
    // A poll can return nothing, and many applications then commit their unchanged positions.
    const isIdle = bank.strikes(it, 0.3);
    const count = isIdle ? 0 : bank.strikes(it, 0.5) ? 2 : 10;
    const transfers = [...positions].flatMap(([partition, next]) => inputs[partition]!.slice(next, next + count));
    if (transfers.length === 0 && !isIdle) return;
    for (const { partition, offset } of transfers) positions.set(partition, offset + 1);
    const { owner } = assignment;
    const attempt = isIdle ? bank.beginIdle(it, owner, positions) : bank.begin(it, owner, transfers);
    const isSent = (await producer.send(attempt.outputs)) && (await this.#sendOffsets(producer, positions));
    if (isSent && !bank.strikes(it, 0.15)) {
      // The consumer of a real client can rejoin in the background.
      if (assigned === undefined && bank.strikes(it, 0.1)) await this.#join();
      if (bank.strikes(it, 0.1)) await it.sleep(it.random.below(500));
      attempt.mayArrive = true;
      if (await producer.commit()) {
        bank.ledger.onAcknowledged(attempt);
        assignment.positions = positions;
        it.count('Kafka transaction committed');
        if (isIdle) it.count(`idle commit ${attempt.outputs.length > 0 ? 'with' : 'without'} records`);
        return;
      }
      bank.ledger.onRefused(attempt);
      it.count('Kafka commit refused');
    }
    const isUsable = await producer.abort();
    it.count('Kafka transaction aborted');
    if (isUsable) return;
    this.#requests.client.close();
    this.#producer = undefined;
    it.count(`producer of ${this.#kind} replaced`);
  }

  async #fetchPositions(partitionIndexes: readonly number[]): Promise<ReadonlyMap<number, number>> {
    const { name } = this.#parts.bank;
    const request = { groupId: name, topics: [{ name, partitionIndexes }], requireStable: true };
    const { topics } = await this.#requests.insist(this.#coordinator, 'OffsetFetch', request);
    return new Map(topics[0].partitions.map((row: Message) => [row.partitionIndex, Math.max(0, row.committedOffset)]));
  }

  async #sendOffsets(producer: KafkaProducer, positions: ReadonlyMap<number, number>): Promise<boolean> {
    const partitions = Array.from(positions, ([partitionIndex, committedOffset]) => ({
      partitionIndex,
      committedOffset,
    }));
    const request = { ...this.#member, topics: [{ name: this.#parts.bank.name, partitions }] };
    const errorCode = await producer.sendOffsets(this.#coordinator, request, OUTDATED);
    return (
      errorCode !== GIVEN_UP && (this.#parts.assigned === undefined ? this.#isCurrent(errorCode) : errorCode === 0)
    );
  }

  /** Returns undefined if the member has to join again. */
  async #askGroup(name: ApiName, body: object): Promise<Message> {
    const codes = [...OUTDATED, CODES.REBALANCE_IN_PROGRESS];
    const response = await this.#requests.insist(this.#coordinator, name, { ...this.#member, ...body }, codes);
    return this.#isCurrent(response.errorCode) ? response : undefined;
  }

  #isCurrent(errorCode: number): boolean {
    if (errorCode === CODES.UNKNOWN_MEMBER_ID) this.#member.memberId = '';
    if (errorCode !== CODES.NONE) this.#assignment = undefined;
    return errorCode === CODES.NONE;
  }
}
