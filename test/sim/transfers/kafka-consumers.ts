/** The three ways in which a Kafka pipeline gets its input partitions. */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { firstHeartbeat } from '../../server/kafka/support/member.ts';
import { joinRequest } from '../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import { SESSION_MS } from '../groups/members.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { type Bank, INPUT_PARTITIONS } from './bank.ts';
import type { KafkaRequests, Route } from './kafka-requests.ts';
import type { Owner } from './ledger.ts';

export interface Assignment {
  readonly owner: Owner;
  readonly partitions: readonly number[];
  /** The positions that the consumer has read or committed. */
  positions: ReadonlyMap<number, number>;
}

export interface ConsumerParts {
  readonly name: string;
  readonly bank: Bank;
  readonly requests: KafkaRequests;
  readonly coordinator: Route;
}

export interface KafkaConsumer {
  /** The fields that name the consumer in TxnOffsetCommit. */
  readonly member: { readonly groupId: string; readonly memberId: string; readonly generationId: number };
  /** Runs before each transaction. @returns undefined while the consumer has no assignment. */
  poll(): Promise<Assignment | undefined>;
  /** Does what a real consumer can do on its own while a transaction is open. */
  runInBackground?(): Promise<void>;
  onNewProducer?(): void;
  onRefusedOffsets?(errorCode: number): void;
  leave?(): Promise<void>;
}

/** The errors for offsets whose member has lost its partitions. */
export const OUTDATED: readonly number[] = [CODES.UNKNOWN_MEMBER_ID, CODES.ILLEGAL_GENERATION];
const LOST: readonly number[] = [CODES.UNKNOWN_MEMBER_ID, CODES.FENCED_MEMBER_EPOCH];

function assignmentOf({ name, requests }: ConsumerParts, partitions: readonly number[]): Assignment {
  const sinceMs = trueTimeMs(requests.client.it.process.scheduler);
  return { owner: { name, sinceMs }, partitions, positions: new Map() };
}

/** A short timeout evicts members in the middle of their transactions. */
function rebalanceTimeoutOf({ bank, requests }: ConsumerParts): number {
  return bank.isCalm ? SESSION_MS : requests.client.it.random.pick([50, 150]);
}

/** Only the transactional id fences its partition, so it reads the position again for each new producer. */
export class FixedConsumer implements KafkaConsumer {
  readonly member: KafkaConsumer['member'];
  readonly #parts: ConsumerParts;
  readonly #partition: number;
  #assignment: Assignment | undefined;

  constructor(parts: ConsumerParts, partition: number) {
    this.member = { groupId: parts.bank.name, memberId: '', generationId: -1 };
    this.#parts = parts;
    this.#partition = partition;
  }

  async poll(): Promise<Assignment | undefined> {
    return this.#assignment;
  }

  onNewProducer(): void {
    this.#assignment = assignmentOf(this.#parts, [this.#partition]);
  }
}

export class ClassicConsumer implements KafkaConsumer {
  readonly member: { readonly groupId: string; memberId: string; generationId: number };
  readonly #parts: ConsumerParts;
  #assignment: Assignment | undefined;

  constructor(parts: ConsumerParts) {
    this.member = { groupId: parts.bank.name, memberId: '', generationId: -1 };
    this.#parts = parts;
  }

  async poll(): Promise<Assignment | undefined> {
    if (this.#assignment !== undefined) await this.#ask('Heartbeat', {});
    if (this.#assignment === undefined) await this.#join();
    return this.#assignment;
  }

  runInBackground(): Promise<void> {
    return this.#join();
  }

  onRefusedOffsets(errorCode: number): void {
    this.#mustJoin(errorCode);
  }

  async leave(): Promise<void> {
    if (this.member.memberId !== '') await this.#ask('LeaveGroup', { members: [this.member] });
  }

  async #join(): Promise<void> {
    const { name } = this.#parts.bank;
    const joined = await this.#ask('JoinGroup', {
      ...joinRequest(name, [name]),
      sessionTimeoutMs: 2 * SESSION_MS,
      rebalanceTimeoutMs: rebalanceTimeoutOf(this.#parts),
    });
    if (joined === undefined) return;
    const { memberId, generationId, members } = joined;
    Object.assign(this.member, { memberId, generationId });
    const assignments = members.map((member: Message, at: number) => {
      const partitions = INPUT_PARTITIONS.filter((partition) => (partition + generationId) % members.length === at);
      return { ...member, assignment: Uint8Array.from(partitions) };
    });
    const synced = await this.#ask('SyncGroup', { assignments });
    if (synced !== undefined) this.#assignment = assignmentOf(this.#parts, [...synced.assignment]);
  }

  /** Returns undefined if the member has to join again. */
  async #ask(name: ApiName, body: object): Promise<Message> {
    const { requests, coordinator } = this.#parts;
    const codes = [...OUTDATED, CODES.REBALANCE_IN_PROGRESS];
    const response = await requests.insist(coordinator, name, { ...this.member, ...body }, codes);
    if (response.errorCode === CODES.NONE) return response;
    this.#mustJoin(response.errorCode);
    return undefined;
  }

  #mustJoin(errorCode: number): void {
    if (errorCode === CODES.UNKNOWN_MEMBER_ID) this.member.memberId = '';
    this.#assignment = undefined;
  }
}

/**
 * A member of the consumer protocol (KIP-848). It keeps its position in each partition that stays with it. Its
 * heartbeats have all fields, because the workload `assigned-members` covers omitted fields.
 */
export class AssignedConsumer implements KafkaConsumer {
  readonly member: { readonly groupId: string; readonly memberId: string; generationId: number };
  readonly #parts: ConsumerParts;
  #assignment: Assignment | undefined;
  /** The assignment in the last response. */
  #target: { readonly topicId: string; readonly partitions: readonly number[] } = { topicId: '', partitions: [] };

  constructor(parts: ConsumerParts) {
    this.member = { groupId: parts.bank.name, memberId: parts.name, generationId: 0 };
    this.#parts = parts;
  }

  async poll(): Promise<Assignment | undefined> {
    await this.#beat();
    const [{ partitions }, before] = [this.#target, this.#assignment];
    if (`${partitions}` === `${before?.partitions ?? []}`) return before;
    const kept = [...(before?.positions ?? [])].filter(([partition]) => partitions.includes(partition));
    this.#assignment = { ...assignmentOf(this.#parts, partitions), positions: new Map(kept) };
    return this.#assignment;
  }

  runInBackground(): Promise<void> {
    return this.#beat();
  }

  async leave(): Promise<void> {
    await this.#ask({ ...this.member, memberEpoch: -1 });
  }

  async #beat(): Promise<void> {
    const { groupId, memberId, generationId: memberEpoch } = this.member;
    const [{ topicId }, partitions] = [this.#target, this.#assignment?.partitions ?? []];
    const response = await this.#ask({
      ...firstHeartbeat(groupId, memberId, [this.#parts.bank.name]),
      memberEpoch,
      rebalanceTimeoutMs: rebalanceTimeoutOf(this.#parts),
      topicPartitions: partitions.length === 0 ? [] : [{ topicId, partitions }],
    });
    const isLost = response.errorCode !== CODES.NONE;
    if (isLost) this.#assignment = undefined;
    this.member.generationId = isLost ? 0 : response.memberEpoch;
    this.#target = (isLost ? undefined : response.assignment.topicPartitions[0]) ?? { topicId, partitions: [] };
  }

  #ask(heartbeat: object): Promise<Message> {
    return this.#parts.requests.insist(this.#parts.coordinator, 'ConsumerGroupHeartbeat', heartbeat, LOST);
  }
}
