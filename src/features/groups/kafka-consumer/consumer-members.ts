/**
 * The members of Kafka's consumer protocol in one coordinator partition. GroupLeader assigns their partitions and times
 * their sessions, as it does for logdrive's consumers.
 *
 * Invariant: a member saves a position only in a partition that it has owned without a break since the epoch of its
 * commit. Owners, grants and epochs are in the log, and only they decide a commit. The reports in memory decide when a
 * partition is released. A new leader asks each member for its report, and changes nothing meanwhile.
 *
 * A partition takes four steps, each after the previous one: it is offered, the member lists it, it is withdrawn, and
 * the member lists it no more. Patterns are matched in the background, so no heartbeat waits for another group.
 */
import assert from 'node:assert';
import { Background } from '../../../base/background.ts';
import type { Env } from '../../../base/env.ts';
import { LogError } from '../../../protocol/index.ts';
import { expectCommitSize, expectRoomForMember } from '../kafka-classic/classic-groups.ts';
import { NO_BYTES, processOf } from '../kafka-classic/classic-member.ts';
import { CONSUMER_PROTOCOL, encodeAssignment } from '../kafka-classic/member-format.ts';
import {
  type AssignedState,
  type KafkaGroupAnswer,
  type KafkaGroupCaller,
  KafkaGroupRefusal,
  type MemberClaim,
  type RequestOf,
} from '../kafka-requests.ts';
import { CHANGE_FAILED, type GroupLeader } from '../logdrive-protocol/group-leader.ts';
import {
  type Coordinator,
  type Group,
  type GroupConsumer,
  type GroupPartition,
  type PartitionKey,
  type PositionSave,
  rowOf,
  rowsOf,
} from '../machine/index.ts';
import type { SyncRequest } from '../requests.ts';
import { ASSIGNED_PREFIX, ASSIGNORS, assignorOf, EPOCHS, epochOf, indexOf, isAssigned } from './consumer-member.ts';
import {
  awaitsMatch,
  emptyReport,
  hasReleased,
  isFull,
  isRepeat,
  isUnconfirmed,
  mayConfuse,
  type Report,
  Reports,
  withHeartbeat,
  withOffer,
} from './consumer-reports.ts';
import { expectPattern, type PatternParts, TopicMatch } from './topic-patterns.ts';

/** The default of Kafka's group.consumer.session.timeout.ms. */
const SESSION_MS = 45_000;

type Beat = RequestOf<'beat'>;
type GroupClaim = MemberClaim & { readonly group: string };

export interface AssignedMembersParts extends PatternParts {
  readonly env: Env;
  readonly machine: Coordinator;
  appliedIndex(): number;
  /** The result is valid only until the next await. @throws LogError if the group has other consumers. */
  leaderOf(group: string): GroupLeader;
  save(group: string, consumer: string, rows: readonly PositionSave[]): Promise<unknown>;
  /** Proposes synchronously. */
  setAssignor(group: string, consumer: string, assignor: string): Promise<unknown>;
  /** See ClassicGroups.withExpiry(). */
  withExpiry(group: string, proposed: Promise<unknown>): Promise<unknown>;
}

export class AssignedMembers {
  readonly #parts: AssignedMembersParts;
  readonly #reports = new Reports();
  /** The members whose heartbeat is being answered, as `ID GROUP`. An id has no spaces. */
  readonly #busy = new Set<string>();
  readonly #matching: Background;
  #isEnded = false;

  constructor(parts: AssignedMembersParts) {
    this.#parts = parts;
    this.#matching = new Background(parts.env.logger, CHANGE_FAILED);
  }

  end(): void {
    this.#isEnded = true;
  }

  /** Drops the reports of former members, and matches the patterns of the others. */
  tick(): void {
    this.#reports.keepOnly((group, id) => this.#stored(group, id) !== undefined || this.#busy.has(`${id} ${group}`));
    this.#matching.run(async () => {
      for (const [match, group] of this.#reports.staleMatches(this.#parts.topics.version))
        await match.update(this.#parts, () => !this.#isEnded && this.#reports.findMatch(group, match.key) === match);
    });
  }

  /** @throws KafkaGroupRefusal, LogError */
  async beat(request: Beat, caller: KafkaGroupCaller): Promise<KafkaGroupAnswer<Beat>> {
    const { group, generation: epoch, pattern } = request;
    const id = ASSIGNED_PREFIX + request.member;
    if (epoch < EPOCHS.join) {
      const { instance } = this.#expectMember(request, caller);
      const leader = this.#parts.leaderOf(group);
      if (epoch === EPOCHS.pause && instance !== '') {
        leader.heartbeat(id);
        const report = this.#reports.get(group, id) ?? emptyReport(request, caller.tag);
        this.#reports.set(group, id, { ...report, isPaused: true });
      } else await leader.remove([id]);
      return { epoch, rows: [], isSettled: true };
    }
    const key = `${id} ${group}`;
    if (this.#busy.has(key)) throw new LogError('NOT_YET', 'An earlier heartbeat of this member is being answered.');
    this.#busy.add(key);
    try {
      if (pattern && pattern !== this.#reports.get(group, id)?.pattern)
        await expectPattern(pattern, this.#parts.topics, caller);
      return await (epoch === EPOCHS.join ? this.#join(id, request, caller) : this.#renew(id, request, caller));
    } finally {
      this.#busy.delete(key);
    }
  }

  async #join(id: string, request: Beat, caller: KafkaGroupCaller): Promise<KafkaGroupAnswer<Beat>> {
    const { machine, leaderOf, withExpiry, appliedIndex } = this.#parts;
    const { group, instance, rebalanceMs: revokeMs } = request;
    const report = this.#withMatch(group, withHeartbeat(emptyReport(request, caller.tag), request, 0), caller);
    // The partitions of a predecessor stay where they are until the pattern is matched.
    const topicsAfter = (predecessor: GroupConsumer | undefined): readonly number[] =>
      predecessor !== undefined && awaitsMatch(report) ? predecessor.topics : this.#topicIdsOf(report);
    const before = this.#stored(group, id);
    if (before !== undefined) {
      this.#expectToActAs(group, before, caller);
      const known = this.#reports.get(group, id);
      // A repeated join writes nothing, because on a slow disk it would time out again and again.
      if (known !== undefined && isRepeat(known, report) && before.instance === instance) {
        this.#reports.set(group, id, report);
        await this.#storeAssignor(id, request);
        return await this.#offer(syncOf(group, { ...before, revokeMs, topics: topicsAfter(before) }, []), 0);
      }
      // The member has given up its partitions, so its late commits must fail.
      await leaderOf(group).remove([id]);
    }
    const holder = this.#holderOf(request);
    if (holder !== undefined) {
      this.#expectToActAs(group, holder, caller);
      const rival = this.#reports.get(group, holder.id);
      // A holder without a report may have left through the previous leader.
      if (rival !== undefined && !rival.isPaused)
        throw new KafkaGroupRefusal('instance-in-use', 'Another member has this group.instance.id.');
    } else expectRoomForMember(group, machine.group(group)?.consumers.size ?? 0);
    this.#reports.set(group, id, report);
    const consumer = { id, instance, startedAtMs: appliedIndex(), revokeMs, topics: topicsAfter(holder) };
    const joined = withExpiry(group, leaderOf(group).sync({ ...syncOf(group, consumer, []), seen: 0 }));
    // Both commands share an entry, so that the restart of a static member causes no assignment without `range`.
    await Promise.all([joined, this.#storeAssignor(id, request)]);
    // The join is proposed later if an eviction of the same id is in progress.
    await this.#storeAssignor(id, request);
    return await this.#offer(syncOf(group, consumer, []), 0);
  }

  async #renew(id: string, request: Beat, caller: KafkaGroupCaller): Promise<KafkaGroupAnswer<Beat>> {
    const { machine, topics, leaderOf } = this.#parts;
    const { group, generation: epoch, rebalanceMs } = request;
    const stored = this.#expectMember(request, caller);
    const index = indexOf(epoch, stored);
    const before = this.#reports.get(group, id);
    // A pattern stands for topics that do not exist yet, so no permission suffices to change it for another user.
    if (before?.pattern && before.tag !== caller.tag) throw new KafkaGroupRefusal('unknown-member');
    // After a delayed join, the member may have missed the loss of its partitions.
    if (index === undefined || before?.isPaused) throw new KafkaGroupRefusal('fenced');
    if (before === undefined && !isFull(request)) throw new KafkaGroupRefusal('incomplete');
    const updated = withHeartbeat(before ?? this.#recovered(id, request, caller), request, index);
    const report = this.#withMatch(group, updated, caller);
    this.#reports.set(group, id, report);
    if (awaitsMatch(report)) {
      leaderOf(group).heartbeat(id);
      throw new LogError('NOT_YET', 'The pattern of this member is being matched.');
    }
    const [known, topicIds] = [machine.group(group)!, this.#topicIdsOf(report)];
    const subscribed = new Set(topicIds);
    // A member sees no grants. If it reads a partition that it has lost, it would not notice that partition's return.
    const hasLost = [...report.owned.keys.values()].some(
      (key) => subscribed.has(key.topicId) && grantOf(known, id, report.owned.index, key) === undefined,
    );
    const isConfused = mayConfuse(report, without(topicIds, stored.topics), topics);
    if (hasLost || isConfused) {
      await leaderOf(group).remove([id]);
      throw new KafkaGroupRefusal('fenced');
    }
    // A change that the member has not been sent yet must not delay its release, because its rebalance timeout runs.
    const isCurrent = index >= (before?.offeredIndex ?? stored.changed);
    const leaving = isCurrent ? rowsOf(known).filter(({ owner, wanted }) => owner === id && wanted !== id) : [];
    const released = leaving.filter((row) => hasReleased(report, row));
    const revokeMs = rebalanceMs >= 0 ? rebalanceMs : stored.revokeMs;
    const offered = this.#offer(syncOf(group, { ...stored, revokeMs, topics: topicIds }, released), index);
    const [answer] = await Promise.all([offered, this.#storeAssignor(id, request)]);
    return answer;
  }

  /** The assignor is stored, because a new leader assigns the partitions before it has heard from any member. */
  async #storeAssignor(id: string, { group, assignor }: Beat): Promise<void> {
    if (assignor === undefined || assignor === (this.#stored(group, id)?.assignor ?? ASSIGNORS.default)) return;
    await this.#parts.setAssignor(group, id, assignor === ASSIGNORS.default ? '' : assignor);
  }

  /** The previous leader may have offered the member any partition that the member owns. */
  #recovered(id: string, request: Beat, { tag }: KafkaGroupCaller): Report {
    const rows = rowsOf(this.#parts.machine.group(request.group)!).filter(({ owner }) => owner === id);
    return withOffer(emptyReport(request, tag), rows, this.#parts.topics);
  }

  /** Renews the session. Every response has the whole assignment, so a lost response costs nothing. */
  async #offer(request: SyncRequest, index: number): Promise<KafkaGroupAnswer<Beat>> {
    const { machine, topics, leaderOf } = this.#parts;
    const { group, consumer: id } = request;
    const [leader, process] = [leaderOf(group), processOf(this.#reports.get(group, id)!)];
    const { seen, rows: owned, awaited = [] } = await leader.sync({ ...request, process });
    assert(seen > request.startedAtMs, 'the epochs of a member follow its join');
    const report = this.#reports.get(group, id)!;
    const topicIds = new Set(this.#topicIdsOf(report));
    // A member takes no partition outside its subscription, even if it was offered one or has inherited one.
    const rows = owned
      .filter((row) => topicIds.has(row.topicId) && (!row.isLeaving || isUnconfirmed(report, row)))
      .map(({ topicId, partition }) => ({ topicId, partition }));
    this.#reports.set(group, id, { ...withOffer(report, rows, topics), offeredIndex: seen });
    const isChanging = seen !== index || awaited.length > 0 || owned.some(({ isLeaving }) => isLeaving);
    const isSettled = !isChanging && leader.assignedEpoch === machine.group(group)?.epoch;
    return { epoch: epochOf(seen), rows, isSettled };
  }

  /** Checks the permissions for the subscription. The members of a group share the matches of their patterns. */
  #withMatch(group: string, report: Report, caller: KafkaGroupCaller): Report {
    const { names, pattern } = report;
    caller.expectReader(names);
    if (pattern === '') return { ...report, match: undefined };
    const match = new TopicMatch(pattern, caller);
    return { ...report, match: this.#reports.findMatch(group, match.key) ?? match };
  }

  /** A topic is read once it exists, and once a restore has brought back its positions. */
  #topicIdsOf({ names, match }: Report): readonly number[] {
    const { topics } = this.#parts;
    const named = names.flatMap((name) => (name.startsWith('.') ? [] : (topics.idOf(name) ?? [])));
    const all = [...new Set([...named, ...(match?.topicIds ?? [])])];
    return all.filter((id) => topics.openedAtMs(id) !== undefined).sort((a, b) => a - b);
  }

  /**
   * Saves the positions in the partitions that the member owns, so that one stale offset blocks no others. A member may
   * still handle buffered records of a partition that it has given up. An error would end the application, so that
   * position is skipped. Only a member that was told of the partition's return gets the error, because it can retry.
   */
  async commit(request: RequestOf<'commit'>, caller: KafkaGroupCaller): Promise<KafkaGroupAnswer<typeof request>> {
    const claim = this.claim(request, caller);
    const group = this.#parts.machine.group(request.group)!;
    expectCommitSize(request.rows);
    const saves = request.rows.flatMap(({ onlyReplaces, ...row }): PositionSave[] => {
      const [grant, before] = [claim.grantOf(row), rowOf(group, row)?.position?.next];
      if (grant === undefined || (onlyReplaces && before === undefined)) return [];
      // Only a conditional save moves a position back.
      return [{ ...row, term: 0, grant, ifWas: row.next < (before ?? 0) ? before : undefined }];
    });
    const { id, topics, changed } = claim.consumer;
    const offeredIndex = this.#reports.get(group.name, id)?.offeredIndex ?? changed;
    const isCurrent = indexOf(request.generation, claim.consumer)! >= offeredIndex;
    const subscribed = new Set(topics);
    const isSkipped = (key: PartitionKey): boolean =>
      subscribed.has(key.topicId) && (isCurrent || rowOf(group, key)?.owner !== id);
    const lost = request.rows.flatMap(({ topicId, partition }) =>
      claim.grantOf({ topicId, partition }) === undefined ? [{ topicId, partition }] : [],
    );
    if (saves.length > 0) await this.#parts.save(group.name, id, saves);
    return { refused: lost.filter((key) => !isSkipped(key)), skipped: lost.filter(isSkipped) };
  }

  /**
   * Checks a member and its epoch. The state machine checks the grants again.
   * @returns the member, and the grant of each partition that it has owned since that epoch.
   * @throws KafkaGroupRefusal, LogError
   */
  claim(
    claim: GroupClaim,
    caller: KafkaGroupCaller,
  ): { readonly consumer: GroupConsumer; grantOf(key: PartitionKey): number | undefined } {
    const consumer = this.#expectMember(claim, caller);
    const [group, index] = [this.#parts.machine.group(claim.group)!, indexOf(claim.generation, consumer)];
    if (index === undefined) throw new KafkaGroupRefusal('old-epoch');
    return { consumer, grantOf: (key) => grantOf(group, consumer.id, index, key) };
  }

  /** Kafka's admin clients remove a member with LeaveGroup. */
  async remove(request: RequestOf<'leave'>, caller: KafkaGroupCaller): Promise<undefined> {
    const member = request.member || (this.#holderOf(request)?.id.slice(ASSIGNED_PREFIX.length) ?? '');
    const { id } = this.#expectMember({ ...request, member }, caller);
    await this.#parts.leaderOf(request.group).remove([id]);
  }

  #expectMember(claim: Omit<GroupClaim, 'generation'>, caller: KafkaGroupCaller): GroupConsumer {
    const stored = this.#stored(claim.group, ASSIGNED_PREFIX + claim.member);
    if (stored === undefined) throw new KafkaGroupRefusal(this.#holderOf(claim) ? 'replaced' : 'unknown-member');
    this.#expectToActAs(claim.group, stored, caller);
    return stored;
  }

  /** Tools show the ids of members. The member's own user may lose a topic of its pattern, and continues without it. */
  #expectToActAs(group: string, stored: GroupConsumer, caller: KafkaGroupCaller): void {
    const { topics } = this.#parts;
    // A lagging catalog would take the member's partitions in that topic away.
    if (stored.topics.some((id) => topics.partitionsOf(id) === 0 && !topics.isDeleted(id)))
      throw new LogError('NOT_YET', "The coordinator's catalog lacks a topic of the member.");
    const { tag, names = [] } = this.#reports.get(group, stored.id) ?? {};
    // The stored topics lack those that do not exist yet.
    if (tag !== caller.tag) caller.expectReader([...this.#namesOf(stored), ...names]);
  }

  /** Returns undefined unless the group has members of this protocol. */
  stateOf(name: string): AssignedState | undefined {
    const group = this.#parts.machine.group(name);
    if (!isAssigned(group)) return undefined;
    if (this.#parts.leaderOf(name).assignedEpoch !== group.epoch) return 'Assigning';
    return rowsOf(group).every(({ owner, wanted }) => owner === wanted) ? 'Stable' : 'Reconciling';
  }

  describe(group: Group, { mayDescribe }: KafkaGroupCaller): KafkaGroupAnswer<RequestOf<'describe'>> {
    const { topics, leaderOf } = this.#parts;
    const { name, epoch, consumers } = group;
    const rows = rowsOf(group).filter(({ topicId }) => mayDescribe(topics.nameOf(topicId)));
    const [byOwner, byTarget] = [Map.groupBy(rows, ({ owner }) => owner), Map.groupBy(rows, ({ wanted }) => wanted)];
    const byTopic = (own: readonly GroupPartition[] = []) =>
      Array.from(
        Map.groupBy(own, ({ topicId }) => topicId),
        ([topicId, all]) => ({ topicId, topic: topics.nameOf(topicId), partitions: all.map((row) => row.partition) }),
      );
    const members = Array.from(consumers.values(), (stored) => {
      const { id, instance, changed } = stored;
      const [read, owned] = [this.#namesOf(stored), byTopic(byOwner.get(id))];
      const { clientId = '', host = '', names = read, pattern = '', isPaused } = this.#reports.get(name, id) ?? {};
      const details = {
        epoch: isPaused ? EPOCHS.pause : epochOf(changed),
        names: names.filter(mayDescribe),
        pattern: read.every(mayDescribe) ? pattern : '',
        owned,
        target: byTopic(byTarget.get(id)),
      };
      const member = id.slice(ASSIGNED_PREFIX.length);
      return { member, instance, clientId, host, metadata: NO_BYTES, assignment: encodeAssignment(owned), details };
    });
    const epochs = { group: epochOf(epoch), assignment: epochOf(leaderOf(name).assignedEpoch ?? 0) };
    const classic = { state: 'Stable', protocolType: CONSUMER_PROTOCOL, protocol: assignorOf(group) } as const;
    return { group: name, ...classic, assignedState: this.stateOf(name), epochs, members };
  }

  #namesOf({ topics: ids }: GroupConsumer): readonly string[] {
    const { topics } = this.#parts;
    return ids.flatMap((id) => (topics.isDeleted(id) ? [] : topics.nameOf(id)));
  }

  #holderOf({ group, instance }: Pick<GroupClaim, 'group' | 'instance'>): GroupConsumer | undefined {
    const stored = this.#parts.machine.group(group);
    if (instance === '' || !isAssigned(stored)) return undefined;
    return [...stored.consumers.values()].find((each) => each.instance === instance);
  }

  #stored(group: string, id: string): GroupConsumer | undefined {
    return this.#parts.machine.group(group)?.consumers.get(id);
  }
}

/** Returns the grant of a partition that a member has owned without a break since a log index. */
function grantOf(group: Group, id: string, index: number, key: PartitionKey): number | undefined {
  const row = rowOf(group, key);
  return row?.owner === id && (row.grantedAt ?? row.grant) <= index ? row.grant : undefined;
}

function without(topicIds: readonly number[], before: readonly number[]): readonly number[] {
  const known = new Set(before);
  return topicIds.filter((id) => !known.has(id));
}

function syncOf(
  group: string,
  { id, instance, startedAtMs, revokeMs, topics }: Omit<GroupConsumer, 'changed' | 'sessionMs'>,
  released: SyncRequest['released'],
): SyncRequest {
  const consumer = { consumer: id, instance, startedAtMs, revokeMs, topicIds: topics, sessionMs: SESSION_MS };
  return { kind: 'sync', group, isLock: false, ...consumer, released, seen: 1, waitMs: 0 };
}
