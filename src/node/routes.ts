/**
 * Finds the partition that a request means, and the node that can answer it. Every operation begins here, so that
 * unknown topics, missing partitions and a node without a cluster get the same errors everywhere.
 */

import type { Timers } from '../base/env.ts';
import { wait } from '../base/waits.ts';
import { type Leaders, type Peers, removalOf, urlFor } from '../cluster/index.ts';
import {
  CATALOG_GROUP,
  type CatalogPartition,
  type CatalogTopic,
  isInternalName,
  isPlacedOn,
} from '../machines/index.ts';
import { describeLostEntry, isOutOfHandles } from '../partition/index.ts';
import { LEVEL_MIN } from '../protocol/feature-level.ts';
import { AUDIT_TOPIC, LogError, SCHEDULES_TOPIC, type TopicRef } from '../protocol/index.ts';
import type { Host } from './host.ts';

export interface Route {
  readonly topic: CatalogTopic;
  readonly partition: CatalogPartition;
}

/** How long a client should wait after NO_LEADER: about as long as an election takes. */
export const NO_LEADER_RETRY_MS = 200;
const OVERLOADED_RETRY_MS = 50;

export class Routes {
  readonly #nodeId: string;
  readonly #host: Host;
  readonly #leaders: Leaders;
  readonly #peers: Peers;
  readonly #timers: Timers;
  readonly #isCurrentThroughPeer: () => boolean;

  constructor(
    nodeId: string,
    host: Host,
    leaders: Leaders,
    peers: Peers,
    timers: Timers,
    isCurrentThroughPeer: () => boolean,
  ) {
    this.#nodeId = nodeId;
    this.#host = host;
    this.#leaders = leaders;
    this.#peers = peers;
    this.#timers = timers;
    this.#isCurrentThroughPeer = isCurrentThroughPeer;
  }

  /** Whether the catalog has caught up with its leader, directly or through a peer. */
  get hasCaughtUp(): boolean {
    const replica = this.#host.get(CATALOG_GROUP);
    return replica !== undefined && (replica.status.hasCaughtUp || this.#isCurrentThroughPeer());
  }

  /** @throws LogError NO_LEADER before the catalog is available, or when this node has left the cluster. */
  expectMember(): void {
    if (this.#host.get(CATALOG_GROUP) === undefined) {
      const breakage = this.#host.breakage(CATALOG_GROUP);
      if (breakage !== undefined) throw this.noLeader(`The catalog is stopped on this node: ${breakage.message}.`);
      throw this.noLeader('This node is still recovering, or belongs to no cluster yet: --bootstrap creates one.');
    }
    if (this.hasLeft) throw this.noLeader('This node was removed from the cluster: connect to another node.');
    if (this.#host.catalog.level < LEVEL_MIN) {
      throw this.noLeader(`This node serves once a majority of the nodes has reached feature level ${LEVEL_MIN}.`);
    }
  }

  /**
   * A node that was removed usually does not learn of it: it has no replicas, and no leader sends it anything. A node
   * that was down at the time still takes itself for a member, and is refused by the others.
   */
  get hasLeft(): boolean {
    const { catalog } = this.#host;
    if (catalog.isGone(this.#nodeId)) return true;
    if (this.leader(CATALOG_GROUP) !== undefined) return false;
    const removal = removalOf(this.#nodeId);
    if (this.#peers.list.some(({ lastError }) => lastError?.includes(removal))) return true;
    if (catalog.node(this.#nodeId)?.state !== 'leaving') return false;
    return !catalog.topics().some(({ partitions }) => partitions.some((placed) => isPlacedOn(placed, this.#nodeId)));
  }

  /** @throws LogError TOPIC_NOT_FOUND, NO_LEADER */
  topic(ref: TopicRef): CatalogTopic {
    this.expectMember();
    const catalog = this.#host.catalog;
    const topic = 'name' in ref ? catalog.topic(ref.name) : catalog.topicById(ref.id);
    // Other internal topics hold nothing for clients.
    const isOpen = topic?.name === AUDIT_TOPIC || topic?.name === SCHEDULES_TOPIC;
    if (topic !== undefined && (isOpen || !isInternalName(topic.name))) return topic;
    throw this.unknownTopic(ref);
  }

  /** Returns the name of a topic, or undefined if there is no such topic. */
  nameOf(topicId: number): string | undefined {
    return this.#host.catalog.topicById(topicId)?.name;
  }

  /** The error for a topic that does not exist, or that the caller may not know of. */
  unknownTopic(ref: TopicRef): LogError {
    // A catalog that is catching up, or was lost and is being replaced, lacks committed changes.
    if (!this.hasCaughtUp) return this.noLeader('This node is still loading the list of topics. Try again.');
    const what = 'name' in ref ? `There is no topic "${ref.name}".` : `The topic with id ${ref.id} was deleted.`;
    return new LogError('TOPIC_NOT_FOUND', what, 'name' in ref ? { details: { topic: ref.name } } : {});
  }

  /** @throws LogError TOPIC_NOT_FOUND, PARTITION_NOT_FOUND, NO_LEADER */
  partition(ref: TopicRef, partition: number): Route {
    const topic = this.topic(ref);
    const found = topic.partitions[partition];
    if (found === undefined) {
      throw new LogError(
        'PARTITION_NOT_FOUND',
        `Topic "${topic.name}" has partitions 0 to ${topic.partitions.length - 1}, not ${partition}.`,
        { details: { topic: topic.name, partition } },
      );
    }
    return { topic, partition: found };
  }

  /**
   * Whether this node has a replica that votes: a learner may not have caught up. Nor has a replica that returns to
   * this node, although it finds itself among the voters in the old part of its log.
   */
  isHosted({ groupId, replicas }: CatalogPartition): boolean {
    if (replicas.includes(this.#nodeId)) return true;
    const partition = this.#host.get(groupId);
    return partition?.membership.voters.includes(this.#nodeId) === true && partition.rejoining.reason === undefined;
  }

  /** The known leader of a group. */
  leader(groupId: number): string | undefined {
    return this.#leaders.get(groupId)?.leader;
  }

  /** Whether this node reaches the leader of a partition, or enough of its replicas to elect one. */
  mayReachLeader({ groupId, replicas }: CatalogPartition): boolean {
    const isReached = (node: string): boolean => node === this.#nodeId || this.#peers.isUp(node);
    const leader = this.leader(groupId);
    return (leader !== undefined && isReached(leader)) || 2 * replicas.filter(isReached).length > replicas.length;
  }

  /** A node with a replica: the leader if it is known and up, else any that is up. */
  replica({ groupId, replicas }: CatalogPartition, except: ReadonlySet<string> = new Set()): string | undefined {
    const mayServe = (node: string): boolean => this.#peers.isUp(node) && !except.has(node);
    const leader = this.leader(groupId);
    return leader !== undefined && mayServe(leader) ? leader : replicas.find(mayServe);
  }

  /** A follower in this node's zone that is up. Undefined if there is none, or if the leader is in that zone too. */
  followerInZone({ groupId, replicas }: CatalogPartition): string | undefined {
    const { catalog } = this.#host;
    const zone = catalog.node(this.#nodeId)?.zone;
    if (zone === undefined) return undefined;
    const near = replicas.filter((node) => catalog.node(node)?.zone === zone && this.#peers.isUp(node));
    return near.some((node) => node === this.leader(groupId)) ? undefined : near[0];
  }

  /** Resolves when a leader is known, or after `waitMs`. */
  waitForLeader(groupId: number, waitMs: number): Promise<void> {
    if (this.leader(groupId) !== undefined || waitMs <= 0) return Promise.resolve();
    return wait(this.#timers, waitMs, (wake) => this.#leaders.whenLedByOther(groupId, undefined, wake));
  }

  /**
   * Returns the result of `asked`, or throws NOT_LEADER (outcome 'unknown') if another node than `leader` takes over
   * first. Otherwise a request to a leader that hangs or is cut off would wait until its deadline.
   */
  async unlessLedByOther<T>(groupId: number, leader: string, asked: Promise<T>): Promise<T> {
    let stop = (): void => undefined;
    const moved = new Promise<never>((_, reject) => {
      stop = this.#leaders.whenLedByOther(groupId, leader, () =>
        reject(
          new LogError('NOT_LEADER', 'Another leader took over before this one answered.', { outcome: 'unknown' }),
        ),
      );
    });
    try {
      return await Promise.race([asked, moved]);
    } finally {
      stop();
    }
  }

  /** Returns the URL at which this client reaches another node. */
  clientUrl(node: string, client: { readonly isTls?: boolean }): string | undefined {
    return urlFor(
      client,
      this.#peers.list.find(({ id }) => id === node),
    );
  }

  /** Why a partition is stopped: its log cannot be opened on this node, or every replica has lost an entry of it. */
  stoppage({ topic, partition: { groupId, partition } }: Route): LogError | undefined {
    const breakage = this.#host.breakage(groupId);
    const lost = this.#host.lostEntry(groupId);
    const isLost = lost?.unreachable.length === 0;
    if (breakage === undefined && !isLost) return undefined;
    const why = isLost ? `${describeLostEntry(lost)}; restore an intact copy of that file` : breakage?.message;
    const location = isLost ? { file: lost.file, position: lost.position } : {};
    const where = `Partition ${partition} of topic "${topic.name}" is stopped on this node`;
    const details = { topic: topic.name, partition, ...location };
    return new LogError('STORAGE_CORRUPT', `${where}: ${why}.`, { details, cause: breakage });
  }

  /** Why this node cannot open the files of a partition at the moment. Other partitions are not affected. */
  lackOfSpace({ topic, partition: { groupId, partition } }: Route): LogError | undefined {
    const cause = this.#host.diskHealth.waitCause(groupId);
    if (cause === undefined) return undefined;
    const where = `partition ${partition} of topic "${topic.name}"`;
    const what = `The files of ${where} cannot be created or opened on this node: ${cause.message}.`;
    return isOutOfHandles(cause) ? overloaded(what) : new LogError('STORAGE_FULL', what, { cause });
  }

  /**
   * To be called before waiting for a leader that no replica can become.
   * @throws LogError with the reason: STORAGE_CORRUPT, STORAGE_FULL or OVERLOADED.
   */
  expectNotStopped(route: Route): void {
    const { groupId, replicas } = route.partition;
    const lack = replicas.length === 1 ? this.lackOfSpace(route) : undefined;
    if (lack !== undefined) throw lack;
    const isOnlyOneBroken = replicas.length === 1 && this.#host.breakage(groupId) !== undefined;
    if (isOnlyOneBroken || this.#host.lostEntry(groupId)?.unreachable.length === 0) throw this.stoppage(route)!;
  }

  /**
   * The error for a request that waited in vain for the leader of this group.
   * @param refusedBy The node that has answered the last attempt with NOT_LEADER.
   */
  withoutLeader(groupId: number, refusedBy?: string): LogError {
    const { catalog } = this.#host;
    const topic = catalog.topicOfGroup(groupId);
    const placed = topic?.partitions.find((candidate) => candidate.groupId === groupId);
    if (topic === undefined || placed === undefined) return this.noLeader('The cluster has no majority at the moment.');
    const { partition, replicas } = placed;
    const why =
      refusedBy !== undefined && refusedBy === this.leader(groupId)
        ? `is led by ${refusedBy}, which is not ready: its catalog may lag`
        : `has no leader: a majority of its replicas must be up (${replicas.join(', ')})`;
    return this.noLeader(`Partition ${partition} of topic "${topic.name}" ${why}.`, { topic: topic.name, partition });
  }

  /** The error for a read that found no replica. */
  withoutReplica({ topic, partition: { partition, replicas } }: Route): LogError {
    const what = `No replica of partition ${partition} of topic "${topic.name}" can be reached (${replicas.join(', ')}).`;
    return this.noLeader(what, { topic: topic.name, partition });
  }

  noLeader(what: string, details: { readonly topic?: string; readonly partition?: number } = {}): LogError {
    return new LogError('NO_LEADER', what, { details: { ...details, retryAfterMs: NO_LEADER_RETRY_MS } });
  }
}

export function overloaded(what: string, details: { readonly limitBytes?: number } = {}): LogError {
  return new LogError('OVERLOADED', what, { details: { ...details, retryAfterMs: OVERLOADED_RETRY_MS } });
}
