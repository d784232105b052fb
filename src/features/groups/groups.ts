/**
 * Consumer groups, saved positions and locks, on any node: checks the request, finds the partition of the coordinator
 * that the name belongs to, and asks its leader. Topics have names towards clients and ids towards the coordinator.
 */

import { oneATurn } from '../../base/pieces.ts';
import { withoutEffect } from '../../broker/fetch.ts';
import { askAll, LeaderRequests, REQUEST_MS, type SendOptions } from '../../broker/leader-requests.ts';
import type { OnTopics } from '../../broker/on-topics.ts';
import type { RemovalClock } from '../../broker/removal-clock.ts';
import { TICK_MS } from '../../broker/running-time.ts';
import { decodeCall, encodeCall } from '../../cluster/index.ts';
import type { CatalogPartition, CatalogTopic } from '../../machines/index.ts';
import type { InternalTopic } from '../../node/index.ts';
import {
  crc32cPortable,
  type FieldsOf,
  type GROUP_OPERATIONS,
  type GroupInfo,
  type GroupPartitionInfo,
  type GroupSummary,
  type Handlers,
  LogError,
  nameProblem,
  POSITION_NOTE_BYTES_MAX,
  REVOKE_MS_DEFAULT,
  REVOKE_MS_MAX,
  type ResultOf,
  SESSION_MS_DEFAULT,
  SESSION_MS_MAX,
  SESSION_MS_MIN,
  WAIT_MS_MAX,
} from '../../protocol/index.ts';
import { CoordinatorLeader } from './coordinator-leader.ts';
import { type KnownTopics, knownTopics } from './known-topics.ts';
import { Coordinator, GROUP_EXPIRY_LEVEL, type GroupPartition, type PartitionKey } from './machine/index.ts';
import { notFound } from './refusals.ts';
import {
  type CoordinatorRequest,
  checkedRequest,
  type DescribedGroup,
  type ListedGroup,
  type SyncAnswer,
  type SyncRequest,
} from './requests.ts';

export interface GroupsParts extends OnTopics {
  readonly removalClock: RemovalClock;
}

/** How far a group is behind in a topic. */
export interface GroupLag {
  readonly group: string;
  readonly topic: string;
  readonly records: number;
}

/** Offsets of a partition. */
interface Stored {
  readonly earliest: number;
  readonly tail: number;
}

type PartitionPlace = Pick<GroupPartitionInfo, 'topic' | 'partition'>;

/** Partitions of groups that are looked at in one turn of the event loop. */
const ROWS_AT_ONCE = 5_000;
/** A consumer that waits sends at least so many requests in a session. */
const REQUESTS_PER_SESSION = 3;

/** A name belongs to partition CRC-32C(name) mod 16, for good. */
export const COORDINATOR_TOPIC: Omit<InternalTopic, 'lead'> = {
  name: '.coordinator',
  partitions: 16,
  level: 2,
  createMachine: () => new Coordinator(),
};

export class Groups implements Handlers<typeof GROUP_OPERATIONS> {
  readonly #parts: GroupsParts;
  readonly #requests: LeaderRequests;
  readonly #known: KnownTopics;
  /** By partition of the coordinator: those that this node leads. */
  readonly #leaders = new Map<number, CoordinatorLeader>();
  readonly #nextTurn: () => Promise<void>;
  #dueMs = 0;

  constructor(parts: GroupsParts) {
    this.#parts = parts;
    this.#nextTurn = oneATurn(parts.env.timers);
    this.#requests = new LeaderRequests(parts, (_, body) => this.onRequest(body));
    this.#known = knownTopics(parts.host, parts.topics);
  }

  /** See InternalTopic.lead. */
  lead(...[partition, machine, log]: Parameters<InternalTopic['lead']>): () => void {
    const { env, metrics, removalClock } = this.#parts;
    const parts = { env, metrics, removalClock, topics: this.#known, nextTurn: this.#nextTurn };
    const leader = new CoordinatorLeader({ ...parts, machine: machine as Coordinator, log });
    this.#leaders.set(partition, leader);
    return () => {
      leader.end();
      if (this.#leaders.get(partition) === leader) this.#leaders.delete(partition);
    };
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + TICK_MS;
    for (const leader of this.#leaders.values()) leader.tick();
  }

  /** From any node, for a partition of the coordinator that this one leads. */
  async onRequest(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { partition, request } = decodeCall(body, 'coordinator').head;
    const leader = this.#leaders.get(partition);
    if (leader === undefined) throw new LogError('NOT_LEADER');
    return encodeCall({ answer: await leader.answer(checkedRequest(request)) });
  }

  /** @param keepsTopics See SyncRequest. */
  async syncConsumer(
    fields: FieldsOf<'syncConsumer'>,
    signal?: AbortSignal,
    keepsTopics?: boolean,
  ): Promise<ResultOf<'syncConsumer'>> {
    const { group, consumer, instance = '', seen = 0, released = [], revokeMs = REVOKE_MS_DEFAULT } = fields;
    const { startedAtMs, startedAgoMs } = fields;
    const { routes, host, env } = this.#parts;
    checkName('group', group);
    checkName('consumer', consumer);
    if (instance !== '') checkName('consumer', instance);
    if (fields.topics.length === 0) throw new LogError('INVALID', 'A consumer reads at least one topic.');
    if (revokeMs > REVOKE_MS_MAX) throw new LogError('INVALID', `revokeMs is at most ${REVOKE_MS_MAX}.`);
    const topicIds = new Set(fields.topics.map((name) => routes.topic({ name }).id));
    const sessionMs = sessionOf(fields.sessionMs);
    const nowMs = env.clock.nowMs();
    const request: SyncRequest = {
      kind: 'sync',
      group,
      isLock: false,
      consumer,
      instance,
      startedAtMs: startedAgoMs === undefined ? (startedAtMs ?? nowMs) : Math.max(0, nowMs - startedAgoMs),
      isNewest: startedAtMs === undefined && startedAgoMs === undefined,
      topicIds: [...topicIds].sort((a, b) => a - b),
      keepsTopics,
      seen,
      // Of a topic that was deleted meanwhile nothing is left to release.
      released: released.flatMap(({ topic, partition, grant }) => {
        const topicId = host.catalog.topic(topic)?.id;
        return topicId === undefined ? [] : [{ topicId, partition, grant }];
      }),
      sessionMs,
      revokeMs,
      waitMs: waitOf(fields.waitMs, sessionMs),
    };
    const answer = (await this.#ask(request, signal)) as SyncAnswer;
    // All members by name, here and below: what the coordinator leaves out is there as well, and null over HTTP.
    const partitions = answer.rows.flatMap(({ topicId, partition, grant, isLeaving, position }) => {
      const topic = host.catalog.topicById(topicId)?.name;
      if (topic === undefined) return [];
      const saved = position && { next: position.next, term: position.term, note: position.note };
      return [{ topic, topicId, partition, grant, isLeaving, position: saved }];
    });
    return { seen: answer.seen, sessionMs, partitions: partitions.sort(byPlace) };
  }

  async removeConsumer({ group, consumer }: FieldsOf<'removeConsumer'>): Promise<object> {
    await this.#ask({ kind: 'remove', group, consumer });
    return {};
  }

  async savePositions({ group, positions, consumer = '' }: FieldsOf<'savePositions'>): Promise<object> {
    checkName('group', group);
    const rows = positions.map(({ topic, partition, next, term = 0, note = '', grant = 0, ifWas }) => {
      if (Buffer.byteLength(note) > POSITION_NOTE_BYTES_MAX) {
        const what = `A note has at most ${POSITION_NOTE_BYTES_MAX} bytes; that of partition ${partition} has more.`;
        throw new LogError('TOO_LARGE', what, { details: { topic, partition, limitBytes: POSITION_NOTE_BYTES_MAX } });
      }
      const topicId = this.#parts.routes.partition({ name: topic }, partition).topic.id;
      return { topicId, partition, next, term, note, grant, ifWas };
    });
    await this.#ask({ kind: 'save', group, consumer, rows });
    return {};
  }

  async describeGroup({ group }: FieldsOf<'describeGroup'>): Promise<GroupInfo> {
    const described = (await this.#ask({ kind: 'describe', group })) as DescribedGroup;
    const { isLock, expiresAfterMs, consumers, rows } = described;
    const known = await this.#statusOf(rows.filter(({ next }) => next !== undefined));
    const partitions = rows.flatMap((row): GroupPartitionInfo[] => {
      const place = this.#place(row);
      if (place === undefined) return [];
      const { partition, owner, next, term, note, savedAtMs } = row;
      const lag = lagOf(next, known.get(place.groupId));
      return [{ topic: place.topic.name, partition, owner, next, term, note, savedAtMs, lag }];
    });
    const { catalog } = this.#parts.host;
    return {
      group,
      kind: isLock ? 'lock' : 'group',
      expiresAfterMs,
      consumers: consumers.map(({ id, instance, topicIds, sessionMs }) => ({
        consumer: id,
        instance: instance || undefined,
        topics: topicIds.flatMap((topicId) => catalog.topicById(topicId)?.name ?? []),
        sessionMs,
      })),
      partitions: partitions.sort(byPlace),
    };
  }

  /** The ids of the topics that a group reads or has positions in: of all its consumers, or of one and its instance. */
  async topicsOf(group: string, consumer?: string, instance: string = ''): Promise<ReadonlySet<number>> {
    try {
      const { consumers, rows } = (await this.#ask({ kind: 'describe', group })) as DescribedGroup;
      const wanted = consumers.filter((known) => {
        return consumer === undefined || known.id === consumer || (instance !== '' && known.instance === instance);
      });
      const saved = consumer === undefined ? rows.map(({ topicId }) => topicId) : [];
      return new Set([...wanted.flatMap(({ topicIds }) => topicIds), ...saved]);
    } catch (error) {
      if (LogError.is(error) && error.code === 'GROUP_NOT_FOUND') return new Set();
      throw error;
    }
  }

  async listGroups({ partial = false }: FieldsOf<'listGroups'> = {}): Promise<ResultOf<'listGroups'>> {
    const { routes, host, env } = this.#parts;
    routes.expectMember();
    const { partitions = [] } = host.catalog.topic(COORDINATOR_TOPIC.name) ?? {};
    const { answers, missing } = await askAll(partitions, env, partial, (placed, deadlineMs, options) =>
      this.#send(placed, { kind: 'list' }, deadlineMs, options),
    );
    const groups = (answers as ListedGroup[][]).flat().map((listed): GroupSummary => {
      const { name, isLock, consumers, positions, savedAtMs } = listed;
      return { group: name, kind: isLock ? 'lock' : 'group', consumers, positions, savedAtMs };
    });
    return { groups: groups.sort((a, b) => byText(a.group, b.group)), ...(missing.length > 0 && { missing }) };
  }

  async setGroup(fields: FieldsOf<'setGroup'>): Promise<object> {
    const { group, expiresAfterMs = 0 } = fields;
    const { host, topics } = this.#parts;
    if (!('expiresAfterMs' in fields)) throw new LogError('INVALID', 'expiresAfterMs is missing. null: never.');
    if (host.catalog.level < GROUP_EXPIRY_LEVEL)
      await topics.change({ kind: 'raise-level', level: GROUP_EXPIRY_LEVEL });
    await this.#ask({ kind: 'set', group, expiresAfterMs });
    return {};
  }

  async deleteGroup({ group }: FieldsOf<'deleteGroup'>): Promise<object> {
    await this.#ask({ kind: 'delete', group });
    return { group };
  }

  async acquireLock(fields: FieldsOf<'acquireLock'>, signal?: AbortSignal): Promise<ResultOf<'acquireLock'>> {
    const { lock, owner } = fields;
    checkName('lock', lock);
    checkName('consumer', owner);
    const sessionMs = sessionOf(fields.sessionMs);
    const request: SyncRequest = {
      kind: 'sync',
      group: lock,
      isLock: true,
      consumer: owner,
      instance: '',
      startedAtMs: 0,
      topicIds: [],
      // An owner that lost the lock shall know, not wait in line again.
      seen: fields.token ?? 0,
      released: [],
      sessionMs,
      revokeMs: 0,
      waitMs: waitOf(fields.waitMs, sessionMs),
    };
    const { rows, ahead } = (await this.#ask(request, signal)) as SyncAnswer;
    return { token: rows[0]?.grant, ahead, sessionMs };
  }

  async releaseLock({ lock, owner }: FieldsOf<'releaseLock'>): Promise<object> {
    await this.#ask({ kind: 'remove', group: lock, consumer: owner });
    return {};
  }

  /** Of the groups whose coordinator is on this node. */
  async lags(): Promise<readonly GroupLag[]> {
    const places = new Map<number, CatalogPartition>();
    await this.#eachTopic((_, { partitions }, rows) => {
      for (const { partition, position } of rows) {
        const place = partitions[partition];
        if (position !== undefined && place !== undefined) places.set(place.groupId, place);
      }
    });
    const known = await this.#parts.topics.requestStatus(places.values());
    const lags: GroupLag[] = [];
    await this.#eachTopic((group, { name: topic, partitions }, rows) => {
      let records: number | undefined;
      for (const { partition, position } of rows) {
        const place = partitions[partition];
        const lag = lagOf(position?.next, place && known.get(place.groupId));
        if (lag !== undefined) records = (records ?? 0) + lag;
      }
      if (records !== undefined) lags.push({ group, topic, records });
    });
    return lags;
  }

  /** Over several turns of the event loop, since hundreds of groups may read hundreds of partitions each. */
  async #eachTopic(visit: (group: string, topic: CatalogTopic, rows: Iterable<GroupPartition>) => void): Promise<void> {
    let left = ROWS_AT_ONCE;
    for (const { machine } of [...this.#leaders.values()]) {
      for (const { name, topics } of machine.groups()) {
        for (const [topicId, rows] of topics) {
          const topic = this.#parts.host.catalog.topicById(topicId);
          if (topic !== undefined) visit(name, topic, rows.values());
          left -= rows.size;
          if (left > 0) continue;
          left = ROWS_AT_ONCE;
          await this.#nextTurn();
        }
      }
    }
  }

  /** By Raft group; those whose leader does not answer are left out. */
  async #statusOf(rows: readonly PartitionKey[]): Promise<ReadonlyMap<number, Stored>> {
    const places = new Map(
      rows.flatMap((row) => {
        const place = this.#place(row);
        return place === undefined ? [] : [[place.groupId, place]];
      }),
    );
    return places.size === 0 ? new Map() : await this.#parts.topics.requestStatus(places.values());
  }

  /** Undefined: the topic was deleted, or this node does not know it yet. */
  #place({ topicId, partition }: PartitionKey): (CatalogPartition & { readonly topic: CatalogTopic }) | undefined {
    const topic = this.#parts.host.catalog.topicById(topicId);
    const placed = topic?.partitions[partition];
    return topic && placed && { ...placed, topic };
  }

  async #ask(request: Exclude<CoordinatorRequest, { kind: 'list' }>, signal?: AbortSignal): Promise<unknown> {
    const { host, routes, topics } = this.#parts;
    routes.expectMember();
    const isMaking = request.kind === 'sync' || request.kind === 'save';
    const topic = isMaking
      ? await topics.ensureInternal(COORDINATOR_TOPIC)
      : host.catalog.topic(COORDINATOR_TOPIC.name);
    if (topic === undefined) {
      // No group was ever made.
      if (request.kind === 'remove') return {};
      throw notFound(request.group);
    }
    const waitMs = request.kind === 'sync' ? request.waitMs : 0;
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS + waitMs;
    const answer = this.#send(partitionOf(topic, request.group), request, deadlineMs);
    return await (signal === undefined ? answer : unlessAborted(answer, signal));
  }

  async #send(
    { groupId, partition }: CatalogPartition,
    request: CoordinatorRequest,
    deadlineMs: number,
    options: SendOptions = {},
  ): Promise<unknown> {
    const name = request.kind === 'delete' ? 'delete-group' : 'coordinator';
    const answer = this.#requests.send(groupId, name, { partition, request }, deadlineMs, options);
    const isReading = request.kind === 'describe' || request.kind === 'list';
    return (await (isReading ? withoutEffect(answer) : answer)).head.answer;
  }
}

function partitionOf({ partitions }: CatalogTopic, name: string): CatalogPartition {
  return partitions[crc32cPortable(Buffer.from(name)) % partitions.length]!;
}

/** Records that are there to read: retention may have removed some behind the position. */
function lagOf(next: number | undefined, stored: Stored | undefined): number | undefined {
  if (next === undefined || stored === undefined) return undefined;
  return Math.max(0, stored.tail - Math.max(next, stored.earliest));
}

function byText(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

function byPlace(a: PartitionPlace, b: PartitionPlace): number {
  return byText(a.topic, b.topic) || a.partition - b.partition;
}

function checkName(kind: 'group' | 'lock' | 'consumer', name: string): void {
  const problem = nameProblem(kind, name);
  if (problem !== undefined) throw new LogError('INVALID', problem);
}

function sessionOf(sessionMs = SESSION_MS_DEFAULT): number {
  if (sessionMs >= SESSION_MS_MIN && sessionMs <= SESSION_MS_MAX) return sessionMs;
  throw new LogError('INVALID', `sessionMs is from ${SESSION_MS_MIN} to ${SESSION_MS_MAX}, not ${sessionMs}.`);
}

function waitOf(waitMs = 0, sessionMs: number): number {
  return Math.min(waitMs, WAIT_MS_MAX, Math.floor(sessionMs / REQUESTS_PER_SESSION));
}

/** The client is gone, or the node stops and the client goes on with another one. */
async function unlessAborted<T>(answer: Promise<T>, signal: AbortSignal): Promise<T> {
  let stop = (): void => undefined;
  const aborted = new Promise<never>((_, reject) => {
    stop = () => reject(new LogError('DRAINING', undefined, { details: { retryAfterMs: 0 } }));
  });
  signal.addEventListener('abort', stop);
  if (signal.aborted) stop();
  try {
    return await Promise.race([answer, aborted]);
  } finally {
    signal.removeEventListener('abort', stop);
  }
}
