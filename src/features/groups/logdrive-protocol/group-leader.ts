/**
 * The leader's view of one consumer group or lock: which consumers are alive, which long polls wait, and which consumer
 * should have which partition. The next leader rebuilds all of it; anything durable is a command in the log.
 *
 * A session timeout is measured in the running time of this process, from the consumer's last request. A new leader
 * restarts every timeout, so a session can last longer than agreed, but never shorter.
 */

import { Background } from '../../../base/background.ts';
import { type Chunked, runInChunks } from '../../../base/chunks.ts';
import type { Env, TimerHandle } from '../../../base/env.ts';
import type { Metrics } from '../../../base/metrics.ts';
import { limitReached } from '../../../broker/limit-reached.ts';
import { isSilent, TICK_MS } from '../../../broker/nodes/running-time.ts';
import { GROUP_CONSUMERS_MAX, type GrowthWait, LogError } from '../../../protocol/index.ts';
import type { KnownTopics } from '../known-topics.ts';
import {
  beganAgoMs,
  type Coordinator,
  type CoordinatorCommand,
  type CoordinatorOutcome,
  type Group,
  type GroupConsumer,
  type GroupPartition,
  LOCK,
  noteBeginning,
  type PositionSave,
  rowOf,
  rowsOf,
} from '../machine/index.ts';
import { fenced, refusalOf } from '../refusals.ts';
import type { Presence, SyncAnswer, SyncRequest } from '../requests.ts';
import { expectSpace } from '../space.ts';
import { AddedPartitions } from './added-partitions.ts';
import { type AssignedRow, assign, avoidDraining } from './assignment.ts';
import type { ReportedFailures } from './reported-failures.ts';
import { ReportedProgress } from './reported-progress.ts';

export interface GroupLeaderParts {
  readonly name: string;
  /** Whether the consumers are members of Kafka's consumer protocol. A group has only consumers of one kind. */
  readonly isKafka: boolean;
  readonly env: Env;
  readonly metrics: Metrics;
  readonly topics: KnownTopics;
  readonly machine: Coordinator;
  readonly failures: ReportedFailures;
  /** Whether callers wait for the group's positions: see handled-waits.ts. */
  isAwaited(): boolean;
  /** The running time of this process, as of the last tick. */
  nowMs(): number;
  /** Yields to the event loop, because a new leader rebalances all groups. See onePerTick(). */
  nextTick(): Promise<void>;
  /** Resolves when the command is applied. */
  propose(command: CoordinatorCommand): Promise<CoordinatorOutcome>;
}

interface Session {
  /** When the last request arrived. */
  heardMs: number;
  /** False while `heardMs` is only the start of this leadership. */
  wasHeard: boolean;
  process?: string | undefined;
  /** Whether the last answer has told the consumer that the group is awaited. */
  knowsAwaited?: boolean;
  /** See SyncRequest. Each request repeats it, so a new leader learns it too. */
  draining: readonly number[];
  /** When its last long poll ended, until its next request. */
  pollEndedMs?: number | undefined;
  /** The consumer's last request, while it waits for a change. */
  poll: { readonly untilMs: number; readonly isOver: () => boolean; readonly end: () => void } | undefined;
}

/** The inputs of the last assignment. */
interface Assigned {
  readonly epoch: number;
  readonly drainChanges: number;
  /** The version of the topics. Undefined if more partitions have become assignable since. */
  readonly topics: number | undefined;
  /** The number of assigned partitions of each topic that the group reads. */
  readonly partitions: ReadonlyMap<number, number>;
}

/** How many long polls end in one event-loop tick. A rebalance can affect a thousand consumers. */
const ANSWERS_PER_TICK = 20;
/** Membership changes within this time cause a single rebalance. */
const DEBOUNCE_MS = 100;
/** While a member waits for another one, their long polls end after this time, so that they exchange their progress. */
const PROGRESS_MS = 500;

export const CHANGE_FAILED = 'changing a consumer group failed; retrying';

export class GroupLeader {
  readonly #parts: GroupLeaderParts;
  readonly #background: Background;
  readonly #added: AddedPartitions;
  readonly #progress = new ReportedProgress();
  readonly #sessions = new Map<string, Session>();
  /** The topics in which a consumer has saved during this leadership. */
  readonly #savedTopics = new Set<number>();
  /** The eviction that is proposed and not applied yet. */
  #eviction: { readonly consumers: ReadonlySet<string>; readonly applied: Promise<void> } | undefined;
  /** Consumers whose first command is not applied yet. */
  #joining = 0;
  /** The Kafka members whose removal is proposed and not applied yet. */
  readonly #leaving = new Set<string>();
  /** How often the draining topics of a consumer have changed. */
  #drainChanges = 0;
  #assigned: Assigned | undefined;
  /** The timer that collects membership changes before a rebalance. */
  #debounce: TimerHandle | undefined;
  /** When the timeout of each revocation began, by revocationOf(). Undefined if no partition is being revoked. */
  #revoking: Map<string, number | undefined> | undefined = new Map();
  #isEnded = false;
  /** Whether the long polls are being checked, and whether they must be checked again. */
  #isEndingPolls = false;
  #mustCheckPolls = false;

  constructor(parts: GroupLeaderParts) {
    this.#parts = parts;
    this.#background = new Background(parts.env.logger, CHANGE_FAILED);
    this.#added = new AddedPartitions(parts.topics, () => parts.nowMs());
  }

  get hasConsumers(): boolean {
    return this.#joining > 0 || (this.#group?.consumers.size ?? 0) > 0;
  }

  get isKafka(): boolean {
    return this.#parts.isKafka;
  }

  /** The epoch of the group for which this leader has last assigned the partitions. */
  get assignedEpoch(): number | undefined {
    return this.#assigned?.epoch;
  }

  /** Ends the long polls, because this node has lost the leadership, or the group has lost its last consumer. */
  end(): void {
    this.#isEnded = true;
    this.#debounce?.cancel();
    this.#endPolls();
  }

  async sync(request: SyncRequest): Promise<SyncAnswer> {
    const { consumer: id, seen, released, draining = [] } = request;
    // Until the eviction is applied, the state still shows a session that must not be confirmed.
    if (this.#eviction?.consumers.has(id) === true) await this.#eviction.applied;
    if (this.#isEnded) throw fenced(request, this.#group);
    // A changed subscription would store a leaving member again, which would not notice the loss of its partitions.
    const known = this.#leaving.has(id) ? undefined : this.#consumer(id);
    if (known === undefined && seen > 0) throw fenced(request, this.#group);
    const isJoining = known === undefined || hasChanged(known, request);
    // This check comes first, so that a forbidden request does not count as a heartbeat of the consumer with that id.
    if (isJoining && request.keepsTopics === true) this.#expectTopicsKept(request);
    this.heartbeat(id);
    const session = this.#session(id);
    if (session.draining.join() !== draining.join()) this.#drainChanges += 1;
    session.draining = draining;
    session.process = request.process;
    if (this.#group !== undefined) this.#parts.failures.report(this.#group, id, request.failures ?? []);
    this.#progress.report(this.#group, id, request.progress);
    if (isJoining) await this.#join(request);
    const rows = released.filter((row) => {
      const { owner, grant } = (this.#group && rowOf(this.#group, row)) ?? {};
      return owner === id && grant === row.grant;
    });
    if (rows.length > 0) await this.#parts.propose({ kind: 'release', group: request.group, consumer: id, rows });
    await this.#longPoll(request);
    const group = this.#group;
    const consumer = group?.consumers.get(id);
    if (group === undefined || consumer === undefined) throw fenced(request, group);
    // A joining consumer must be able to tell "not assigned yet" from "no partitions for you".
    const isPending = !request.isLock && seen === 0 && this.#assigned?.epoch !== group.epoch;
    const ahead = [...group.consumers.keys()].indexOf(id);
    const all = rowsOf(group);
    // A new owner waits until the last transaction of its predecessor is published.
    const isHeld = (row: GroupPartition): boolean =>
      row.owner === id && (this.#parts.machine.holds.rowAt(group.name, row)?.grant ?? row.grant) !== row.grant;
    const ready = all.filter((row) => !isHeld(row));
    const awaited = all
      .filter((row) => row.wanted === id && (row.owner !== id || isHeld(row)))
      .map(({ topicId, partition }) => ({ topicId, partition }));
    const saved = request.awaitsSave?.filter((topicId) => this.#hasSavedIn(topicId));
    const own = ownRows(group, ready, id, this.#parts.env.clock.nowMs());
    if (this.isKafka) this.#startTimeouts(own.filter(({ isLeaving }) => isLeaving));
    const relayed = this.#progress.answerTo(group, id);
    const progress = relayed.length > 0 && { progress: relayed };
    session.knowsAwaited = this.#parts.isAwaited();
    const isAwaited = session.knowsAwaited && { isAwaited: true };
    return { seen: isPending ? 0 : consumer.changed, rows: own, awaited, ahead, saved, ...progress, ...isAwaited };
  }

  /** What an added partition waits for, in its consumer or before it is assigned. */
  waitOf(row: GroupPartition): GrowthWait | undefined {
    return this.#progress.waitOf(row) ?? this.#added.waitOf(row);
  }

  /** A consumer has saved these positions. The next tick ends the long polls that wait for that. */
  onSaved(rows: readonly PositionSave[]): void {
    for (const { topicId } of rows) this.#savedTopics.add(topicId);
  }

  /** A stored position of 0 proves no save, because added partitions get that position in every group. */
  #hasSavedIn(topicId: number): boolean {
    const rows = this.#group?.topics.get(topicId)?.values() ?? [];
    return this.#savedTopics.has(topicId) || [...rows].some(({ position }) => (position?.next ?? 0) > 0);
  }

  async remove(consumers: readonly string[]): Promise<void> {
    // A joining consumer already has a session.
    if (!consumers.some((id) => this.#sessions.has(id) || this.#consumer(id) !== undefined)) return;
    if (this.isKafka) for (const id of consumers) this.#leaving.add(id);
    try {
      const { kind } = await this.#parts.propose({ kind: 'remove', group: this.#parts.name, consumers });
      if (kind === 'done') this.#parts.metrics.add('logdrive_group_changes_total', consumers.length);
    } finally {
      for (const id of consumers) this.#leaving.delete(id);
    }
  }

  /** Renews the session of a consumer. */
  heartbeat(id: string): void {
    const session = this.#session(id);
    session.heardMs = this.#parts.nowMs();
    session.wasHeard = true;
    session.pollEndedMs = undefined;
  }

  presenceOf(id: string): Presence {
    const session = this.#sessions.get(id);
    if (session?.wasHeard !== true) return {};
    const { process, heardMs, pollEndedMs } = session;
    const nowMs = this.#parts.nowMs();
    const overdue = pollEndedMs !== undefined && nowMs > pollEndedMs && { overdueMs: Math.round(nowMs - pollEndedMs) };
    return { process, heartbeatAgeMs: Math.round(nowMs - heardMs), ...overdue };
  }

  /** A command that concerns the group was applied. */
  changed(): void {
    this.#endPolls();
    if (this.#isEnded || this.#debounce !== undefined || this.#group?.epoch === this.#assigned?.epoch) return;
    this.#debounce = this.#parts.env.timers.after(DEBOUNCE_MS, () => {
      this.#debounce = undefined;
      this.tick();
    });
  }

  #endPolls(): void {
    this.#mustCheckPolls = true;
    if (this.#isEndingPolls) return;
    this.#isEndingPolls = true;
    void runInChunks(this.#endingPolls(), this.#parts.env.timers);
  }

  /** Yields regularly, because each poll that ends builds its answer in the same event-loop tick. */
  *#endingPolls(): Chunked<void> {
    let ended = 0;
    while (this.#mustCheckPolls) {
      this.#mustCheckPolls = false;
      const nextMs = this.#parts.nowMs() + TICK_MS;
      for (const { poll } of this.#sessions.values()) {
        if (poll === undefined) continue;
        if (!this.#isEnded && poll.untilMs >= nextMs && !poll.isOver()) continue;
        poll.end();
        ended += 1;
        if (ended % ANSWERS_PER_TICK === 0) yield;
      }
    }
    this.#isEndingPolls = false;
  }

  /** @returns whether the group has consumers. */
  tick(): boolean {
    const group = this.#group;
    const isUsed = this.#joining > 0 || (group !== undefined && group.consumers.size > 0);
    if (!isUsed || group === undefined) return isUsed;
    this.#endPolls();
    const nowMs = this.#parts.nowMs();
    if (this.#joining === 0) {
      for (const id of this.#sessions.keys()) {
        if (group.consumers.has(id)) continue;
        this.#sessions.delete(id);
        this.#progress.forget(id);
      }
    }
    const silent = [...group.consumers.values()].filter(({ id, sessionMs }) =>
      isSilent(this.#session(id).heardMs, sessionMs, nowMs),
    );
    const overdue = this.#overdue(group);
    if (silent.length > 0 || overdue.length > 0 || this.#mustAssign(group) || this.#added.isWaiting) {
      this.#background.run(async () => {
        if (silent.length > 0) await this.#evict(silent.map(({ id }) => id));
        if (overdue.length > 0) await this.#revoke(overdue);
        if (!this.isKafka) await this.#addPartitions();
        await this.#assign();
      });
    }
    return isUsed;
  }

  /** @throws LogError FORBIDDEN */
  #expectTopicsKept(request: SyncRequest): void {
    for (const consumer of this.#group?.consumers.values() ?? []) {
      const isKept = (topicId: number): boolean => request.topicIds.includes(topicId);
      if (isReplacedBy(consumer, request) && !consumer.topics.every(isKept)) throw new LogError('FORBIDDEN');
    }
  }

  async #join(request: SyncRequest): Promise<void> {
    const { name, propose, topics, machine, metrics } = this.#parts;
    const { isLock, consumer: id, instance, topicIds, sessionMs, revokeMs } = request;
    const group = this.#group;
    const consumers = [...(group?.consumers.values() ?? [])];
    const replaced = consumers.filter((other) => isReplacedBy(other, request));
    const isNew = replaced.length === 0;
    if (isNew && consumers.length + this.#joining >= GROUP_CONSUMERS_MAX) {
      const remedy = request.isLock ? 'try again later' : 'let each read more partitions';
      throw limitReached(`"${name}"`, GROUP_CONSUMERS_MAX, 'consumers', remedy);
    }
    const partitions = topicIds.map((topicId) => {
      return { topicId, rows: Math.max(0, topics.partitionsOf(topicId) - (group?.topics.get(topicId)?.size ?? 0)) };
    });
    expectSpace(machine, [...partitions, { topicId: LOCK.topicId, rows: isNew ? 1 : 0 }]);
    const earlier = request.isNewest === true ? replaced.map((other) => other.startedAtMs + 1) : [];
    const startedAtMs = Math.max(request.startedAtMs, ...earlier);
    this.#joining += 1;
    try {
      const joined = { id, instance, startedAtMs, topics: topicIds, sessionMs, revokeMs };
      const refusal = refusalOf(await propose({ kind: 'join', group: name, isLock, ...joined }), name, topics);
      if (refusal !== undefined) throw refusal;
    } finally {
      this.#joining -= 1;
    }
    if (isNew) metrics.add('logdrive_group_changes_total');
  }

  /**
   * Resolves on a change for the consumer, on its next request, or at the last tick before its time is up. A timer per
   * consumer would wake the nodes a thousand times for a thousand idle consumers.
   */
  async #longPoll({ consumer: id, isLock, seen, waitMs, awaitsSave = [] }: SyncRequest): Promise<void> {
    const beganMs = this.#parts.nowMs();
    const isOver = (): boolean => {
      const group = this.#group;
      const consumer = group?.consumers.get(id);
      if (group === undefined || consumer === undefined) return true;
      // The owner of a lock sends its token, and waits until it loses the lock.
      if (isLock) return (rowOf(group, LOCK)?.owner === id) === (seen === 0);
      // A joining consumer gets its partitions with the first answer.
      if (seen === 0) return this.#assigned?.epoch === group.epoch;
      if (this.#parts.isAwaited() && session.knowsAwaited !== true) return true;
      const isReportDue = this.#parts.nowMs() - beganMs >= PROGRESS_MS;
      if (isReportDue && this.#progress.awaitedTopicsOf(group, id).length > 0) return true;
      return consumer.changed > seen || awaitsSave.some((topicId) => this.#savedTopics.has(topicId));
    };
    const session = this.#session(id);
    // A new request ends the earlier poll, so that nothing waits behind it.
    session.poll?.end();
    // Only a consumer that polls is expected to ask again immediately.
    session.pollEndedMs = waitMs === 0 ? undefined : this.#parts.nowMs();
    if (this.#isEnded || waitMs === 0 || isOver()) return;
    session.pollEndedMs = undefined;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        session.poll = undefined;
        session.pollEndedMs = this.#parts.nowMs();
        resolve();
      };
      session.poll = { untilMs: this.#parts.nowMs() + waitMs, isOver, end };
    });
  }

  async #evict(consumers: readonly string[]): Promise<void> {
    const { name, env } = this.#parts;
    env.logger.warn({ consumerGroup: name, consumers }, 'consumers were silent for too long');
    const applied = this.remove(consumers).finally(() => {
      this.#eviction = undefined;
    });
    this.#eviction = { consumers: new Set(consumers), applied };
    await applied;
  }

  /** A Kafka member has no long poll, so its rebalance timeout begins with the answer to its next heartbeat. */
  #startTimeouts(leaving: SyncAnswer['rows']): void {
    for (const key of leaving.map(revocationOf)) {
      this.#revoking ??= new Map();
      this.#revoking.set(key, this.#revoking.get(key) ?? this.#parts.nowMs());
    }
  }

  /** Partitions that their owners did not release in time. */
  #overdue(group: Group): readonly GroupPartition[] {
    if (this.#revoking === undefined) return [];
    const nowMs = this.#parts.nowMs();
    const revoking = new Map<string, number | undefined>();
    const overdue: GroupPartition[] = [];
    for (const row of rowsOf(group)) {
      const { owner, wanted } = row;
      if (owner === undefined || owner === wanted) continue;
      const key = revocationOf(row);
      const sinceMs = this.#revoking.get(key) ?? (this.isKafka ? undefined : nowMs);
      revoking.set(key, sinceMs);
      if (sinceMs !== undefined && nowMs - sinceMs >= group.consumers.get(owner)!.revokeMs) overdue.push(row);
    }
    this.#revoking = revoking.size === 0 ? undefined : revoking;
    return overdue;
  }

  async #revoke(overdue: readonly GroupPartition[]): Promise<void> {
    const { name, env, propose } = this.#parts;
    for (const consumer of new Set(overdue.map(({ owner }) => owner!))) {
      const rows = overdue.filter(({ owner }) => owner === consumer);
      const fields = { consumerGroup: name, consumer, partitions: rows.length };
      env.logger.warn(fields, 'a consumer did not release partitions in time');
      // A Kafka member sees no grants, so it would not notice that a partition had left and come back.
      if (this.isKafka) await this.remove([consumer]);
      else await propose({ kind: 'release', group: name, consumer, rows });
    }
  }

  #mustAssign(group: Group): boolean {
    const { isLock, epoch } = group;
    if (isLock || this.#debounce !== undefined) return false;
    if (this.#assigned?.epoch !== epoch || this.#assigned.drainChanges !== this.#drainChanges) return true;
    const { topics } = this.#parts;
    const { version } = topics;
    if (this.#assigned.topics === version) return false;
    // Most changes of the catalog concern no topic of this group.
    for (const [id, count] of this.#assigned.partitions) {
      if (topics.partitionsOf(id) !== count && this.#countOf(group, id) !== count) return true;
    }
    this.#assigned = { ...this.#assigned, topics: version };
    return false;
  }

  /**
   * How many partitions of a topic may be assigned. Kafka's members need not commit in every partition, so the rows of
   * their group do not show which partitions were added. As in Kafka, no partition waits or gets a position.
   */
  #countOf(group: Group, topicId: number): number {
    return this.isKafka ? this.#parts.topics.partitionsOf(topicId) : this.#added.countOf(group, topicId);
  }

  async #addPartitions(): Promise<void> {
    const group = this.#group;
    if (group === undefined) return;
    const { name, topics, propose } = this.#parts;
    const added = addedTo(group, (topicId) => topics.partitionsOf(topicId), this.#assigned?.partitions);
    if (added.length > 0) await propose({ kind: 'save', group: name, consumer: '', rows: added });
    const hasMore = await this.#added.check(group, (topicId) => this.#progress.areAllReporting(group, topicId));
    if (hasMore && this.#assigned) this.#assigned = { ...this.#assigned, topics: undefined };
  }

  async #assign(): Promise<void> {
    const { name, topics, propose, nextTick } = this.#parts;
    if (this.#group === undefined || !this.#mustAssign(this.#group)) return;
    await nextTick();
    const group = this.#group;
    if (this.#isEnded || group === undefined || !this.#mustAssign(group)) return;
    const { epoch } = group;
    const { version } = topics;
    const drainChanges = this.#drainChanges;
    // While this node's catalog does not know a topic yet, nothing changes.
    const ids = new Set([...group.consumers.values()].flatMap((consumer) => consumer.topics));
    const partitions = new Map([...ids].map((id) => [id, this.#countOf(group, id)]));
    for (const [id, count] of partitions) if (count === 0 && !topics.isDeleted(id)) return;
    const isDraining = (id: string, topicId: number): boolean => this.#session(id).draining.includes(topicId);
    const balanced = assign(group, (topicId) => partitions.get(topicId) ?? 0);
    const rows = avoidDraining(group, balanced, isDraining);
    if (!isCurrentAssignment(group, rows)) {
      const { kind } = await propose({ kind: 'assign', group: name, epoch, rows });
      if (kind !== 'done') return;
      this.#revoking ??= new Map();
    }
    this.#assigned = { epoch, drainChanges, topics: version, partitions };
    this.#endPolls();
    const owners = new Set(rows.map(({ consumer }) => consumer));
    // A consumer without partitions wants to know whether their owners are alive, which then ask again immediately.
    if (!this.isKafka && owners.size < group.consumers.size) for (const id of owners) this.#session(id).poll?.end();
  }

  get #group(): Group | undefined {
    return this.#parts.machine.group(this.#parts.name);
  }

  #consumer(id: string): GroupConsumer | undefined {
    return this.#group?.consumers.get(id);
  }

  /** A session begins with the first request, or at the first tick of a new leader. */
  #session(id: string): Session {
    let session = this.#sessions.get(id);
    if (session === undefined) {
      session = { heardMs: this.#parts.nowMs(), wasHeard: false, draining: [], poll: undefined };
      this.#sessions.set(id, session);
    }
    return session;
  }
}

function revocationOf({ topicId, partition, grant }: Pick<GroupPartition, 'topicId' | 'partition' | 'grant'>): string {
  return `${topicId}/${partition}/${grant}`;
}

function isReplacedBy({ id, instance }: GroupConsumer, request: SyncRequest): boolean {
  return id === request.consumer || (instance !== '' && instance === request.instance);
}

function hasChanged(known: GroupConsumer, { topicIds, instance, sessionMs, revokeMs }: SyncRequest): boolean {
  if (known.instance !== instance || known.sessionMs !== sessionMs || known.revokeMs !== revokeMs) return true;
  return known.topics.length !== topicIds.length || known.topics.some((id, at) => id !== topicIds[at]);
}

/**
 * Returns a position at offset 0 for each partition that was added to a topic of the group. Without a position, a
 * consumer that starts at the tail would skip what was written before it got the partition.
 * @param assigned The counts of the last assignment. A partition without a position loses its row with its consumer.
 */
function addedTo(
  { topics }: Group,
  partitionsOf: (topicId: number) => number,
  assigned: Assigned['partitions'] | undefined,
): readonly PositionSave[] {
  return [...topics].flatMap(([topicId, known]) => {
    const first = Math.max(Math.max(...known.keys()) + 1, assigned?.get(topicId) ?? 0);
    return Array.from({ length: Math.max(0, partitionsOf(topicId) - first) }, (_, at) => {
      return { topicId, partition: first + at, next: 0, term: 0, note: '', grant: 0, ifWas: null };
    });
  });
}

function isCurrentAssignment(group: Group, rows: readonly AssignedRow[]): boolean {
  let wanted = 0;
  for (const row of rowsOf(group)) if (row.wanted !== undefined) wanted += 1;
  return wanted === rows.length && rows.every((row) => rowOf(group, row)?.wanted === row.consumer);
}

function ownRows(group: Group, all: readonly GroupPartition[], id: string, nowMs: number): SyncAnswer['rows'] {
  const own = all.filter(({ owner }) => owner === id);
  return own.map((row) => {
    const { topicId, partition, grant, wanted, position } = row;
    noteBeginning(group, row, nowMs);
    const { next, term, note } = position ?? {};
    const saved = next === undefined ? undefined : { next, term: term || undefined, note: note || undefined };
    return {
      topicId,
      partition,
      grant,
      isLeaving: wanted !== id,
      position: saved,
      beganAgoMs: beganAgoMs(group, row, nowMs),
    };
  });
}
