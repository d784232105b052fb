/** A member of a classic group. It reads its partitions, commits, stalls now and then, and leaves or just vanishes. */
import { SESSION_MS_MAX, SESSION_MS_MIN } from '../../../src/protocol/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { commitRequest, consumed, joinRequest } from '../../server/kafka/support/requests.ts';
import { SESSIONS_VERSION, SessionClient } from '../../server/kafka/support/session-client.ts';
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';
import { fromRange } from '../workloads/ranges.ts';
import { GROUP, type KafkaClient, PARTITIONS, TOPIC } from './kafka-client.ts';
import type { KafkaOracle } from './kafka-oracle.ts';

const REBALANCE_MS_MAX = 3_000;
const LOST: readonly number[] = [CODES.UNKNOWN_MEMBER_ID, CODES.FENCED_INSTANCE_ID];
const OUTDATED: readonly number[] = [...LOST, CODES.ILLEGAL_GENERATION, CODES.REBALANCE_IN_PROGRESS];

export class Member {
  readonly #client: KafkaClient;
  readonly #oracle: KafkaOracle;
  readonly #claim: Message;
  readonly #leaders = new Map<number, string | undefined>();
  /** The fetch session with each node, and the high watermarks that the node has reported. */
  readonly #sessions = new Map<string, { readonly session: SessionClient; readonly tails: Map<number, number> }>();
  #coordinator: string | undefined;
  /** The next offset of each assigned partition, once it is known. Undefined while the member has to join. */
  #owned: Map<number, number | undefined> | undefined;
  /** The claims of its earlier generations, which delayed commits still carry. */
  readonly #earlier: Message[] = [];

  constructor(client: KafkaClient, oracle: KafkaOracle, instance: string | null) {
    this.#client = client;
    this.#oracle = oracle;
    this.#claim = { groupId: GROUP, memberId: '', groupInstanceId: instance, generationId: -1 };
  }

  async run(isDone: () => boolean): Promise<void> {
    const { it } = this.#client;
    const { random, world } = it;
    while (!isDone()) {
      if (this.#owned === undefined) await this.#join();
      for (const partition of this.#owned?.keys() ?? []) await this.#consume(partition);
      if (this.#owned !== undefined) await this.#ask('Heartbeat', this.#claim);
      if (this.#earlier.length > 0 && random.chance(0.1)) await this.#commitLate(random.pick(this.#earlier));
      await it.sleep(random.below(!world.isHealed && random.chance(0.03) ? 4_000 : 200));
      if (!world.isHealed && random.chance(0.03)) break;
    }
    if (random.chance(0.5)) await this.#ask('LeaveGroup', { ...this.#claim, members: [this.#claim] });
  }

  async #join(): Promise<void> {
    const { it } = this.#client;
    const timeouts = {
      // Nobody takes over from a lost dynamic member before its session ends, unless the group rebalances.
      sessionTimeoutMs: fromRange(it.random, SESSION_MS_MIN, this.#claim.groupInstanceId ? SESSION_MS_MAX : 5_000),
      rebalanceTimeoutMs: fromRange(it.random, it.world.isHealed ? 1_000 : 1, REBALANCE_MS_MAX),
    };
    const joined = await this.#ask('JoinGroup', { ...joinRequest(GROUP, [TOPIC]), ...this.#claim, ...timeouts });
    if (joined === undefined) return;
    const { memberId, generationId, members } = joined;
    this.#oracle.onJoined(memberId, generationId);
    if (this.#claim.generationId > 0 && this.#claim.generationId !== generationId)
      this.#earlier.push({ ...this.#claim });
    Object.assign(this.#claim, { memberId, generationId });
    const owners = PARTITIONS.map(() => it.random.below(members.length || 1));
    const assignments = members.map((member: Message, at: number) => {
      const partitions = PARTITIONS.filter((partition) => owners[partition] === at);
      return { ...member, assignment: Buffer.from(JSON.stringify({ generationId, partitions })) };
    });
    const synced = await this.#ask('SyncGroup', { ...this.#claim, assignments });
    if (synced === undefined) return;
    const assigned = JSON.parse(Buffer.from(synced.assignment).toString() || '{"partitions":[]}');
    this.#oracle.onAssigned(generationId, assigned.generationId);
    this.#owned = new Map(assigned.partitions.map((partition: number) => [partition, undefined]));
    it.count('Kafka member assigned');
  }

  async #consume(partition: number): Promise<void> {
    const [client, oracle, owned] = [this.#client, this.#oracle, this.#owned];
    const offset = owned && (owned.get(partition) ?? (await this.#position(partition)));
    if (offset === undefined) return;
    const leader = this.#leaders.get(partition) ?? (await client.leaderOf(partition));
    const fetched = leader === undefined ? undefined : await this.#fetch(leader, partition, offset);
    const { errorCode = CODES.REQUEST_TIMED_OUT, records } = fetched ?? {};
    oracle.expectRetriable('Fetch', errorCode);
    this.#leaders.set(partition, errorCode === CODES.NONE ? leader : undefined);
    if (errorCode !== CODES.NONE) return;
    const { values, next } = consumed(records, offset);
    oracle.onConsumed(partition, offset, values);
    owned!.set(partition, next);
    const request = this.#commitOf(this.#claim, partition, next);
    if (next === oracle.positionOf(partition) || (await this.#ask('OffsetCommit', request)) === undefined) return;
    oracle.onCommitted(partition, request.topics[0].partitions[0].committedMetadata);
    client.it.count('Kafka offset committed');
  }

  /** Also asks for the node's other partitions, but drops their records, as a paused consumer does. */
  async #fetch(node: string, partition: number, offset: number): Promise<Message> {
    const { it } = this.#client;
    const { session, tails } = this.#sessions.get(node) ?? { session: new SessionClient(TOPIC), tails: new Map() };
    this.#sessions.set(node, { session, tails });
    const offsets = new Map([[partition, offset]]);
    for (const [other, next] of this.#owned ?? []) {
      if (next !== undefined && this.#leaders.get(other) === node) offsets.set(other, next);
    }
    const limits = { maxWaitMs: it.random.pick([0, 100]), maxBytes: it.random.pick([1, 2_000, 1 << 30]) };
    const response = await this.#client.ask(node, 'Fetch', (version: number) => {
      if (version < SESSIONS_VERSION) session.onResponse(undefined);
      return { ...session.request(offsets), ...limits };
    });
    session.onResponse(response);
    if (response === undefined || response.errorCode === CODES.FETCH_SESSION_ID_NOT_FOUND) return undefined;
    this.#oracle.expectRetriable('Fetch', response.errorCode);
    const named: Message[] = response.responses[0]?.partitions ?? [];
    for (const { partitionIndex, highWatermark } of named) tails.set(partitionIndex, highWatermark);
    if (named.length === 0) this.#oracle.onEmptyFetch(node, partition, offset, tails.get(partition));
    const unchanged = { errorCode: CODES.NONE, records: new Uint8Array(0) };
    return named.find(({ partitionIndex }) => partitionIndex === partition) ?? unchanged;
  }

  #commitOf(claim: Message, partition: number, next: number): Message {
    const request = commitRequest(claim, TOPIC, next, partition);
    request.topics[0].partitions[0].committedMetadata = this.#oracle.noteOf(claim.memberId, claim.generationId);
    return request;
  }

  async #commitLate(claim: Message): Promise<void> {
    if (this.#coordinator) await this.#client.ask(this.#coordinator, 'OffsetCommit', this.#commitOf(claim, 0, 0));
  }

  async #position(partition: number): Promise<number | undefined> {
    const check = this.#oracle.beginPositionRead(partition);
    const response = await this.#ask('OffsetFetch', {
      groupId: GROUP,
      topics: [{ name: TOPIC, partitionIndexes: [partition] }],
    });
    if (response === undefined) return undefined;
    const { committedOffset, metadata } = response.topics[0].partitions[0];
    check(metadata);
    return Math.max(0, committedOffset);
  }

  /** Returns undefined after a failure, to which it has reacted. */
  async #ask(name: ApiName, body: object): Promise<Message> {
    this.#coordinator ??= await this.#client.coordinator();
    if (this.#coordinator === undefined) return undefined;
    const waitMs = name === 'JoinGroup' || name === 'SyncGroup' ? REBALANCE_MS_MAX + 1_000 : 0;
    const response = await this.#client.ask(this.#coordinator, name, body, waitMs);
    const errorCode = response?.errorCode ?? response?.topics[0].partitions[0].errorCode ?? CODES.REQUEST_TIMED_OUT;
    if (errorCode === CODES.NONE) return response;
    if (LOST.includes(errorCode)) this.#claim.memberId = '';
    if (OUTDATED.includes(errorCode)) this.#owned = undefined;
    else {
      this.#oracle.expectRetriable(name, errorCode);
      this.#coordinator = undefined;
    }
    return undefined;
  }
}
