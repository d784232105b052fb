/**
 * The jobs that a worker takes from all partitions of a topic. The partitions that have jobs share the worker's free
 * slots. The others get a long poll, which reserves no slot, or are polled in turn if the worker is short of slots.
 *
 * A job is buffered here only briefly. If it has not started by then, it is returned, so that an idle worker gets it.
 * See lead-time.ts. A serial worker also returns the jobs behind it, which would otherwise start first.
 */

import type { Backoff } from '../../base/backoff.ts';
import type { Random, TimerHandle } from '../../base/env.ts';
import { isForQueue, LogError, type TopicInfo } from '../../protocol/index.ts';
import { jitteredBackoff, retryDelayMs } from '../connection/backoff.ts';
import { onAbort } from '../connection/on-abort.ts';
import type { ReceivedBatch } from '../connection/received-data.ts';
import { asLogError } from '../connection/requests.ts';
import { RoundTrip } from '../leases/round-trip.ts';
import type { Decoder } from '../records/codec.ts';
import { decodeRecord } from '../records/decode.ts';
import { isPromise } from '../records/schema.ts';
import type { StreamHost } from '../stream/stream.ts';
import { Changes } from '../waiting/changes.ts';
import type { Ending } from '../waiting/ending.ts';
import { ClientJob, type HeldJob } from './client-job.ts';
import { GRACE_MS, leadMsOf } from './lead-time.ts';
import { PartitionJobs } from './partition-jobs.ts';

export interface Taker {
  /** The free slots: how many jobs the application can start now. */
  freeSlots(): number;
  /** How many jobs may be prefetched for the slots that become free within the lead time. */
  ahead(leadMs: number): number;
  /** Called when prefetched jobs have waited too long. */
  onLate(): void;
  /** Whether the application runs one job at a time, so that it can tell their order. */
  isSerial(): boolean;
}

/** Connects a queue with the other queues of its worker. See PrioritizedJobs. */
export interface Sharing {
  readonly changes: Changes;
  /** How many jobs the queue may request now. */
  quota(): number;
  /** Reports a job that was settled without a handler, and so has used a turn without starting. */
  onSkipped(): void;
}

export interface QueueRef<V, K> {
  readonly topic: string;
  readonly queue: string;
  readonly codec: Decoder<V, K>;
}

/** A placeholder batch, because jobs have no append time. */
export const NO_BATCH: ReceivedBatch = { appendTime: undefined } as ReceivedBatch;
/** A request that only ends a long poll, or makes the worker known. */
const NO_JOBS = { slots: 0, ahead: 0, waits: false } as const;
/** The share of the lead time for which jobs that have arrived are kept. The pace varies while they are in flight. */
const KEPT_LEAD = 1.5;
const TICK_MS = 250;
/** A request reserves slots for at most this long. It may take longer, for example if its partition has no leader. */
const RESERVED_MS = 250;
/** A partition holds back the queues after its own for at most this long without a response. */
const SILENT_MS = 1_000;
/** Long polls end once the worker has been busy for this long, so that the next jobs go directly to other workers. */
const BUSY_MS = 1_000;
/**
 * A worker that had no free slot within this time is short of slots. It polls each partition without jobs once per this
 * time multiplied by the partition count.
 */
const TURN_MS = 250;
/** How long the worker waits for a deleted queue or topic to be created again. */
const GONE_MS = 20_000;
const GONE_DELAY_MS = 500;
const GONE_CODES: ReadonlySet<string> = new Set(['QUEUE_NOT_FOUND', 'TOPIC_NOT_FOUND', 'PARTITION_NOT_FOUND']);

export class TakenJobs<V, K> {
  readonly #host: StreamHost;
  readonly #ref: QueueRef<V, K>;
  readonly #taker: Taker;
  readonly #sharing: Sharing | undefined;
  readonly #changes: Changes;
  readonly #backoff: Backoff;
  readonly #stopWatching: () => void;
  #stopTracking: (() => void) | undefined;
  readonly #ticks: TimerHandle;
  readonly #roundTrip = new RoundTrip();
  #worker = '';
  #topicId: number | undefined;
  /** Whether the queue has existed since the worker started. */
  #hasWorked = false;
  #partitions: PartitionJobs[] = [];
  /** Jobs that were taken but have not started, oldest first. */
  readonly #waiting: ClientJob<V, K>[] = [];
  /** The jobs whose value the codec is still converting. Each occupies a slot. */
  readonly #converting = new Map<HeldJob, PartitionJobs>();
  /** Resolves when all conversions that have begun have ended. Only a serial worker keeps it. */
  #conversions: Promise<unknown> | undefined;
  #hasNew = false;
  #isScheduled = false;
  #lateTimer: TimerHandle | undefined;
  #openTimer: TimerHandle | undefined;
  /** The monotonic time since which no slot has been free. */
  #busySinceMs: number | undefined;
  /** The monotonic time until which no slot was free. */
  #busyUntilMs = Number.NEGATIVE_INFINITY;
  #failingSinceMs: number | undefined;
  #failure: LogError | undefined;
  /** The time limits of the client's drain() and of the worker's own. */
  readonly #endings: Ending[] = [];
  readonly #offEnding: (() => void)[] = [];
  #isOver = false;

  constructor(host: StreamHost, ref: QueueRef<V, K>, taker: Taker, sharing?: Sharing) {
    this.#host = host;
    this.#ref = ref;
    this.#taker = taker;
    this.#sharing = sharing;
    this.#changes = sharing?.changes ?? new Changes();
    const { random, timers } = host.platform;
    this.#backoff = jitteredBackoff(random, host.settings.backoff);
    this.#stopWatching = host.directory.watch(ref.topic, (topic) => this.#onTopic(topic));
    this.#stopTracking = host.platform.trackWorker?.(ref.topic, ref.queue);
    this.#ticks = timers.every(TICK_MS, () => this.#tick());
    void this.#open();
  }

  /** The lease duration: a worker that is silent for this long loses its jobs. */
  get holdMs(): number {
    return Math.max(0, ...this.#partitions.map(({ holdMs }) => holdMs));
  }

  get ref(): QueueRef<V, K> {
    return this.#ref;
  }

  /** Whether it has stopped taking jobs. */
  get isOver(): boolean {
    return this.#isOver;
  }

  get converting(): number {
    return this.#converting.size;
  }

  get hasBuffered(): boolean {
    return this.#waiting.length > 0;
  }

  /** Whether a request is likely to get jobs. That is assumed until the cluster responds, but not during an outage. */
  get mayHaveJobs(): boolean {
    if (this.#partitions.length === 0) return this.#failingSinceMs === undefined;
    const sinceMs = this.#host.platform.clock.monotonicMs() - SILENT_MS;
    return this.#partitions.some((partition) => partition.hadJobs && partition.isResponsive(sinceMs));
  }

  /** Returns the next job once a slot is free, or undefined at the end. @throws LogError if the worker has failed. */
  async next(): Promise<ClientJob<V, K> | undefined> {
    const isReady = (): boolean => this.#isOver || (this.#waiting.length > 0 && this.#taker.freeSlots() > 0);
    for (;;) {
      if (!isReady()) await this.#changes.until(isReady);
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#isOver) return undefined;
      const pause = this.#host.slicer.next();
      if (pause !== undefined) {
        await pause;
        continue;
      }
      const job = this.beginNext();
      if (job !== undefined) return job;
    }
  }

  /** Starts the oldest buffered job. Returns undefined if there is none, or if it belongs to another worker by now. */
  beginNext(): ClientJob<V, K> | undefined {
    const job = this.#waiting.shift();
    if (job === undefined) return undefined;
    // After a pause of the process, the timer that ends the lease may not have fired yet.
    if (job.heldUntilMs <= this.#host.platform.clock.monotonicMs()) job.lose();
    if (job.isLost) return undefined;
    job.begin();
    return job;
  }

  until(isReached: () => boolean): Promise<void> {
    return this.#changes.until(isReached);
  }

  /** Reports that the number of free slots has changed. */
  changed(): void {
    this.#changes.notify();
    this.#schedule();
  }

  /** Reports that the application has paused or resumed. A pause returns the buffered jobs, and ends long polls. */
  setPaused(isPaused: boolean): void {
    this.changed();
    if (this.#isOver) return;
    this.#stopTracking?.();
    this.#stopTracking = isPaused ? undefined : this.#host.platform.trackWorker?.(this.#ref.topic, this.#ref.queue);
    if (!isPaused) return;
    this.#handBack(this.#waiting.splice(0));
    for (const partition of this.#partitions) if (partition.isWaiting) void partition.ask(NO_JOBS);
  }

  /** Stops taking jobs, and returns those that have not started. */
  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#stopWatching();
    this.#stopTracking?.();
    this.#openTimer?.cancel();
    for (const partition of this.#partitions) partition.hurry();
    this.#handBack(this.#waiting.splice(0));
    this.#changes.notify();
  }

  /** Applies the time limits of a shutdown. Work that exceeds them is interrupted. */
  limit(ending: Ending): void {
    this.#endings.push(ending);
    const stop = (): void => {
      for (const partition of this.#partitions) partition.abort(asLogError(ending.stop.reason));
    };
    if (ending.stop.aborted) stop();
    else this.#offEnding.push(onAbort(ending.stop, stop));
    this.#offEnding.push(onAbort(ending.over, () => this.#changes.notify()));
  }

  /** Whether the work in flight was interrupted. */
  get isStopped(): boolean {
    return this.#endings.some(({ stop }) => stop.aborted);
  }

  /** Whether the shutdown has run out of time, so that jobs that are still running go to other workers. */
  get isTimeOver(): boolean {
    return this.#endings.some(({ over }) => over.aborted);
  }

  /** Like end(), and also returns the jobs that the application has not settled. */
  async leave(): Promise<void> {
    this.end();
    try {
      await Promise.all(this.#partitions.map((partition) => partition.leave()));
    } finally {
      this.#ticks.cancel();
      for (const off of this.#offEnding) off();
    }
  }

  /** Makes next() throw, unless the shutdown has begun. */
  fail(error: LogError): void {
    if (this.#isOver) return;
    this.#failure = error;
    this.end();
  }

  /** Stops without notifying the cluster. */
  stop(why: LogError): void {
    this.end();
    this.#ticks.cancel();
    for (const partition of this.#partitions) partition.stop(why);
  }

  // The topic.

  async #open(): Promise<void> {
    try {
      await this.#host.directory.refresh(this.#ref.topic);
    } catch (error) {
      this.#failed(asLogError(error));
    }
  }

  #onTopic(topic: TopicInfo): void {
    if (this.#isOver || this.#openTimer !== undefined) return;
    if (topic.id !== this.#topicId) this.#close(new LogError('TOPIC_NOT_FOUND'));
    this.#topicId = topic.id;
    // Closed partitions cannot report the jobs that they had started, so those must not be sent to the same worker id.
    if (this.#partitions.length === 0) this.#worker = newWorkerId(this.#host.platform.random);
    for (const { partition } of topic.partitions.slice(this.#partitions.length)) {
      const ref = { topic: topic.name, topicId: topic.id, partition };
      const jobs: PartitionJobs = new PartitionJobs(this.#host, ref, this.#ref.queue, this.#worker, {
        onAnswer: (tookMs) => {
          if (tookMs !== undefined) this.#roundTrip.add(tookMs);
          this.#hasWorked = true;
          this.#failingSinceMs = undefined;
        },
        isSerial: () => this.#taker.isSerial(),
        onJobs: (held) => {
          for (const job of held) void this.#receive(jobs, job);
        },
        onChange: () => this.#schedule(),
        onFailure: (error) => {
          if (this.#partitions.includes(jobs)) this.#failed(error);
        },
      });
      this.#partitions.push(jobs);
    }
    this.#schedule();
  }

  /** Closes the partitions of a deleted topic or queue. */
  #close(why: LogError): void {
    for (const partition of this.#partitions.splice(0)) partition.stop(why);
  }

  /** Retries after an outage, and while the queue may still be created again. */
  #failed(error: LogError): void {
    if (this.#isOver) return;
    const { platform, settings, hub } = this.#host;
    const nowMs = platform.clock.monotonicMs();
    this.#failingSinceMs ??= nowMs;
    const waitedMs = nowMs - this.#failingSinceMs;
    const isGone = GONE_CODES.has(error.code);
    const mayComeBack = isGone ? this.#hasWorked && waitedMs < GONE_MS : error.retriable;
    if (!settings.retries || !mayComeBack) {
      this.fail(error);
      return;
    }
    hub.emit({ kind: 'waiting', topic: this.#ref.topic, partition: undefined, waitedMs, error });
    this.#close(error);
    const delayMs = isGone ? GONE_DELAY_MS : retryDelayMs(this.#backoff, error, settings);
    this.#openTimer = platform.timers.after(delayMs, () => {
      this.#openTimer = undefined;
      void this.#open();
    });
  }

  // Slots.

  /** Schedules the next requests for after the application's work in this event-loop tick. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#host.platform.timers.soon(() => {
      this.#isScheduled = false;
      this.#ask();
    });
  }

  get #leadMs(): number {
    const isAllowed = this.#sharing === undefined && this.#partitions.every(({ mayLead }) => mayLead);
    return isAllowed ? leadMsOf(this.#roundTrip.ms) : 0;
  }

  #ask(): void {
    // The application may have settled jobs in its own loop.
    this.#changes.notify();
    const nowMs = this.#host.platform.clock.monotonicMs();
    const freeSlots = this.#isOver ? 0 : this.#taker.freeSlots();
    const leadMs = this.#leadMs;
    const roomFor = (ms: number): number => (this.#isOver ? 0 : freeSlots + this.#taker.ahead(ms));
    // A worker with a full buffer never has a free handler, so it lets the buffer run empty if a job needs one.
    const room = this.#partitions.some(({ needsHandler }) => needsHandler) ? freeSlots : roomFor(leadMs);
    // A long poll reserves no slots, so it may have brought more jobs than fit.
    if (this.#hasNew) this.#handBackSurplus(roomFor(0), roomFor(KEPT_LEAD * leadMs));
    this.#hasNew = false;
    this.#watchWaiting(nowMs);
    if (this.#busySinceMs !== undefined) this.#busyUntilMs = nowMs;
    this.#busySinceMs = room > this.#waiting.length ? undefined : (this.#busySinceMs ?? nowMs);
    const wanted = Math.min(room, this.#sharing?.quota() ?? room);
    const able = this.#partitions.filter(({ mayAsk }) => mayAsk);
    if (able.length === 0) return;
    const reserved = this.#partitions.reduce((sum, each) => sum + each.reservedSince(nowMs - RESERVED_MS), 0);
    const unused = wanted - this.#waiting.length - this.#converting.size;
    let free = Math.max(0, unused - reserved);
    let ahead = Math.min(free, Math.max(0, wanted - freeSlots));
    const isDue = (partition: PartitionJobs): boolean => this.#isDue(partition, nowMs);
    const settling = able.filter(({ mustSend }) => mustSend);
    const busy = able.filter((each) => each.hadJobs && !each.mustSend);
    // A node answers a request that only prefetches at once, so such a long poll would be repeated in a tight loop.
    if (free > ahead && settling.length === 0 && busy.length <= 1 && reserved === 0) {
      // Other queues wait to learn whether this one is empty, which a long poll would not tell.
      const waits = ({ hadJobs }: PartitionJobs): boolean => this.#sharing === undefined || !hadJobs;
      for (const each of able) void each.ask({ slots: free, ahead, waits: waits(each) });
      return;
    }
    const hasSpareSlots = nowMs - this.#busyUntilMs >= TURN_MS;
    // The other queues of a worker must learn at once that this one is empty.
    const isIdle = hasSpareSlots && this.#sharing === undefined;
    if (hasSpareSlots) this.#pollEmpty(able, unused, Math.max(0, wanted - freeSlots));
    // Partitions that are due for a poll come first, then those that must send a request anyway.
    const rank = (each: PartitionJobs): number => (isDue(each) ? 0 : each.mustSend ? 1 : 2);
    const chosen = free === 0 ? settling : able.filter((each) => each.mustSend || each.hadJobs || isDue(each));
    chosen.sort((a, b) => rank(a) - rank(b) || a.askedMs - b.askedMs);
    for (const [at, partition] of chosen.entries()) {
      // Slots that a partition reserves and does not fill are missing in the requests to the others.
      const needed = Math.max(Math.ceil(wanted / this.#partitions.length), 2 * partition.lastCount);
      const count = Math.min(Math.ceil(free / (chosen.length - at)), needed);
      const early = count === 0 ? 0 : Math.floor((ahead * count) / free);
      free -= count;
      ahead -= early;
      if (count > 0 || partition.mustSend) void partition.ask({ slots: count, ahead: early, waits: false, isIdle });
    }
    // Renewals begin with the first request. Without them, a queue that gets no slot would count as unused, and expire.
    if (!this.#isOver && !this.#partitions.some(({ hasSent }) => hasSent)) void able[0]!.ask(NO_JOBS);
  }

  /** Starts a long poll on each of these partitions that has no jobs, for its share of the unused slots. */
  #pollEmpty(partitions: readonly PartitionJobs[], slots: number, ahead: number): void {
    // A node does not hold a request that only prefetches.
    if (slots <= ahead) return;
    const { length } = this.#partitions;
    const ask = { slots: Math.ceil(slots / length), ahead: Math.floor(ahead / length), waits: true };
    for (const partition of partitions) if (!partition.hadJobs && !partition.mustSend) void partition.ask(ask);
  }

  /** Whether the partition has not been polled for a while. */
  #isDue({ askedMs, isWaiting }: PartitionJobs, nowMs: number): boolean {
    return !isWaiting && nowMs - askedMs >= TURN_MS * this.#partitions.length;
  }

  #tick(): void {
    const nowMs = this.#host.platform.clock.monotonicMs();
    for (const partition of this.#partitions) partition.tick(nowMs);
    const waiting = this.#partitions.filter(({ isWaiting }) => isWaiting);
    const busyMs = nowMs - (this.#busySinceMs ?? Number.POSITIVE_INFINITY);
    if (busyMs >= BUSY_MS) for (const partition of waiting) void partition.ask(NO_JOBS);
    // An idle worker, with a long poll on every partition, has nothing to do.
    else if (waiting.length < this.#partitions.length) this.#schedule();
    if (this.#sharing === undefined) return;
    // Jobs may have arrived unnoticed in a partition without a long poll.
    for (const partition of busyMs >= BUSY_MS ? waiting : []) partition.assumeJobs();
    for (const partition of this.#partitions) if (this.#isDue(partition, nowMs)) partition.assumeJobs();
  }

  // Jobs.

  async #receive(partition: PartitionJobs, held: HeldJob): Promise<void> {
    const { partition: number } = partition.ref;
    if (!isForQueue(held.record, this.#ref.queue)) {
      // If the settlement fails, the next worker repeats it.
      partition.settle(held, { how: 'ack' }).catch(() => undefined);
      this.#sharing?.onSkipped();
      return;
    }
    try {
      if (held.problem !== undefined) throw new Error(held.problem);
      const decoded = decodeRecord(held.record, NO_BATCH, this.#ref.topic, number, this.#ref.codec, true);
      const mustWait = isPromise(decoded) || (this.#converting.size > 0 && this.#taker.isSerial());
      const record = mustWait ? await this.#converted(partition, held, decoded) : decoded;
      if (held.settled !== undefined) return;
      this.#waiting.push(new ClientJob(record, held, { host: this.#host, queue: this.#ref.queue }, partition));
      this.#hasNew = true;
      this.#changes.notify();
    } catch (error) {
      if (held.settled !== undefined) return;
      this.#sharing?.onSkipped();
      partition.rejectUnreadable(held, error as Error);
    }
  }

  /** A serial worker also waits for the earlier jobs, and may return this one meanwhile. */
  async #converted<T>(partition: PartitionJobs, held: HeldJob, value: T | Promise<T>): Promise<T> {
    this.#converting.set(held, partition);
    try {
      if (this.#taker.isSerial()) {
        this.#conversions = Promise.allSettled([this.#conversions, value]).then(() => undefined);
        await this.#conversions;
      }
      return await value;
    } finally {
      this.#converting.delete(held);
      // The job's wait starts now, because it could not run before the conversion.
      held.receivedMs = this.#host.platform.clock.monotonicMs();
      this.#schedule();
    }
  }

  #watchWaiting(nowMs: number): void {
    if (this.#waiting.length === 0 || this.#lateTimer !== undefined) return;
    const { clock, timers } = this.#host.platform;
    const leadMs = this.#leadMs;
    const lateMsOf = (job: ClientJob<V, K>): number => job.receivedMs + GRACE_MS + (job.isPrefetched ? leadMs : 0);
    // A job that arrives meanwhile is late after GRACE_MS at the earliest.
    const checkMs = this.#waiting.reduce((ms, job) => Math.min(ms, lateMsOf(job)), nowMs + GRACE_MS);
    this.#lateTimer = timers.after(Math.max(0, checkMs - nowMs), () => {
      this.#lateTimer = undefined;
      const firedMs = clock.monotonicMs();
      const late: ClientJob<V, K>[] = [];
      const isSerial = this.#taker.isSerial();
      for (const job of this.#waiting.splice(0)) {
        const isLate = lateMsOf(job) <= firedMs || (isSerial && late.some((one) => one.partition === job.partition));
        (isLate ? late : this.#waiting).push(job);
      }
      if (late.length > 0) this.#taker.onLate();
      this.#handBack(late);
      this.#schedule();
    });
  }

  /**
   * Only prefetched jobs may wait for the lead time, because the leader takes the others to have started.
   * @param soon How many jobs of any kind may wait.
   */
  #handBackSurplus(soon: number, most: number): void {
    const end = this.#waiting.findIndex((job, at) => at >= (job.isPrefetched ? most : soon));
    if (end >= 0) this.#handBack(this.#waiting.splice(end));
  }

  #handBack(jobs: readonly ClientJob<V, K>[]): void {
    // If that fails, the job is redelivered when the worker's lease expires.
    for (const job of jobs) if (!job.isLost) job.returnSurplus().catch(() => undefined);
    if (jobs.length === 0 || !this.#taker.isSerial()) return;
    for (const [held, partition] of this.#converting) {
      if (held.settled === undefined && !held.isLost) void partition.settle(held, { how: 'return', isSurplus: true });
    }
  }
}

export function newWorkerId(random: Random): string {
  return [...random.bytes(16)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
}
