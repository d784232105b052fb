/**
 * Deletes streams that have had no new record for as long as their topic says, and Durable Streams that are over: their
 * time has passed, or they were kept for forks that are gone. The leader of a partition looks for them in its index. A
 * stream that gets a record meanwhile stays, because its version is no longer the same. The steps and answers of a job
 * stay as long as the job exists.
 */
import type { Env } from '../../base/env.ts';
import { mirrorOf } from '../../machines/index.ts';
import type { Host } from '../../node/index.ts';
import type { Partition } from '../../partition/index.ts';
import { LogError } from '../../protocol/index.ts';

/** Keeps idle streams that another feature still needs. */
export interface StreamHolder {
  /** Whether the holder may need streams of this topic. */
  areIn(topic: string): boolean;
  /** @throws LogError if that cannot be determined now. */
  isNeeded(topic: string, stream: string): Promise<boolean>;
}

export interface StreamsOver {
  readonly over: readonly { readonly stream: string; readonly version: number }[];
  /** When the first one of the others is over. */
  readonly endMs: number;
  /** Why some could not be read: an error. */
  readonly failure: unknown;
  /** Where the next page begins. Undefined: there is none. */
  readonly next: number | undefined;
}

interface StreamOperations {
  findOver(partition: Partition, before: number, nowMs: number): Promise<StreamsOver>;
  endExpired(topic: string, stream: string, version: number): Promise<boolean>;
  deleteIdle(topic: string, stream: string, version: number): Promise<boolean>;
}

/** Between two looks for partitions that are due. */
const LOOK_MS = 500;
const PERIOD_MS = 60_000;
/** Between two searches for Durable Streams that are over, if the next stream ends sooner than PERIOD_MS. */
const SOON_MS = 10_000;
/** Between two searches of all streams, at most: a page lacks those whose last record cannot be read just then. */
const WHOLE_MS = 3_600_000;
/** After a page with few of them, a search rests this many times as long as the page took. */
const RESTS = 9;
/** But no longer than this: the clock may jump meanwhile. */
const REST_MS_MAX = 2_000;
/** Ended streams of a page after which the search does not rest: most of its time goes into deleting them. */
const MANY = 500;
/** Streams that are deleted at the same time. */
const AT_ONCE = 100;
/** Each stream that is kept for its job costs a request, and delays the next search by this, up to WHOLE_MS. */
const KEPT_MS = 100;
const TEXT = new TextDecoder();

/** For Durable Streams of a partition that are over, from the newest record to the oldest. */
interface Search {
  /** Where the next page begins. undefined: the search is done. */
  readonly before: number | undefined;
  /** Streams without a record from here on were looked at by the last search. */
  readonly from: number;
  /** The tail when it began. */
  readonly tail: number;
  /** When all streams are looked at again, in ms since the epoch: at the latest when the first one is over. */
  readonly endMs: number;
  /** Some that are over could not be deleted, or are kept for their forks. */
  readonly hasLeft: boolean;
}

/** Looks only at streams with new records, until one of the others is over. */
function newSearch(last: Search | undefined, tail: number, nowMs: number): Search {
  if (last === undefined || last.hasLeft || nowMs >= last.endMs)
    return { before: tail, from: 0, tail, endMs: nowMs + WHOLE_MS, hasLeft: false };
  return { before: tail, from: last.tail, tail, endMs: last.endMs, hasLeft: false };
}

export class IdleStreams {
  readonly #env: Env;
  readonly #host: Host;
  readonly #streams: StreamOperations;
  readonly #holders: StreamHolder[] = [];
  /** The topic of the Durable Streams. */
  readonly #durable: string | undefined;
  /** When the next search of a partition begins. One that this node has just begun to lead is due at once. */
  readonly #dueMs = new WeakMap<Partition, number>();
  readonly #searches = new WeakMap<Partition, Search>();
  #lookMs = 0;
  #isBusy = false;

  constructor(env: Env, host: Host, streams: StreamOperations, durable: string | undefined) {
    this.#durable = durable;
    this.#env = env;
    this.#host = host;
    this.#streams = streams;
  }

  addHolder(holder: StreamHolder): void {
    this.#holders.push(holder);
  }

  tick(): void {
    const nowMs = this.#env.clock.monotonicMs();
    if (this.#isBusy || nowMs < this.#lookMs) return;
    this.#lookMs = nowMs + LOOK_MS;
    this.#isBusy = true;
    void this.#round(nowMs).finally(() => {
      this.#isBusy = false;
    });
  }

  async #round(nowMs: number): Promise<void> {
    for (const partition of this.#host.open()) {
      if (!partition.isReadyLeader || nowMs < (this.#dueMs.get(partition) ?? 0)) continue;
      const topic = this.#host.catalog.topicOfGroup(partition.groupId);
      // A copy follows its source.
      if (topic === undefined || topic.streams !== true || mirrorOf(topic) !== undefined) continue;
      this.#dueMs.set(partition, nowMs + PERIOD_MS);
      const idleMs = topic.retention.streamIdleMs;
      try {
        if (topic.name === this.#durable) {
          let restMs = 0;
          while (restMs === 0 && partition.isReadyLeader) restMs = await this.#endSome(topic.name, partition);
          this.#dueMs.set(partition, this.#env.clock.monotonicMs() + restMs);
        }
        if (idleMs === undefined) continue;
        const holder = this.#holders.find((each) => each.areIn(topic.name));
        if (holder !== undefined) await this.#deleteUnheld(topic.name, partition, idleMs, holder);
        else while (partition.isReadyLeader && (await this.#deleteSome(topic.name, partition.reads, idleMs)));
      } catch (error) {
        // Any other error is a broken invariant.
        if (!LogError.is(error)) throw error;
        const fields = { topic: topic.name, code: error.code };
        this.#env.logger.warn(fields, 'idle streams were not deleted; trying again in a minute');
      }
    }
  }

  /**
   * Deletes those that are over among the next page of streams. One that cannot be read or deleted holds up no other.
   * @returns when the next page is due, in ms. 0: at once, since there are more
   */
  async #endSome(topic: string, partition: Partition): Promise<number> {
    const { clock } = this.#env;
    const [nowMs, beganMs] = [clock.nowMs(), clock.monotonicMs()];
    const { tail } = partition.reads;
    const last = this.#searches.get(partition);
    const search = last?.before === undefined ? newSearch(last, tail, nowMs) : last;
    const { over, endMs, failure, next } = await this.#streams.findOver(partition, search.before ?? tail, nowMs);
    const ended: PromiseSettledResult<boolean>[] = [];
    for (let at = 0; at < over.length; at += AT_ONCE) {
      const some = over.slice(at, at + AT_ONCE);
      const each = some.map(({ stream, version }) => this.#streams.endExpired(topic, stream, version));
      ended.push(...(await Promise.allSettled(each)));
    }
    // Some stay for their forks.
    const isEach = failure === undefined && ended.every((one) => one.status === 'fulfilled' && one.value);
    const firstMs = Math.min(search.endMs, endMs);
    const before = next !== undefined && next > search.from ? next : undefined;
    this.#searches.set(partition, { ...search, before, endMs: firstMs, hasLeft: search.hasLeft || !isEach });
    const failed = failure ?? ended.find((one) => one.status === 'rejected')?.reason;
    if (failed !== undefined) throw failed;
    if (before !== undefined && over.length >= MANY) return 0;
    const leftMs = firstMs - clock.nowMs();
    if (before === undefined && leftMs > 0) return Math.min(Math.max(leftMs, SOON_MS), PERIOD_MS);
    // There are more pages, or a stream has ended since. Where streams end all the time, searches rest too.
    return Math.min(1 + RESTS * (clock.monotonicMs() - beganMs), REST_MS_MAX);
  }

  /** Pages through all idle streams of a steps topic, because any number of them may have to stay. */
  async #deleteUnheld(topic: string, partition: Partition, idleMs: number, holder: StreamHolder): Promise<void> {
    const { clock } = this.#env;
    const found = await partition.reads.offsetOfTime(clock.nowMs() - idleMs);
    let before = found.kind === 'offset' ? found.offset : undefined;
    let kept = 0;
    while (before !== undefined && partition.isReadyLeader) {
      const page = await partition.reads.newestStreams(before, AT_ONCE);
      const each = (page?.listed ?? []).map(async ({ stream, version }) => {
        if (await holder.isNeeded(topic, stream)) kept += 1;
        else await this.#streams.deleteIdle(topic, stream, version);
      });
      await Promise.all(each);
      before = page?.next;
    }
    if (kept * KEPT_MS > PERIOD_MS)
      this.#dueMs.set(partition, clock.monotonicMs() + Math.min(kept * KEPT_MS, WHOLE_MS));
  }

  /** @returns whether there may be more. If none of them could be deleted, the next round tries again. */
  async #deleteSome(topic: string, reads: ReadsOfStreams, idleMs: number): Promise<boolean> {
    const found = await reads.offsetOfTime(this.#env.clock.nowMs() - idleMs);
    if (found.kind !== 'offset') return false;
    const idle = await reads.idleStreams(found.offset, AT_ONCE);
    const deleted = await Promise.all(
      idle.map(([name, version]) => this.#streams.deleteIdle(topic, TEXT.decode(name), version)),
    );
    return idle.length === AT_ONCE && deleted.includes(true);
  }
}

type ReadsOfStreams = NonNullable<ReturnType<Host['get']>>['reads'];
