/** Follows one topic: its settings, its partitions, and what it has deleted. */
import type { Client, MirrorMark, TopicInfo } from '../../src/client/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { emptyAs, erasedAs } from '../backup/fill-gaps.ts';
import { boundsOf, settingsOf } from '../backup/topic-settings.ts';
import { adopt } from './adoption.ts';
import { PartitionCopy } from './partition-copy.ts';
import type { Slots } from './slots.ts';
import type { Intervals, MirrorEnv } from './timing.ts';

export interface TopicCopyParts {
  readonly env: MirrorEnv;
  readonly intervals: Intervals;
  readonly source: Client;
  readonly target: Client;
  readonly name: string;
  /** Of the source cluster, and the lock. */
  readonly mark: Omit<MirrorMark, 'topicId'>;
  readonly discarded: ReadonlySet<string>;
  readonly slots: Slots;
  /** By partition, from an earlier mirror: see Progress. */
  readonly syncedAtMs: readonly number[];
  /** A problem that is new, or undefined when there is none any more. */
  onProblem(what: string | undefined): void;
}

/** How far a partition has come. */
export interface Progress {
  readonly partition: number;
  /** All records below it are copied. Undefined: that is not known yet. */
  readonly next: number | undefined;
  /** Of the last record that was copied. */
  readonly timestampMs: number | undefined;
  /** As the source last reported it. */
  readonly tail: number;
  /** Estimated from the records that were copied. */
  readonly lagBytes: number;
  /** Everything that the source had at that time is copied. */
  readonly syncedAtMs: number;
}

interface Followed {
  readonly copy: PartitionCopy;
  isBusy: boolean;
  retryAtMs: number;
  earliest: number;
  tail: number;
  /** What the source reported when the present round began. */
  goal: { readonly tail: number; readonly atMs: number } | undefined;
  syncedAtMs: number;
  problem: string | undefined;
}

export class TopicCopy {
  readonly #parts: TopicCopyParts;
  readonly #partitions: Followed[] = [];
  #copy: TopicInfo | undefined;
  /** Of the topic in the source. */
  #topicId = 0;
  #problem: string | undefined;
  #removesSettled = false;
  #lookAtMs = 0;
  #isEnded = false;

  constructor(parts: TopicCopyParts) {
    this.#parts = parts;
  }

  get name(): string {
    return this.#parts.name;
  }

  /** Undefined: the topic is no copy yet, or not any more. */
  get progress(): readonly Progress[] | undefined {
    if (this.#copy === undefined || this.#partitions.length === 0) return undefined;
    return this.#partitions.map(({ copy, tail, syncedAtMs }, partition) => {
      const { next, timestampMs, recordBytes } = copy;
      const lagBytes = Math.round(Math.max(0, tail - (next ?? tail)) * recordBytes);
      return { partition, next, timestampMs, tail, lagBytes, syncedAtMs };
    });
  }

  /** Of the source: retention removes what all queues have settled. */
  get removesSettled(): boolean {
    return this.#removesSettled;
  }

  /** Looks what the source has, and begins to copy it. @throws LogError PRODUCER_FENCED if another mirror took over */
  async look(): Promise<void> {
    const { env, intervals } = this.#parts;
    if (env.clock.monotonicMs() < this.#lookAtMs) return;
    try {
      await this.#look();
      this.#report(this.#partitions.find(({ problem }) => problem !== undefined)?.problem);
    } catch (error) {
      if (!LogError.is(error) || error.code === 'PRODUCER_FENCED' || error.code === 'UNSUPPORTED') throw error;
      const { code, message } = error;
      // What is gone has no lag.
      if (code === 'FORBIDDEN' || code === 'TOPIC_NOT_FOUND') this.#copy = undefined;
      this.#report(code === 'TOPIC_NOT_FOUND' ? `topic "${this.name}" is gone in the source; the copy stays` : message);
      this.#lookAtMs =
        env.clock.monotonicMs() + (code === 'INVALID' ? intervals.decisionRetryMs : intervals.topicRetryMs);
    }
  }

  /** The target does not list it among the copies: it was promoted, or deleted. */
  lookAnew(): void {
    this.#copy = undefined;
  }

  end(): void {
    this.#isEnded = true;
    this.#beginAnew();
  }

  #report(problem: string | undefined): void {
    if (problem !== this.#problem) this.#parts.onProblem(problem);
    this.#problem = problem;
  }

  async #look(): Promise<void> {
    const { env, source, target, name, mark, discarded } = this.#parts;
    const atMs = env.clock.nowMs();
    const topic = await source.admin.describeTopic(name);
    if (this.#copy === undefined || topic.id !== this.#topicId) {
      const filler = fillerName(mark.clusterId);
      const adoption = { source, target, mark: { ...mark, topicId: topic.id }, filler, discarded };
      this.#copy = await adopt(adoption, topic);
      this.#topicId = topic.id;
      this.#beginAnew();
    }
    this.#removesSettled = topic.retention.settled === true;
    await this.#followSettings(this.#copy, topic);
    for (const { partition, earliest, tail, state } of topic.partitions) {
      this.#partitions[partition] ??= this.#begin(partition, topic, atMs);
      const followed = this.#partitions[partition];
      // A partition without a leader reports nothing.
      if (state === 'unknown') continue;
      followed.earliest = Math.max(followed.earliest, earliest);
      followed.tail = Math.max(followed.tail, tail);
      followed.goal ??= { tail: followed.tail, atMs };
      if (!followed.isBusy && env.clock.monotonicMs() >= followed.retryAtMs) void this.#follow(followed);
    }
  }

  /** The copy is another topic, or its gaps are to be filled in another way. */
  #beginAnew(): void {
    for (const { copy } of this.#partitions.splice(0)) copy.close();
  }

  #begin(partition: number, { streams }: TopicInfo, atMs: number): Followed {
    const { env, source, target, name: topic, mark, slots, syncedAtMs: known } = this.#parts;
    const name = fillerName(mark.clusterId);
    const filler = { name, record: streams === true ? erasedAs(name) : emptyAs(name) };
    const copy = new PartitionCopy({ env, source, target, topic, partition, epoch: mark.epoch, filler, slots });
    const syncedAtMs = known[partition] ?? atMs;
    const none = { earliest: 0, tail: 0, goal: undefined, problem: undefined };
    return { copy, isBusy: false, retryAtMs: 0, syncedAtMs, ...none };
  }

  async #follow(followed: Followed): Promise<void> {
    const { env, intervals } = this.#parts;
    followed.isBusy = true;
    const { copy, goal, earliest } = followed;
    try {
      await copy.follow({ earliest, tail: followed.tail });
      if (goal !== undefined && copy.next! >= goal.tail) {
        followed.syncedAtMs = goal.atMs;
        followed.goal = undefined;
      }
      followed.problem = undefined;
    } catch (error) {
      // Any other error is a broken invariant.
      if (!LogError.is(error)) throw error;
      followed.retryAtMs = env.clock.monotonicMs() + intervals.partitionRetryMs;
      // It was promoted, or deleted: the next look finds out.
      if (error.code === 'FORBIDDEN' || error.code === 'TOPIC_NOT_FOUND') this.#copy = undefined;
      else if (!this.#isEnded) followed.problem = error.message;
    }
    followed.isBusy = false;
  }

  /** Retention of the copy has no effect before it is promoted. */
  async #followSettings(copy: TopicInfo, topic: TopicInfo): Promise<void> {
    const { admin } = this.#parts.target;
    const { name } = topic;
    const [wanted, present] = [boundsOf(settingsOf(topic)), boundsOf(settingsOf(copy))];
    const isChanged = JSON.stringify(wanted) !== JSON.stringify(present);
    const isGrown = topic.partitions.length > copy.partitions.length;
    const isSwitched = topic.streams === true && copy.streams !== true;
    if (isGrown) await admin.setPartitions(name, topic.partitions.length);
    if (isSwitched) {
      await admin.enableStreams(name);
      this.#beginAnew();
    }
    if (isChanged) await admin.setRetention(name, wanted);
    if (isChanged || isGrown || isSwitched) this.#copy = await admin.describeTopic(name);
  }
}

/** The same for all mirrors of a source: one may have to finish the gap that another one began. */
function fillerName(clusterId: string): string {
  return `erased-${clusterId}`;
}
