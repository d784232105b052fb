/**
 * A member of the consumer protocol. Like Java's consumer, it omits the unchanged fields of a heartbeat until an error,
 * and takes a while to apply an assignment. It also stalls, commits late, and leaves or just vanishes.
 */
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { firstHeartbeat } from '../../../server/kafka/support/member.ts';
import { commitRequest } from '../../../server/kafka/support/requests.ts';
import type { ApiName, Message } from '../../../server/kafka/support/wire.ts';
import type { KafkaClient } from '../kafka-client.ts';
import { must, RETRIABLE } from '../kafka-oracle.ts';
import { type AssignedOracle, type Causes, GROUP, type Listing, TOPIC } from './oracle.ts';

/** A session of 45 s, on a clock that runs twice as fast. */
const SHORTEST_SESSION_MS = 22_500;
const LOST: readonly number[] = [CODES.UNKNOWN_MEMBER_ID, CODES.FENCED_MEMBER_EPOCH];
const FATAL: readonly number[] = [CODES.UNRELEASED_INSTANCE_ID, CODES.FENCED_INSTANCE_ID];
const EXPECTED: readonly number[] = [...RETRIABLE, ...LOST, ...FATAL, CODES.STALE_MEMBER_EPOCH];

export interface MemberOptions {
  readonly id: string;
  readonly instanceId: string | null;
  readonly asksForRange: boolean;
}

export class AssignedMember {
  readonly #client: KafkaClient;
  readonly #oracle: AssignedOracle;
  readonly #fields: Message;
  readonly #causes: Causes;
  #coordinator: string | undefined;
  #epoch = 0;
  #topicId = '';
  /** The partitions in the last response, and those that the member is about to have. */
  #target: readonly number[] = [];
  #applying: readonly number[] | undefined;
  /** The partitions that it has, with the position at which it has taken each, once that is known. */
  #owned = new Map<number, { readonly note: string; next: number } | undefined>();
  #mustSend: 'all' | 'partitions' | 'nothing' = 'all';
  #hasLostRequest = false;
  /** The first commit in each partition, of which a copy may arrive at any later time. */
  readonly #commits = new Map<number, () => Message>();
  #heardMs: number;

  constructor(client: KafkaClient, oracle: AssignedOracle, { id, instanceId, asksForRange }: MemberOptions) {
    const { random, world } = client.it;
    this.#client = client;
    this.#oracle = oracle;
    const isImpatient = !world.isHealed && random.chance(0.3);
    const rebalanceTimeoutMs = isImpatient ? 1 + random.below(2_000) : 3_600_000;
    const serverAssignor = asksForRange ? 'range' : null;
    this.#fields = { ...firstHeartbeat(GROUP, id, [TOPIC]), instanceId, rebalanceTimeoutMs, serverAssignor };
    this.#heardMs = world.cluster.scheduler.nowMs;
    const isSilent = (): boolean => world.cluster.scheduler.nowMs - this.#heardMs >= SHORTEST_SESSION_MS;
    this.#causes = { isUnsure: true, isImpatient, asksForRange, listing: { epoch: 0, partitions: [] }, isSilent };
    oracle.add(id, this.#causes);
  }

  /** @param onCommitted Is told of each acknowledged commit. @returns whether the member has left the group. */
  async run(isDone: () => boolean, onCommitted: (partition: number) => void): Promise<boolean> {
    const { it } = this.#client;
    const { random, world } = it;
    while (!isDone() && (await this.#beat())) {
      this.#reconcile();
      for (const partition of this.#owned.keys()) if (await this.#commit(partition)) onCommitted(partition);
      for (const copy of this.#commits.values()) if (random.chance(0.3)) await this.#ask('OffsetCommit', copy());
      await it.sleep(random.below(!world.isHealed && random.chance(0.03) ? 4_000 : 200));
    }
    this.#causes.isUnsure = true;
    if (random.chance(0.2)) return false;
    const memberEpoch = this.#fields.instanceId === null ? -1 : -2;
    const { errorCode } = await this.#ask('ConsumerGroupHeartbeat', { ...this.#claim, memberEpoch });
    return errorCode === CODES.NONE;
  }

  get #claim(): Message {
    return { groupId: GROUP, memberId: this.#fields.memberId, memberEpoch: this.#epoch, generationId: this.#epoch };
  }

  /** @returns false after an error that ends the process. */
  async #beat(): Promise<boolean> {
    const { it } = this.#client;
    const [causes, sentMs] = [this.#causes, it.world.cluster.scheduler.nowMs];
    const listing: Listing = { epoch: this.#epoch, partitions: [...this.#owned.keys()] };
    const topicPartitions = this.#owned.size === 0 ? [] : [{ topicId: this.#topicId, partitions: listing.partitions }];
    const fields = { all: { ...this.#fields, topicPartitions }, partitions: { topicPartitions }, nothing: {} };
    if (this.#mustSend !== 'nothing') causes.listing = listing;
    if (this.#epoch === 0) causes.isUnsure = true;
    const response = await this.#ask('ConsumerGroupHeartbeat', { ...fields[this.#mustSend], ...this.#claim });
    this.#mustSend = response.errorCode === CODES.NONE ? 'nothing' : 'all';
    if (LOST.includes(response.errorCode)) this.#loseAll();
    else if (response.errorCode !== CODES.NONE) this.#hasLostRequest ||= this.#epoch === 0 && response.wasSent;
    if (response.errorCode !== CODES.NONE) return !FATAL.includes(response.errorCode);
    causes.isUnsure = this.#hasLostRequest;
    this.#heardMs = sentMs;
    this.#epoch = response.memberEpoch;
    const [assigned] = response.assignment.topicPartitions;
    this.#topicId = assigned?.topicId ?? this.#topicId;
    this.#target = assigned?.partitions ?? [];
    return true;
  }

  #loseAll(): void {
    this.#client.it.count('Kafka member fenced');
    this.#epoch = 0;
    this.#target = [];
    this.#applying = undefined;
    this.#owned.clear();
  }

  /** A heartbeat can pass between the two steps, and bring another assignment. */
  #reconcile(): void {
    const owned = this.#owned;
    const isApplied = this.#target.length === owned.size && this.#target.every((partition) => owned.has(partition));
    if (!isApplied) this.#applying ??= this.#target;
    if (this.#applying === undefined || this.#client.it.random.chance(0.5)) return;
    this.#owned = new Map(this.#applying.map((partition) => [partition, owned.get(partition)]));
    this.#applying = undefined;
    if (this.#mustSend === 'nothing') this.#mustSend = 'partitions';
  }

  /** @returns whether the commit was acknowledged. */
  async #commit(partition: number): Promise<boolean> {
    const taken = this.#owned.get(partition) ?? (await this.#position(partition));
    if (taken === undefined) return false;
    this.#owned.set(partition, taken);
    taken.next += 1;
    const [claim, { next }] = [this.#claim, taken];
    const requestOf = (): Message => {
      const request = commitRequest(claim, TOPIC, next, partition);
      request.topics[0].partitions[0].committedMetadata = this.#oracle.beginCommit(claim.memberId, taken.note);
      return request;
    };
    if (!this.#commits.has(partition)) this.#commits.set(partition, requestOf);
    const request = requestOf();
    const note = request.topics[0].partitions[0].committedMetadata;
    if ((await this.#ask('OffsetCommit', request)).errorCode !== CODES.NONE) return false;
    // The commit of a partition that the member was told to give up, and has lost, may be skipped without an error.
    const mayBeSkipped =
      !this.#target.includes(partition) && this.#oracle.hasLost(claim.memberId, claim.memberEpoch, partition);
    if (mayBeSkipped && !this.#oracle.isSaved(partition, note)) return false;
    this.#oracle.onCommitted(partition, note);
    this.#client.it.count('Kafka offset committed with an epoch');
    return true;
  }

  async #position(partition: number): Promise<{ readonly note: string; next: number } | undefined> {
    const check = this.#oracle.beginPositionRead(partition);
    const topics = [{ name: TOPIC, partitionIndexes: [partition] }];
    const response = await this.#ask('OffsetFetch', { groupId: GROUP, topics });
    if (response.errorCode !== CODES.NONE) return undefined;
    const { committedOffset, metadata } = response.topics[0].partitions[0];
    check(metadata);
    return { note: metadata, next: Math.max(0, committedOffset) };
  }

  async #ask(name: ApiName, body: object): Promise<Message> {
    this.#coordinator ??= await this.#client.coordinator(GROUP);
    const wasSent = this.#coordinator !== undefined;
    const response = wasSent ? await this.#client.ask(this.#coordinator!, name, body) : undefined;
    const errorCode = response?.errorCode ?? response?.topics[0].partitions[0].errorCode ?? CODES.REQUEST_TIMED_OUT;
    must(EXPECTED.includes(errorCode), `${name} failed with the final error ${errorCode}`);
    if (errorCode !== CODES.NONE && RETRIABLE.includes(errorCode)) this.#coordinator = undefined;
    return { ...response, errorCode, wasSent };
  }
}
