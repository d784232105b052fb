/**
 * The jobs that one worker takes from several queues, which share its slots. A queue requests jobs only while the
 * queues before it seem empty, so jobs are not leased just to be returned. Unless the order is strict, a queue earns a
 * turn for every JOBS_PER_TURN jobs that start from the queues before it, and then goes first for one job.
 *
 * Nothing is prefetched. The cluster does not prefetch last deliveries or jobs that have lost a lease, so a queue full
 * of those would seem empty.
 */
import type { LogError } from '../../protocol/index.ts';
import type { StreamHost } from '../stream/stream.ts';
import { Changes } from '../waiting/changes.ts';
import type { Ending } from '../waiting/ending.ts';
import type { ClientJob } from './client-job.ts';
import { type QueueRef, TakenJobs, type Taker } from './taken-jobs.ts';

const JOBS_PER_TURN = 9;

interface Tier<V, K> {
  readonly jobs: TakenJobs<V, K>;
  /** The jobs of earlier queues that have started while this one had jobs, less those that its turns have used. */
  credit: number;
  /** Whether its last request was limited in favor of another queue. */
  isHeldBack: boolean;
}

export class PrioritizedJobs<V, K> {
  readonly #host: StreamHost;
  readonly #taker: Taker;
  readonly #isStrict: boolean;
  readonly #changes = new Changes();
  readonly #tiers: readonly Tier<V, K>[];
  #ref: QueueRef<V, K>;

  constructor(host: StreamHost, refs: readonly QueueRef<V, K>[], taker: Taker, isStrict: boolean) {
    this.#host = host;
    this.#taker = taker;
    this.#isStrict = isStrict;
    this.#ref = refs[0]!;
    this.#tiers = refs.map((ref, at) => {
      const sharing = {
        changes: this.#changes,
        quota: () => this.#onRequest(this.#tiers[at]!),
        onSkipped: () => this.#count(this.#tiers[at]!),
      };
      const freeSlots = (): number => taker.freeSlots() - this.#convertingBeside(this.#tiers[at]!);
      const ownTaker = { ...taker, freeSlots, ahead: () => 0 };
      return { jobs: new TakenJobs(host, ref, ownTaker, sharing), credit: 0, isHeldBack: false };
    });
  }

  /** The queue that next() has used last. After an error, it is the one that failed. */
  get ref(): QueueRef<V, K> {
    return this.#ref;
  }

  /** See TakenJobs.next(). If one queue fails, all of them stop taking jobs. */
  async next(): Promise<ClientJob<V, K> | undefined> {
    for (;;) {
      if (this.#ready === undefined) await this.#changes.until(() => this.#ready !== undefined);
      const pause = this.#host.slicer.next();
      if (pause !== undefined) await pause;
      const tier = this.#ready;
      if (tier === undefined) continue;
      this.#ref = tier.jobs.ref;
      if (tier.jobs.isOver) {
        this.end();
        // This throws if the queue has failed.
        return await tier.jobs.next();
      }
      const job = tier.jobs.beginNext();
      if (job === undefined) continue;
      this.#count(tier);
      return job;
    }
  }

  /** The queue that has ended, or whose job can start now. */
  get #ready(): Tier<V, K> | undefined {
    const over = this.#tiers.find(({ jobs }) => jobs.isOver);
    if (over !== undefined || this.#taker.freeSlots() <= 0) return over;
    const ready = this.#tiers.filter(({ jobs }) => jobs.hasBuffered);
    return ready.find(({ credit }) => credit >= JOBS_PER_TURN) ?? ready[0];
  }

  /** The slots that the other queues occupy with jobs whose values are being converted. */
  #convertingBeside(own: Tier<V, K>): number {
    return this.#tiers.reduce((sum, tier) => sum + (tier === own ? 0 : tier.jobs.converting), 0);
  }

  #count(started: Tier<V, K>): void {
    if (this.#isStrict) return;
    started.credit = Math.max(0, started.credit - JOBS_PER_TURN);
    for (const tier of this.#tiers.slice(this.#tiers.indexOf(started) + 1)) {
      tier.credit = tier.jobs.mayHaveJobs ? tier.credit + 1 : 0;
    }
  }

  /** Returns the quota of a queue that is about to request jobs. What it has learned may also unblock the others. */
  #onRequest(asking: Tier<V, K>): number {
    for (const tier of this.#tiers) {
      if (tier === asking || !tier.isHeldBack || this.#quotaOf(tier) === 0) continue;
      tier.isHeldBack = false;
      tier.jobs.changed();
    }
    const quota = this.#quotaOf(asking);
    asking.isHeldBack = quota === 0;
    return quota;
  }

  /** How many jobs the queue may request now. */
  #quotaOf(tier: Tier<V, K>): number {
    const busy = this.#tiers.filter(({ jobs }) => jobs.mayHaveJobs);
    // A queue that is converting a value has a slot for its turn, and holds back no other queue for it.
    const first = busy.find(({ credit, jobs }) => credit >= JOBS_PER_TURN && jobs.converting === 0) ?? busy[0];
    if (first === undefined) return Number.POSITIVE_INFINITY;
    if (first === tier && first !== busy[0]) return Math.floor(tier.credit / JOBS_PER_TURN);
    // An empty queue before all busy ones keeps its long polls, so that its next job is noticed at once.
    const isFirst =
      first === tier || (!busy.includes(tier) && this.#tiers.indexOf(tier) < this.#tiers.indexOf(busy[0]!));
    return isFirst ? Number.POSITIVE_INFINITY : 0;
  }

  until(isReached: () => boolean): Promise<void> {
    return this.#changes.until(isReached);
  }

  changed(): void {
    for (const { jobs } of this.#tiers) jobs.changed();
  }

  setPaused(isPaused: boolean): void {
    for (const { jobs } of this.#tiers) jobs.setPaused(isPaused);
  }

  end(): void {
    for (const { jobs } of this.#tiers) jobs.end();
  }

  limit(ending: Ending): void {
    for (const { jobs } of this.#tiers) jobs.limit(ending);
  }

  get isStopped(): boolean {
    return this.#tiers.some(({ jobs }) => jobs.isStopped);
  }

  get isTimeOver(): boolean {
    return this.#tiers.some(({ jobs }) => jobs.isTimeOver);
  }

  /** Every queue gets to return its jobs, even if another one fails to. */
  async leave(): Promise<void> {
    for (const result of await Promise.allSettled(this.#tiers.map(({ jobs }) => jobs.leave()))) {
      if (result.status === 'rejected') throw result.reason;
    }
  }

  stop(why: LogError): void {
    for (const { jobs } of this.#tiers) jobs.stop(why);
  }
}
