/**
 * A Kafka application that handles transfers in transactions, and aborts some. It is either a member of a group, or
 * has a fixed partition and is fenced only by its transactional id. It takes its input from the oracle, because the
 * workload `kafka` covers Fetch.
 */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { joinRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import type { SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { KafkaClient } from '../kafka/kafka-client.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { type Bank, INPUT_PARTITIONS } from './bank.ts';
import { Fenced, KafkaProducer } from './kafka-producer.ts';
import { KafkaRequests, type Route } from './kafka-requests.ts';
import type { Owner, Transfer } from './ledger.ts';

export interface KafkaPipelineParts {
  readonly it: SimClient;
  readonly bank: Bank;
  readonly inputs: readonly (readonly Transfer[])[];
  readonly scheme: 'kafka' | 'kafka-shared';
  /** Its fixed partition. Undefined for a member. */
  readonly assigned: number | undefined;
}

interface Assignment {
  readonly owner: Owner;
  readonly partitions: readonly number[];
  positions?: ReadonlyMap<number, number>;
}

/** The versions with transactional ids, the producer's own epoch (KIP-360), and the member (KIP-447). */
const VERSIONS = {
  Produce: [3, 12],
  FindCoordinator: [1, 3],
  InitProducerId: [3, 4],
  TxnOffsetCommit: [3, 3],
} as const;
const OUTDATED: readonly number[] = [CODES.UNKNOWN_MEMBER_ID, CODES.ILLEGAL_GENERATION];

export class KafkaPipeline implements Work {
  readonly #parts: KafkaPipelineParts;
  readonly #name: string;
  readonly #requests: KafkaRequests;
  readonly #producer: KafkaProducer;
  readonly #coordinator: Route;
  readonly #member: { readonly groupId: string; memberId: string; generationId: number };
  #assignment: Assignment | undefined;
  #isDraining = false;

  constructor(parts: KafkaPipelineParts) {
    const { it, bank, scheme, assigned } = parts;
    const client = new KafkaClient(it, scheme, VERSIONS);
    this.#parts = parts;
    this.#name = `${it.name}-${it.process.number}`;
    this.#requests = new KafkaRequests(client, bank);
    const hasStableId = assigned !== undefined || it.random.chance(0.5);
    this.#producer = new KafkaProducer(this.#requests, bank, hasStableId ? it.name : this.#name);
    this.#coordinator = { find: () => client.coordinator(bank.name) };
    this.#member = { groupId: bank.name, memberId: '', generationId: -1 };
  }

  async run(): Promise<void> {
    const { it, assigned } = this.#parts;
    try {
      await this.#producer.init();
      if (assigned !== undefined) this.#own([assigned]);
      while (!this.#isDraining) {
        if (this.#assignment === undefined) await this.#join();
        if (this.#assignment !== undefined) await this.#transact(this.#assignment);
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

  async #transact(assignment: Assignment): Promise<void> {
    const { it, bank, inputs, assigned } = this.#parts;
    if (assignment.partitions.length === 0) return;
    assignment.positions ??= await this.#fetchPositions(assignment.partitions);
    const positions = new Map(assignment.positions);
    const count = bank.strikes(it, 0.5) ? 2 : 10;
    const transfers = [...positions].flatMap(([partition, next]) => inputs[partition]!.slice(next, next + count));
    if (transfers.length === 0) return;
    for (const { partition, offset } of transfers) positions.set(partition, offset + 1);
    const attempt = bank.begin(it, assignment.owner, transfers);
    const isSent = (await this.#producer.send(attempt.outputs)) && (await this.#sendOffsets(positions));
    if (isSent && !bank.strikes(it, 0.15)) {
      // The consumer of a real client can rejoin in the background.
      if (assigned === undefined && bank.strikes(it, 0.1)) await this.#join();
      if (bank.strikes(it, 0.1)) await it.sleep(it.random.below(500));
      attempt.mayArrive = true;
      if (await this.#producer.commit()) {
        bank.ledger.onAcknowledged(attempt);
        assignment.positions = positions;
        it.count('Kafka transaction committed');
        return;
      }
      bank.ledger.onRefused(attempt);
      it.count('Kafka commit refused');
    }
    await this.#producer.abort();
    it.count('Kafka transaction aborted');
  }

  async #fetchPositions(partitionIndexes: readonly number[]): Promise<ReadonlyMap<number, number>> {
    const { name } = this.#parts.bank;
    const request = { groupId: name, topics: [{ name, partitionIndexes }] };
    const { topics } = await this.#requests.insist(this.#coordinator, 'OffsetFetch', request);
    return new Map(topics[0].partitions.map((row: Message) => [row.partitionIndex, Math.max(0, row.committedOffset)]));
  }

  async #sendOffsets(positions: ReadonlyMap<number, number>): Promise<boolean> {
    const partitions = Array.from(positions, ([partitionIndex, committedOffset]) => ({
      partitionIndex,
      committedOffset,
    }));
    const request = { ...this.#member, topics: [{ name: this.#parts.bank.name, partitions }] };
    return this.#isCurrent(await this.#producer.sendOffsets(this.#coordinator, request, OUTDATED));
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
