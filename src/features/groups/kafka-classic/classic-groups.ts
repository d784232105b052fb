/**
 * The classic groups of one coordinator partition: who may join them, how much memory they take, when they expire, and
 * how tools see them. A group never has classic members and logdrive consumers at the same time.
 *
 * Any member can become the leader, which sees and assigns the topics of all. So a user who adds, replaces or removes
 * a member must be allowed to read those topics.
 */
import type { Env } from '../../../base/env.ts';
import type { Metrics } from '../../../base/metrics.ts';
import { usedFraction } from '../../../base/shares.ts';
import { sleep } from '../../../base/sleep.ts';
import type { KafkaClaim, KafkaRow } from '../../../machines/index.ts';
import { GROUP_CONSUMERS_MAX, LogError } from '../../../protocol/index.ts';
import {
  type ClassicPosition,
  type ClassicSummary,
  type DescribedMember,
  type Joined,
  type KafkaGroupAnswer,
  type KafkaGroupCaller,
  KafkaGroupRefusal,
  type KafkaGroupRequest,
  type RequestOf,
} from '../kafka-requests.ts';
import type { KnownTopics } from '../known-topics.ts';
import {
  type Coordinator,
  type CoordinatorCommand,
  type Group,
  type GroupConsumer,
  type GroupPartition,
  LOCK,
  type PartitionKey,
  type PositionSave,
  rowOf,
  rowsOf,
} from '../machine/index.ts';
import { inUse, notFound } from '../refusals.ts';
import type { DescribedGroup, Presence } from '../requests.ts';
import { expectSpace } from '../space.ts';
import { ClassicGroup } from './classic-group.ts';
import {
  bytesOf,
  describeMember,
  isClassic,
  type Member,
  memberIdOf,
  NO_BYTES,
  OVERHEAD_BYTES,
  processOf,
  storedIdOf,
} from './classic-member.ts';
import { assignedTopics, CONSUMER_PROTOCOL, encodeAssignment, subscribedTopics } from './member-format.ts';

/** The memory for subscriptions and assignments. Groups share it as base/shares.ts describes. */
export const MEMORY_BYTES_MAX: number = 16 * 1024 * 1024;
/** The limit for the subscriptions of one member, and for one commit. */
export const REQUEST_BYTES_MAX: number = 1024 * 1024;
const PROTOCOLS_MAX = 32;
/** How long a request waits for committed transactions, before its client has to ask again. */
const HOLD_WAIT_MS = 3_000;
const HOLD_POLL_MS = 10;
/** The size of a position in a command, without its note. */
const POSITION_BYTES = 40;

export interface ClassicGroupsParts {
  readonly env: Env;
  readonly metrics: Metrics;
  readonly machine: Coordinator;
  readonly topics: KnownTopics;
  nowMs(): number;
  /** The expiry of a group that a Kafka client creates. 0: none. */
  classicExpiryMs(): number;
  /** These three propose synchronously, and resolve when the command is applied. */
  propose(command: CoordinatorCommand): Promise<unknown>;
  save(group: string, rows: readonly PositionSave[]): Promise<unknown>;
  deletePositions(group: string, rows: readonly PartitionKey[]): Promise<unknown>;
}

export class ClassicGroups {
  readonly #parts: ClassicGroupsParts;
  /** The groups that have classic members, or had some recently. */
  readonly #groups = new Map<string, ClassicGroup>();

  constructor(parts: ClassicGroupsParts) {
    this.#parts = parts;
  }

  /** Takes over the members that an earlier leader has stored. */
  recover({ name, consumers }: Group): void {
    this.#groups.set(name, this.#create(name, [...consumers.values()]));
  }

  end(): void {
    for (const group of this.#groups.values()) group.end();
  }

  tick(): void {
    for (const [name, group] of this.#groups) {
      if (!group.tick()) this.#groups.delete(name);
      // librdkafka does not notice by itself that a deleted topic is back.
      else if (group.state === 'Stable' && group.members.some(({ awaited }) => awaited?.some(this.#isOpen)))
        group.rebalance('a subscribed topic appeared');
    }
  }

  readonly #isOpen = (topic: string): boolean => {
    const { topics } = this.#parts;
    const id = topics.idOf(topic);
    return id !== undefined && topics.openedAtMs(id) !== undefined;
  };

  /** @throws KafkaGroupRefusal, LogError */
  async answer(
    request: Exclude<KafkaGroupRequest, RequestOf<'beat' | 'claim'>>,
    caller: KafkaGroupCaller,
  ): Promise<KafkaGroupAnswer<KafkaGroupRequest>> {
    const { group: name, kind } = request;
    const group = this.#groups.get(name) ?? this.#create(name);
    if (caller.signal.aborted && (kind === 'join' || kind === 'sync')) throw new LogError('DRAINING');
    // Before the next tick, a join would hide the old subscription, and a commit could reach a recreated topic.
    if (kind === 'join' || kind === 'commit') this.#dismissReaders(name, group);
    switch (kind) {
      case 'join':
        return await this.#join(group, request, caller);
      case 'sync':
        return await this.#sync(group, request, caller);
      case 'heartbeat':
        expectToActAs(group.find(request), caller);
        return void group.heartbeat(request);
      case 'leave':
        return await this.#leave(group, request, caller);
      case 'commit':
        return await this.#commit(group, request, caller);
      case 'delete-positions':
        return { subscribedIds: await this.#deletePositions(group, request) };
      case 'positions':
        if (!(await this.#isSettled(name))) throw new LogError('NOT_YET', 'A transaction is being published.');
        return this.#positions(name, caller);
      case 'describe':
        return { ...this.#summary(name), members: this.#describe(name, group, caller) };
      default:
        return kind satisfies never;
    }
  }

  /** Waits for the transactions that are committed by now, and not for later ones. */
  async #isSettled(name: string): Promise<boolean> {
    const { machine, env } = this.#parts;
    const serials = new Map(machine.holds.of(name).map(({ slot, serial }) => [slot, serial]));
    for (let ms = 0; ms < HOLD_WAIT_MS; ms += HOLD_POLL_MS) {
      if (!machine.holds.of(name).some(({ slot, serial }) => serials.get(slot) === serial)) return true;
      await sleep(env.timers, HOLD_POLL_MS);
    }
    return false;
  }

  summaries(): readonly ClassicSummary[] {
    const stored = [...this.#parts.machine.groups()].flatMap(({ name, isLock }) => (isLock ? [] : [name]));
    return Array.from(new Set([...stored, ...this.#groups.keys()]), (name) => this.#summary(name));
  }

  /** Releases a group for logdrive consumers or for deletion. @returns whether it was known. @throws LogError */
  release(name: string): boolean {
    if (this.#groups.get(name)?.isInUse === true) throw inUse(name);
    return this.#groups.delete(name);
  }

  /** Refuses to save positions that members would overwrite. Nobody reads a topic that is being restored. */
  expectUnread(name: string, rows: readonly PartitionKey[]): void {
    const { topics } = this.#parts;
    const members = this.#groups.get(name)?.members;
    if (members === undefined) return;
    for (const topicId of new Set(rows.map((row) => row.topicId))) {
      if (topics.openedAtMs(topicId) === undefined) continue;
      if (hasSubscriber(members, topics.nameOf(topicId))) throw inUse(name);
    }
  }

  /** Removes a member by its stored id, if it exists. */
  async remove(name: string, consumer: string): Promise<void> {
    const group = this.#groups.get(name);
    const member = group?.members.find((each) => storedIdOf(each.member) === consumer);
    if (member !== undefined) await group?.leave(member, 'was removed');
  }

  /**
   * Removes the subscribers of deleted topics.
   * @returns the topics whose positions must stay until the removal is stored, so that the next coordinator repeats it.
   */
  dismissReadersOfDeletedTopics(): readonly number[] {
    return [...this.#groups].flatMap(([name, group]) => {
      this.#dismissReaders(name, group);
      return group.hasPendingRemovals ? this.#deletedIdsOf(name) : [];
    });
  }

  /**
   * Clients know topics by name, and would continue at their old offsets in a restored or recreated topic. A removed
   * member joins again and reads the saved positions. A member whose subscription is unknown counts as a subscriber.
   */
  #dismissReaders(name: string, group: ClassicGroup): void {
    const deletedIds = this.#deletedIdsOf(name);
    if (deletedIds.length === 0) return;
    const readers = group.members.filter(
      ({ topics, topicIds }) => topics === undefined || deletedIds.some((id) => topicIds.has(id)),
    );
    if (readers.length === 0) return;
    group.remove(readers, 'a topic was deleted');
  }

  /** Adds what only the memory has to the description of a stored group: the topics and partitions of its members. */
  withMembers(name: string, described: DescribedGroup): DescribedGroup {
    const { topics } = this.#parts;
    const group = this.#groups.get(name);
    if (group?.isInUse !== true) return described;
    const rows = new Map(described.rows.map((row) => [`${row.topicId} ${row.partition}`, row]));
    const consumers = group.members.map((member) => {
      const { instance, sessionMs, protocolType, assignment = NO_BYTES } = member;
      const id = storedIdOf(member.member);
      for (const { topic, partitions } of protocolType === CONSUMER_PROTOCOL ? assignedTopics(assignment) : []) {
        const topicId = topics.idOf(topic);
        if (topicId === undefined) continue;
        for (const partition of partitions.filter((each) => each < topics.partitionsOf(topicId))) {
          const key = `${topicId} ${partition}`;
          rows.set(key, { ...rows.get(key), topicId, partition, owner: id });
        }
      }
      const topicIds = this.#topicsOf(name, [member]).flatMap((topic) => topics.idOf(topic) ?? []);
      return { id, instance, sessionMs, topicIds, ...this.presenceOf(name, id) };
    });
    return { ...described, consumers, rows: [...rows.values()] };
  }

  presenceOf(name: string, storedId: string): Presence {
    const member = this.#groups.get(name)?.member(memberIdOf(storedId));
    if (member === undefined || member.heardMs === member.recoveredMs) return {};
    return { process: processOf(member), heartbeatAgeMs: Math.round(this.#parts.nowMs() - member.heardMs) };
  }

  #create(name: string, stored?: readonly GroupConsumer[]): ClassicGroup {
    const { env, metrics, nowMs, propose } = this.#parts;
    const store = async (commands: readonly CoordinatorCommand[]): Promise<void> => {
      await this.withExpiry(name, Promise.all(commands.map(propose)));
      metrics.add('logdrive_group_changes_total');
    };
    return new ClassicGroup({ name, env, nowMs, store }, stored);
  }

  /** Many Kafka programs use a random group name at each start. @param proposed May create the group. */
  async withExpiry(group: string, proposed: Promise<unknown>): Promise<undefined> {
    const { machine, classicExpiryMs, propose } = this.#parts;
    const afterMs = machine.group(group) === undefined ? classicExpiryMs() : 0;
    await Promise.all([proposed, afterMs > 0 && propose({ kind: 'set-expiry', group, afterMs })]);
  }

  #join(group: ClassicGroup, request: RequestOf<'join'>, caller: KafkaGroupCaller): Promise<Joined> {
    const { group: name, protocolType, protocols } = request;
    const before = group.find(request);
    if (bytesOf(request) > REQUEST_BYTES_MAX || protocols.length > PROTOCOLS_MAX) {
      throw new LogError(
        'TOO_LARGE',
        `A member has at most ${PROTOCOLS_MAX} protocols and ${REQUEST_BYTES_MAX} bytes.`,
      );
    }
    const subscriptions = protocolType === CONSUMER_PROTOCOL ? protocols : [];
    const topics = [...new Set(subscriptions.flatMap(({ metadata }) => subscribedTopics(metadata)))].sort();
    // A member stays valid when one with further topics joins. Only the leader's answer has their subscriptions.
    const isLeading = request.member === group.leader && group.state !== 'PreparingRebalance';
    if (request.member !== '') expectToActAs(before, caller);
    if (request.member === '' || isLeading) this.#expectReader(name, group.members, caller);
    caller.expectReader(topics);
    if (before === undefined) {
      expectRoomForMember(name, group.members.length);
      expectSpace(this.#parts.machine, [{ topicId: LOCK.topicId, rows: 1 }]);
    }
    this.#expectMemory(group, bytesOf(request) - (before === undefined ? 0 : bytesOf(before)));
    const awaited = topics.filter((topic) => !this.#isOpen(topic));
    const topicIds = new Set(topics.flatMap((topic) => this.#parts.topics.idOf(topic) ?? []));
    const joined = group.join({ ...request, topics, topicIds, awaited, mayRead: caller.mayRead }, caller);
    this.#groups.set(name, group);
    return joined;
  }

  async #sync(
    group: ClassicGroup,
    request: RequestOf<'sync'>,
    caller: KafkaGroupCaller,
  ): Promise<KafkaGroupAnswer<typeof request>> {
    const isAssigning = request.member === group.leader && group.state === 'CompletingRebalance';
    for (const member of isAssigning ? group.members : [group.find(request)]) expectToActAs(member, caller);
    if (isAssigning)
      this.#expectMemory(
        group,
        sumOf(request.assignments.values(), ({ length }) => length),
      );
    // The next rebalance may have begun when the wait ends.
    const { protocol } = group;
    const { protocolType } = this.#summary(request.group);
    const assignment = await group.sync(request, request.assignments, caller.signal);
    // A member must find all output of its predecessor. Kafka Streams reads a changelog before its positions.
    if (!(await this.#isSettled(request.group))) throw new KafkaGroupRefusal('rebalancing');
    return { protocol, protocolType, assignment };
  }

  async #leave(group: ClassicGroup, request: RequestOf<'leave'>, caller: KafkaGroupCaller): Promise<undefined> {
    const member = group.find(request);
    if (member === undefined) throw new KafkaGroupRefusal('unknown-member');
    this.#expectReader(request.group, [member], caller);
    await group.leave(member, 'left');
  }

  async #commit(group: ClassicGroup, request: RequestOf<'commit'>, caller: KafkaGroupCaller): Promise<undefined> {
    const { group: name } = request;
    const member = group.member(request.member);
    expectToActAs(member, caller);
    group.expectCommitter(request);
    const saves = this.#admit(request, member).map((row) => ({ ...row, term: 0, grant: 0, ifWas: undefined }));
    if (saves.length > 0) await this.withExpiry(name, this.#parts.save(name, saves));
  }

  /**
   * A rebalance in progress refuses nothing here, because that error is fatal for Java's producer. Offsets without a
   * member get the group's stored epoch, so that a late commit cannot move the position of a successor back.
   */
  claim(request: RequestOf<'claim'>, caller: KafkaGroupCaller): KafkaClaim {
    const { group: name, member } = request;
    const [group, stored] = [this.#groups.get(name) ?? this.#create(name), this.#stored(name)];
    this.#dismissReaders(name, group);
    if (member !== '') {
      // The producer may have another user than the member.
      this.#expectReader(name, [group.find(request)!], caller);
      if (request.generation !== group.generation) throw new KafkaGroupRefusal('old-generation');
    } else if (request.generation >= 0 || (stored !== undefined && stored.consumers.size > 0 && !isClassic(stored)))
      throw new KafkaGroupRefusal('unknown-member');
    const rows = this.#admit(request, group.member(member)).map((row) => claimedRowOf(stored, row, 0));
    const generation = member === '' ? (stored?.epoch ?? 0) : group.generation;
    return { group: name, consumer: member && storedIdOf(member), generation, rows };
  }

  /** @returns the positions to save. */
  #admit(request: RequestOf<'commit' | 'claim'>, member: Member | undefined): readonly ClassicPosition[] {
    const { group: name, rows, topicIds } = request;
    expectCommitSize(rows);
    for (const id of topicIds) member?.topicIds.add(id);
    const stored = this.#stored(name);
    return rows.filter((row) => !row.onlyReplaces || (stored && rowOf(stored, row)?.position) !== undefined);
  }

  /**
   * The check and the proposal are one synchronous step, so a later subscriber follows the deletion in the log. The
   * deletion is one command: after a crash it has happened in whole or not at all, and a retry is checked again.
   * @returns the topics that keep their positions, because they have subscribers.
   */
  async #deletePositions(group: ClassicGroup, request: RequestOf<'delete-positions'>): Promise<readonly number[]> {
    const { group: name, topicIds } = request;
    const { state, protocolType } = this.#summary(name);
    if (state === 'Dead') throw notFound(name);
    if (protocolType !== CONSUMER_PROTOCOL) throw inUse(name);
    const nativeIds = new Set([...(this.#stored(name)?.consumers.values() ?? [])].flatMap(({ topics }) => topics));
    const subscribedIds = new Set(
      topicIds.filter((id) => nativeIds.has(id) || hasSubscriber(group.members, this.#parts.topics.nameOf(id))),
    );
    const rows = request.rows.filter(({ topicId }) => !subscribedIds.has(topicId));
    if (rows.length > 0) {
      // Otherwise, a member that is still stored could undo the deletion on the next coordinator.
      if (group.hasPendingRemovals) throw new LogError('NOT_YET', 'Former members of the group are being removed.');
      await this.#parts.deletePositions(name, rows);
    }
    return [...subscribedIds];
  }

  #expectMemory(group: ClassicGroup, addedBytes: number): void {
    if (addedBytes <= 0) return;
    const sizeOf = ({ members }: ClassicGroup): number =>
      OVERHEAD_BYTES + sumOf(members, (member) => bytesOf(member) + (member.assignment?.length ?? 0));
    const total = sumOf(this.#groups.values(), sizeOf) + addedBytes;
    if (usedFraction(sizeOf(group) + addedBytes, total, MEMORY_BYTES_MAX) <= 1) return;
    const what = `The Kafka groups in this part of the coordinator have used their ${MEMORY_BYTES_MAX} bytes of memory.`;
    throw new LogError('TOO_LARGE', `${what} Use fewer members, or fewer topics for each.`);
  }

  #expectReader(name: string, members: readonly Member[], caller: KafkaGroupCaller): void {
    // The positions may include topics that the caller's own members no longer read.
    const checked = members.filter(({ member, topics }) => topics !== undefined || !member.endsWith(caller.tag));
    caller.expectReader(this.#topicsOf(name, checked));
  }

  /** A member whose subscription is unknown counts as a reader of every topic in which the group has a position. */
  #topicsOf(name: string, members: readonly Member[]): readonly string[] {
    const known = this.#parts.topics;
    const saved = this.#savedIdsOf(name).flatMap((id) => (known.isDeleted(id) ? [] : known.nameOf(id)));
    return [...new Set(members.flatMap(({ topics = saved }) => topics))];
  }

  #savedIdsOf(name: string): readonly number[] {
    return [...(this.#stored(name)?.topics.keys() ?? [])];
  }

  #deletedIdsOf(name: string): readonly number[] {
    return this.#savedIdsOf(name).filter((id) => this.#parts.topics.isDeleted(id));
  }

  #positions(name: string, caller: KafkaGroupCaller): readonly ClassicPosition[] {
    return this.#visibleRows(name, caller).flatMap(({ topicId, partition, position }) =>
      position === undefined ? [] : [{ topicId, partition, next: position.next, note: position.note }],
    );
  }

  #visibleRows(name: string, { mayDescribe }: KafkaGroupCaller): readonly GroupPartition[] {
    const stored = this.#stored(name);
    return stored === undefined
      ? []
      : rowsOf(stored).filter(({ topicId }) => mayDescribe(this.#parts.topics.nameOf(topicId)));
  }

  #stored(name: string): Group | undefined {
    const stored = this.#parts.machine.group(name);
    return stored?.isLock === false ? stored : undefined;
  }

  #summary(name: string): ClassicSummary {
    const [group, stored] = [this.#groups.get(name), this.#stored(name)];
    const protocolType = group?.members.find((each) => each.protocolType !== '')?.protocolType ?? CONSUMER_PROTOCOL;
    const summary = { group: name, protocolType, protocol: '' };
    if (group?.state === 'Stable') return { ...summary, state: 'Stable', protocol: group.protocol };
    if (group !== undefined) return { ...summary, state: group.state };
    if (stored === undefined) return { ...summary, state: 'Dead', protocolType: '' };
    return stored.consumers.size === 0
      ? { ...summary, state: 'Empty' }
      : { ...summary, state: 'Stable', protocol: 'logdrive' };
  }

  /** Kafka's tools see logdrive consumers too. */
  #describe(name: string, group: ClassicGroup, caller: KafkaGroupCaller): readonly DescribedMember[] {
    const blank = { metadata: NO_BYTES, assignment: NO_BYTES };
    if (group.isInUse) {
      const { members, protocol, state } = group;
      const isShown = state === 'Stable' && this.#topicsOf(name, members).every(caller.mayDescribe);
      return members.map((member) => ({ ...describeMember(member, protocol), ...(!isShown && blank) }));
    }
    const owned = Map.groupBy(this.#visibleRows(name, caller), ({ owner }) => owner);
    return Array.from(this.#stored(name)?.consumers.values() ?? [], ({ id, instance }) => {
      const byTopic = Map.groupBy(owned.get(id) ?? [], ({ topicId }) => this.#parts.topics.nameOf(topicId));
      const assigned = Array.from(byTopic, ([topic, rows]) => ({
        topic,
        partitions: rows.map((row) => row.partition),
      }));
      return { member: id, instance, clientId: 'logdrive', host: '', ...blank, assignment: encodeAssignment(assigned) };
    });
  }
}

/** A member whose subscription is unknown counts as a subscriber. */
function hasSubscriber(members: readonly Member[], topic: string): boolean {
  return members.some(({ topics }) => topics?.includes(topic) ?? true);
}

/** Tools show the ids of members. While a subscription is unknown, only the user who has joined can use the id. */
function expectToActAs(member: Member | undefined, caller: KafkaGroupCaller): void {
  if (member?.topics !== undefined) caller.expectReader(member.topics);
  else if (member?.member.endsWith(caller.tag) === false) throw new KafkaGroupRefusal('unknown-member');
}

export function claimedRowOf(group: Group | undefined, row: ClassicPosition, grant: number): KafkaRow {
  const saved = (group && rowOf(group, row))?.position?.next;
  return { ...row, term: 0, grant, from: saved ?? 0, isSaved: saved === row.next };
}

/** @throws LogError TOO_LARGE */
export function expectRoomForMember(group: string, members: number): void {
  if (members >= GROUP_CONSUMERS_MAX)
    throw new LogError('TOO_LARGE', `Group "${group}" has ${GROUP_CONSUMERS_MAX} members, which is the limit.`);
}

/** @throws LogError TOO_LARGE */
export function expectCommitSize(rows: readonly ClassicPosition[]): void {
  if (sumOf(rows, ({ note }) => POSITION_BYTES + Buffer.byteLength(note)) > REQUEST_BYTES_MAX) {
    throw new LogError('TOO_LARGE', `A commit has at most ${REQUEST_BYTES_MAX} bytes.`);
  }
}

function sumOf<T>(items: Iterable<T>, sizeOf: (item: T) => number): number {
  let sum = 0;
  for (const item of items) sum += sizeOf(item);
  return sum;
}
