/**
 * Takes jobs for one Worker. BullMQ first waits for a job and then asks for it, and fills its free slots one call at a
 * time. One request serves all of those calls: its jobs are *ready* until BullMQ asks, or else return to the queue.
 */

import { setMaxListeners } from 'node:events';
import type { JobJson, RateLimiterOptions, WorkerOptions } from 'bullmq';
import { sleep } from '../base/sleep.ts';
import type { JobLeases, LeasedJob } from '../client/index.ts';
import type { ActiveJob } from './active.ts';
import { unless } from './errors.ts';
import { ANNOUNCE_MS, announceHold, HOLD_MS_MIN } from './hold.ts';
import { keepHouse } from './housekeeping.ts';
import { limitOf } from './limiter.ts';
import type { Notice } from './notices.ts';
import { persist } from './outages.ts';
import { jobOffsets, jsonOf, type StoredJob } from './records.ts';
import { getScheduler } from './schedulers.ts';
import type { Store } from './store.ts';
import { HOUR_MS, type Timer, timers } from './timing.ts';

type Lease = LeasedJob<StoredJob, string>;

interface Ready {
  readonly lease: Lease;
  readonly json: JobJson;
  /** The end of the rate limit's window that has counted its start. */
  windowMs?: number;
}

/** A job and its id, or else how long the rate limit lasts. */
export type Next = [job?: JobJson | undefined, id?: string | undefined, limitedMs?: number, dueMs?: number];

export const NO_JOB: Next = [];

const READY_MS = 100;
const TAKEN_AT_ONCE_MAX = 100;
const LIMITED_AT_ONCE_MAX = 10;
const WAIT_MS_MAX = 30_000;
const STALLED_MAX = 10_000;

export class Taker {
  readonly #store: Store;
  readonly #options: Partial<WorkerOptions>;
  readonly #lockMs: number;
  readonly #leases: JobLeases<StoredJob, string>;
  readonly #ready: Ready[] = [];
  readonly #stalled: string[] = [];
  #returnTimer: Timer | undefined;
  #interruption = new AbortController();
  #notice: Notice = {};
  #hasAnnounced = false;
  /** Doubles with each take, so that workers that start together share the jobs that they find. */
  #takeMax = 1;
  readonly #closer = new AbortController();

  constructor(store: Store, options: Partial<WorkerOptions>) {
    this.#store = store;
    this.#options = options;
    this.#lockMs = Math.ceil(options.lockDuration ?? 30_000);
    // While BullMQ sleeps for a rate limit, it neither starts nor renews a job that another slot has taken.
    options.maximumRateLimitDelay = Math.min(options.maximumRateLimitDelay ?? this.#lockMs, this.#lockMs / 4);
    this.#leases = store.queue.leases();
    this.resume();
    void this.#keepAnnouncing();
  }

  /** Starts a job if there is one. After a settlement in the same tick, both share a request. */
  async next(token: string, isFilling: boolean): Promise<Next> {
    const limited = this.#ready.length > 0 ? 0 : await this.#take(isFilling ? this.#freeSlots() : 1, 0);
    for (let job = this.#ready.shift(); job !== undefined; job = this.#ready.shift()) {
      const { lease, json } = job;
      if (!this.#store.active.lock({ lease, json, token, leases: this.#leases, lockMs: this.#lockMs })) continue;
      json.processedOn = Date.now();
      this.#store.events.emit('active', { jobId: json.id, prev: 'waiting' });
      // A due time makes BullMQ start the job at once. It would otherwise first fill all slots, without renewing locks.
      return [json, json.id, 0, isFilling ? json.processedOn : 0];
    }
    return limited > 0 ? [undefined, undefined, limited] : NO_JOB;
  }

  /** Resolves when next() has a job or a rate limit to report, or after the time. */
  async wait(ms: number): Promise<void> {
    if (this.#ready.length === 0) await this.#take(this.#freeSlots(), Math.min(Math.ceil(ms), WAIT_MS_MAX));
  }

  /** Renews the worker's locks until it is canceled. BullMQ renews only those of the jobs that it has started. */
  renewLocks(): Timer {
    const schedule = (): Timer =>
      timers.after(this.#lockMs / 4, () => {
        for (const job of this.#ownJobs()) this.#store.active.keep(job);
        timer = schedule();
      });
    let timer = schedule();
    return { cancel: () => timer.cancel() };
  }

  /** Ends the waits, and takes no job until resume(). */
  interrupt(): void {
    this.#interruption.abort();
    this.#giveBack(this.#ready.splice(0));
  }

  resume(): void {
    if (this.#interruption.signal.aborted) this.#interruption = new AbortController();
    setMaxListeners(0, this.#interruption.signal);
  }

  /** The ids of the stalled jobs that this worker has received since the last call. */
  takeStalled(): string[] {
    return this.#stalled.splice(0);
  }

  /** Jobs that are still active keep their locks until those expire, because their processors may be running. */
  async close(): Promise<void> {
    this.interrupt();
    this.#closer.abort();
    this.#returnTimer?.cancel();
    const { active, closed, report } = this.#store;
    if (this.#ownJobs().length === 0) return await this.#leases.close();
    const abandon = (): Promise<void> => {
      for (const job of this.#ownJobs()) active.forget(job);
      return this.#leases.close({ abandon: true });
    };
    sleep(timers, this.#lockMs + HOLD_MS_MIN, closed)
      .then(abandon)
      .catch(report);
  }

  /** Adds jobs to the ready ones. @returns how long the rate limit lasts, if it has prevented that. */
  async #take(slots: number, waitMs: number): Promise<number> {
    const store = this.#store;
    const { signal } = this.#interruption;
    if (signal.aborted) return 0;
    if (!this.#hasAnnounced) await Promise.all([announceHold(store, this.#lockMs), store.expiry.keepFailedJobs()]);
    this.#hasAnnounced = true;
    keepHouse(store);
    if (this.#notice.meta?.max !== undefined) this.#notice = await store.notices.recent();
    const limit = limitOf(this.#notice, this.#options.limiter);
    const limitedMs = limit === undefined || store.limiter.hasSpare ? 0 : await store.limiter.limitedMs(limit.max);
    if (limitedMs > 0) return limitedMs;
    const max = Math.min(slots, this.#takeMax, limit === undefined ? slots : Math.min(limit.max, LIMITED_AT_ONCE_MAX));
    this.#takeMax = Math.min(2 * this.#takeMax, TAKEN_AT_ONCE_MAX);
    // The lock begins in next(). Until then, no outage may count as a stall.
    const leases = await this.#leases.take({ max, waitMs, leaseMs: HOUR_MS, signal });
    // The node shares later jobs among the workers that wait.
    if (leases.length === 0) this.#takeMax = TAKEN_AT_ONCE_MAX;
    return leases.length === 0 ? 0 : await this.#receive(leases, signal);
  }

  /** Makes jobs ready, or returns them. @returns how long the rate limit lasts, if it has refused all of them. */
  async #receive(leases: readonly Lease[], signal: AbortSignal): Promise<number> {
    const { notices, limiter } = this.#store;
    let unused: readonly Omit<Ready, 'json'>[] = leases.map((lease) => ({ lease }));
    let limit: RateLimiterOptions | undefined;
    try {
      this.#notice = await persist(signal, () => notices.recent());
      const prepared = await Promise.all(leases.map((lease) => persist(signal, () => this.#prepare(lease))));
      const jobs = prepared.filter((job) => job !== undefined);
      unused = jobs;
      limit = limitOf(this.#notice, this.#options.limiter);
      const refused = limit === undefined ? [] : await this.#admit(jobs, limit);
      if (signal.aborted) return 0;
      unused = refused;
      this.#ready.push(...jobs.filter((job) => !refused.includes(job)));
    } finally {
      this.#giveBack(unused);
    }
    if (unused.length === leases.length) return Math.max(1, await limiter.limitedMs(limit?.max));
    this.#returnTimer?.cancel();
    this.#returnTimer = timers.after(READY_MS, () => this.#giveBack(this.#ready.splice(0)));
    return 0;
  }

  /** Counts the starts toward the rate limit. @returns the jobs that exceed it. */
  async #admit(jobs: readonly Ready[], limit: RateLimiterOptions): Promise<Ready[]> {
    const starting = jobs.filter(({ json }) => !json.deferredFailure);
    if (starting.length === 0) return [];
    const { untilMs, starts } = await this.#store.limiter.admit(limit, starting.length);
    for (const job of starting.slice(0, starts)) job.windowMs = untilMs;
    return starting.slice(starts);
  }

  /** A first delivery reads nothing else, unless notes have been announced. */
  async #prepare(lease: Lease): Promise<Ready | undefined> {
    const { journals, ids } = this.#store;
    if (typeof lease.value?.opts !== 'object' || lease.value.opts === null) {
      await this.#leases.settle(lease, { how: 'reject', reason: 'The record was not added through BullMQ.' });
      return undefined;
    }
    const isKnown = lease.deliveries > 1 || lease.isRedriven || lease.offset < (this.#notice.notedBelow ?? 0);
    const notes = isKnown ? await journals.notes(lease.id) : {};
    const json = jsonOf(ids.idOf(lease.id, lease.value), lease.value, notes);
    if (lease.crashes > (notes.crashes ?? 0)) await this.#countStall(lease, json);
    if (json.opts.jobId) jobOffsets.set(json.opts, lease.offset);
    json.attemptsStarted += 1;
    Object.assign(json, {
      delay: 0,
      processedBy: this.#options.name?.toString() ?? json.processedBy,
      finishedOn: undefined,
      returnvalue: undefined,
    });
    return { lease, json };
  }

  async #countStall(lease: Lease, json: JobJson): Promise<void> {
    const stalledCounter = json.stalledCounter + 1;
    const isScheduled = json.repeatJobKey !== undefined && (await getScheduler(this.#store, json.repeatJobKey));
    const isSpent = stalledCounter > (this.#options.maxStalledCount ?? 1) && !isScheduled;
    const deferredFailure = isSpent ? 'job stalled more than allowable limit' : '';
    const notes = {
      stalledCounter,
      attemptsStarted: json.attemptsStarted + 1,
      deferredFailure,
      crashes: lease.crashes,
    };
    await this.#store.journals.note(lease.id, notes);
    Object.assign(json, notes);
    if (json.opts.deduplication?.keepLastIfActive && !isSpent) this.#store.warnings.onStalledKeeper(lease.id);
    if (this.#stalled.length < STALLED_MAX) this.#stalled.push(json.id);
    this.#store.events.emit('waiting', { jobId: json.id, prev: 'active' });
    this.#store.events.emit('stalled', { jobId: json.id });
  }

  #giveBack(jobs: readonly Omit<Ready, 'json'>[]): void {
    for (const { lease, windowMs } of jobs) {
      if (windowMs !== undefined) this.#store.limiter.refund(windowMs);
      unless(this.#leases.settle(lease, { how: 'return' }), 'NOT_HELD', 'CLOSED').catch(this.#store.report);
    }
  }

  #ownJobs(): ActiveJob[] {
    return this.#store.active.all().filter(({ leases }) => leases === this.#leases);
  }

  #freeSlots(): number {
    return Math.max(1, Math.floor(this.#options.concurrency ?? 1) - this.#ownJobs().length);
  }

  async #keepAnnouncing(): Promise<void> {
    const { signal } = this.#closer;
    for (;;) {
      await sleep(timers, ANNOUNCE_MS, signal);
      if (signal.aborted) return;
      await persist(signal, () => announceHold(this.#store, this.#lockMs)).catch(this.#store.report);
    }
  }
}
