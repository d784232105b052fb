/**
 * Cache of topic metadata: ids, partitions, leaders. It is refreshed when a response shows that it is out of date.
 * Requests contain the topic id, so that a topic that was deleted and created again is not mistaken for the one that
 * the application opened.
 */

import type { TimerHandle, Timers } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import { LogError, readTopicNameProblem, type TopicInfo } from '../../protocol/index.ts';
import { AckedTails } from './acked-tails.ts';
import type { Connection } from './connection.ts';
import type { EventHub } from './events.ts';
import type { NodePreference } from './node-choice.ts';
import type { NodePool } from './node-pool.ts';
import type { Operation } from './operation.ts';
import { PagedReads } from './paged-reads.ts';
import type { Requests } from './requests.ts';

/** Cached topics; the least recently used one is removed first. */
const TOPICS_KEPT_MAX = 1_000;

/** Interval in which topics in use are refreshed, because partitions may have been added. */
const REFRESH_MS = 60_000;

/** How long the client waits for its node to show the partitions that a leader has reported. */
const GROWTH_WAIT_MS = 5_000;
const GROWTH_POLL_MS = 50;
/** The shortest time between two refreshes of a topic for calls that name an unknown partition. */
const MISS_PAUSE_MS = 100;

export interface PartitionRef {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
}

interface Watcher {
  readonly name: string;
  readonly onTopic: (topic: TopicInfo) => void;
}

export class TopicDirectory {
  readonly ackedTails: AckedTails = new AckedTails();
  readonly pagedReads: PagedReads = new PagedReads();
  readonly #pool: NodePool;
  readonly #requests: Requests;
  readonly #events: EventHub;
  /** Topics by name. Once the cache is half full, they are kept in order of last use. */
  readonly #topics = new Map<string, TopicInfo>();
  readonly #refreshes = new Map<string, Promise<TopicInfo>>();
  /** By topic, the pause after the last refresh for an unknown partition. */
  readonly #missPauses = new Map<string, Promise<void>>();
  /** Names of topics looked up since the last refresh. */
  readonly #used = new Set<string>();
  readonly #watchers = new Set<Watcher>();
  readonly #timers: Timers;
  #refreshTimer: TimerHandle | undefined;

  constructor(timers: Timers, pool: NodePool, requests: Requests, events: EventHub) {
    this.#timers = timers;
    this.#pool = pool;
    this.#requests = requests;
    this.#events = events;
  }

  /** The cached metadata. */
  known(name: string): TopicInfo | undefined {
    return this.#topics.get(name);
  }

  /** The cached metadata, or that of the cluster. @throws LogError TOPIC_NOT_FOUND, or why no node answers. */
  lookup(name: string): Promise<TopicInfo> {
    this.#use(name);
    const known = this.#topics.get(name);
    if (known === undefined) return this.refresh(name);
    if (this.#topics.size > TOPICS_KEPT_MAX / 2) {
      this.#topics.delete(name);
      this.#topics.set(name, known);
    }
    return Promise.resolve(known);
  }

  /** Requests the metadata from the cluster; concurrent calls share one request. */
  refresh(name: string): Promise<TopicInfo> {
    let refresh = this.#refreshes.get(name);
    if (refresh === undefined) {
      refresh = this.#describe(name).finally(() => this.#refreshes.delete(name));
      this.#refreshes.set(name, refresh);
    }
    return refresh;
  }

  /**
   * Refreshes a topic after a node has named a higher partition count, as in a refusal. The result has that count or a
   * higher one, unless the topic was recreated.
   */
  async refreshCount(
    { name, id }: TopicInfo,
    { details: { partitions = 0 } }: Pick<LogError, 'details'>,
  ): Promise<TopicInfo> {
    for (let waitedMs = 0; waitedMs < GROWTH_WAIT_MS; waitedMs += GROWTH_POLL_MS) {
      const topic = await this.refresh(name);
      if (topic.id !== id || topic.partitions.length >= partitions) return topic;
      await sleep(this.#timers, GROWTH_POLL_MS);
    }
    const what = `The leader of a partition reports ${partitions} partitions of topic "${name}", but the catalog has fewer.`;
    throw new LogError('NOT_YET', what, { details: { topic: name } });
  }

  /** Refreshes a topic because a call names a partition that it lacks, and that may have been added. */
  async refreshForMiss(name: string): Promise<TopicInfo> {
    await this.#missPauses.get(name);
    if (!this.#missPauses.has(name)) {
      const pause = sleep(this.#timers, MISS_PAUSE_MS).then(() => void this.#missPauses.delete(name));
      this.#missPauses.set(name, pause);
    }
    return await this.refresh(name);
  }

  /** Calls `onTopic` with new metadata of a topic, which may have more partitions. @returns a function that ends it. */
  watch(name: string, onTopic: (topic: TopicInfo) => void): () => void {
    this.#use(name);
    const watcher = { name, onTopic };
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  close(): void {
    this.#refreshTimer?.cancel();
  }

  #use(name: string): void {
    this.#used.add(name);
    this.#refreshTimer ??= this.#timers.every(REFRESH_MS, () => this.#refreshUsed());
  }

  #refreshUsed(): void {
    const names = new Set([...this.#used, ...[...this.#watchers].map(({ name }) => name)]);
    this.#used.clear();
    if (!this.#pool.hasReady) return;
    // After a failure the next interval tries again.
    for (const name of names) this.refresh(name).catch(() => {});
  }

  learn(topic: TopicInfo): void {
    const before = this.#topics.get(topic.name);
    this.#topics.delete(topic.name);
    this.#topics.set(topic.name, topic);
    if (this.#topics.size > TOPICS_KEPT_MAX) {
      const [oldest] = this.#topics.keys();
      if (oldest !== undefined) this.#topics.delete(oldest);
    }
    for (const { name, onTopic } of this.#watchers) if (name === topic.name) onTopic(topic);
    if (before?.id !== topic.id) return;
    for (const { partition, leader, term } of topic.partitions) {
      if (before.partitions[partition]?.leader === leader) continue;
      this.#events.emit({ kind: 'leader-changed', topic: topic.name, partition, leader, term });
    }
  }

  forget(name: string): void {
    this.#topics.delete(name);
  }

  /**
   * A connection to the leader of the partition. If that cannot be reached, or a first attempt would have to wait until
   * its connection is open, it is one to a node that forwards requests.
   * @param isStale The cached leader was wrong: refresh it first.
   * @throws LogError TOPIC_NOT_FOUND when the topic of that id is gone.
   */
  async connectToLeader(
    ref: PartitionRef,
    isStale: boolean,
    avoid: string | undefined,
    operation: Operation,
  ): Promise<Connection> {
    const topic = await operation.race(isStale ? this.refresh(ref.topic) : this.lookup(ref.topic));
    checkTopicId(topic, ref);
    const leader = toLeader(topic, ref.partition);
    const mayForward = !isStale && avoid === undefined;
    const preference = { ...leader, mayForward, avoid: avoid === leader.node ? undefined : avoid };
    return await this.#pool.acquire(preference, operation);
  }

  async #describe(name: string): Promise<TopicInfo> {
    const problem = readTopicNameProblem(name);
    if (problem !== undefined) throw new LogError('INVALID', problem);
    try {
      const topic = await this.#requests.run('describeTopic', { topic: name });
      // The connection is older than the cluster, whose id the jobs of the topic need.
      if (this.#pool.clusterId === undefined) this.#pool.learnCluster(await this.#requests.run('cluster', {}));
      this.learn(topic);
      return topic;
    } catch (error) {
      if (LogError.is(error) && error.code === 'TOPIC_NOT_FOUND') this.forget(name);
      throw error;
    }
  }
}

/** Prefers the leader of a partition. A sole replica leads even if the other nodes cannot reach it. */
export function toLeader(topic: TopicInfo | undefined, partition: number): NodePreference {
  const { leader, replicas } = topic?.partitions[partition] ?? {};
  return replicas?.length === 1 ? { node: leader ?? replicas[0], oneOf: replicas } : { node: leader };
}

/** @throws LogError TOPIC_NOT_FOUND when the name now belongs to another topic. */
export function checkTopicId(topic: TopicInfo, ref: PartitionRef): void {
  if (topic.id !== ref.topicId) throw recreatedError(ref.topic);
}

export function recreatedError(topic: string): LogError {
  return new LogError('TOPIC_NOT_FOUND', `The topic "${topic}" was deleted; another one of that name exists now.`, {
    details: { topic },
  });
}
