/**
 * The handle of queue.leases(). It has one request in flight, beside a long poll, and all calls that are made meanwhile
 * share the next one. It keeps its lease at the leader alive, and itself gives up a job that is not renewed in time.
 */
import type { TimerHandle } from '../../base/env.ts';
import {
  isForQueue,
  jobIdOf,
  LogError,
  optionsIn,
  producerHeaders,
  releasedOptionsIn,
  shown,
  type TopicInfo,
  timelinesIn,
  WORKER_JOBS_MAX,
} from '../../protocol/index.ts';
import { onAbort } from '../connection/on-abort.ts';
import { closedError } from '../connection/operation.ts';
import { checkOptions, integer, number } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import type { OpenSubscription } from '../consumer/topic-subscription.ts';
import { decodeRecord } from '../records/decode.ts';
import type { LogRecord } from '../records/record.ts';
import { isPromise } from '../records/schema.ts';
import type { StreamHost } from '../stream/stream.ts';
import { Changes } from '../waiting/changes.ts';
import type { Ending } from '../waiting/ending.ts';
import { HeldJob } from './client-job.ts';
import {
  checkedFlag,
  checkedSettlement,
  type JobLease,
  type JobLeases,
  type LeasedJob,
  type LeaseSettlement,
  type TakeOptions,
  UNSTARTED,
} from './leases.ts';
import { PartitionJobs } from './partition-jobs.ts';
import { NO_BATCH, newWorkerId, type QueueRef } from './taken-jobs.ts';

/** A call of take() that has no result yet. */
interface Taking<V, K> {
  readonly max: number;
  readonly leaseMs: number | undefined;
  /** Once this is false, the call ends with the next request that finds no job. */
  mayWait: boolean;
  end(result: LeasedJob<V, K>[] | LogError): void;
}

interface Lease {
  readonly held: HeldJob;
  leaseMs: number;
  /** The monotonic time of the take, or of the last renewal. */
  sinceMs: number;
}

/** Interval of the check for jobs that were not renewed. */
const TICK_MS = 100;
/** The longest delay of a timer. */
const WAIT_MS_MAX = 2 ** 31 - 1;

export class ClientLeases<V, K> implements JobLeases<V, K>, OpenSubscription {
  readonly #host: StreamHost;
  readonly #ref: QueueRef<V, K>;
  readonly #takings = new Set<Taking<V, K>>();
  /** The jobs that the application has, by id. */
  readonly #leases = new Map<string, Lease>();
  readonly #changes = new Changes();
  /** The current worker. After a permanent failure, the next call opens another one. */
  #partition: PartitionJobs | undefined;
  #opening: Promise<PartitionJobs> | undefined;
  /** The requests in flight that are not long polls, and the responses that the codec is converting. */
  #busy = 0;
  #settling = 0;
  /** The monotonic time of the last confirm(), which needs a request that is sent no earlier. */
  #confirmMs = Number.NEGATIVE_INFINITY;
  #isScheduled = false;
  #tick: TimerHandle | undefined;
  #stopWatching: (() => void) | undefined;
  #isTaking = true;
  #closed: Promise<void> | undefined;
  #end: LogError | undefined;

  constructor(host: StreamHost, ref: QueueRef<V, K>) {
    this.#host = host;
    this.#ref = ref;
    host.onSubscriptionOpened(this);
  }

  take(options: TakeOptions = {}): Promise<LeasedJob<V, K>[]> {
    return new Promise((resolve, reject) => {
      checkOptions('take()', options, { max: true, waitMs: true, leaseMs: true, signal: true });
      const max = integer('max', options.max ?? 1, 1, WORKER_JOBS_MAX);
      const waitMs = number('waitMs', options.waitMs ?? 0, 0, WAIT_MS_MAX);
      const [leaseMs, signal] = [leaseMsOf(options), options.signal];
      if (!this.#isTaking) throw this.#end ?? closedError('handle of leases()');
      if (signal?.aborted === true) return resolve([]);
      const end = (result: LeasedJob<V, K>[] | LogError): void => {
        this.#takings.delete(taking);
        timer?.cancel();
        offSignal?.();
        if (Array.isArray(result)) resolve(result);
        else reject(result);
        this.#schedule();
      };
      const endWait = (): void => {
        taking.mayWait = false;
        this.#schedule();
      };
      const taking = { max, leaseMs, mayWait: waitMs > 0, end };
      const offSignal = signal && onAbort(signal, () => end([]));
      const timer = waitMs > 0 ? this.#host.platform.timers.after(waitMs, endWait) : undefined;
      this.#takings.add(taking);
      if (this.#opening === undefined) void this.#opened();
      this.#schedule();
    });
  }

  renew(job: JobLease, options: Pick<TakeOptions, 'leaseMs'> = {}): boolean {
    checkOptions('renew()', options, { leaseMs: true });
    const [leaseMs, lease] = [leaseMsOf(options), this.#leaseOf(job)];
    const nowMs = this.#host.platform.clock.monotonicMs();
    if (lease === undefined || !this.#isValid(lease, nowMs)) return false;
    lease.leaseMs = leaseMs ?? lease.leaseMs;
    lease.sinceMs = nowMs;
    return true;
  }

  async confirm(job: JobLease): Promise<boolean> {
    const { clock } = this.#host.platform;
    const calledMs = clock.monotonicMs();
    const isHeld = (): boolean => {
      const lease = this.#leaseOf(job);
      return lease !== undefined && this.#isValid(lease, clock.monotonicMs());
    };
    if (!this.renew(job)) return false;
    this.#confirmMs = calledMs;
    this.#schedule();
    await this.#changes.until(() => !isHeld() || this.#partition!.confirmedMs >= calledMs);
    return isHeld();
  }

  async settle(job: JobLease, settlement: LeaseSettlement): Promise<void> {
    const [how, lease] = [checkedSettlement(settlement), this.#leaseOf(job)];
    if (this.#closed !== undefined) throw this.#end ?? closedError('handle of leases()');
    if (lease !== undefined) this.#leases.delete(job.id);
    this.#settling += 1;
    try {
      const held = lease?.held ?? (await this.#standInFor(job));
      const partition = lease === undefined ? await this.#opened() : this.#partition!;
      if (held.source.topicId !== partition.ref.topicId) throw new LogError('NOT_HELD');
      if (settlement.how === 'ack' && how.discards !== true) held.withheld = settlement.result;
      if (partition.hasHistory) held.encodeResult();
      await partition.settle(held, how);
    } finally {
      this.#settling -= 1;
      this.#changes.notify();
    }
  }

  async close(options: { readonly abandon?: boolean | undefined } = {}): Promise<void> {
    checkOptions('close()', options, { abandon: true });
    this.#closed ??= this.#close(checkedFlag('abandon', options.abandon) === true);
    await this.#closed;
  }

  async #close(abandons: boolean): Promise<void> {
    this.#stopTaking();
    this.#partition?.hurry();
    try {
      await this.#changes.until(() => this.#settling === 0);
      const partition = this.#partition;
      await (abandons && this.#leases.size > 0 ? partition?.abandon() : partition?.leave());
    } finally {
      this.#stop(closedError('handle of leases()'));
    }
  }

  async drain({ over }: Ending): Promise<void> {
    this.#stopTaking();
    const offOver = onAbort(over, () => this.#changes.notify());
    await this.#changes.until(() => this.#leases.size === 0 || over.aborted);
    offOver();
    await this.close();
  }

  waitsFor(): string {
    return `the leased jobs of queue "${this.#ref.queue}" (${this.#leases.size + this.#settling})`;
  }

  endWithClient(cause?: unknown): void {
    this.#stop(closedError('client', cause));
  }

  #stopTaking(): void {
    this.#isTaking = false;
    for (const taking of this.#takings) taking.end([]);
  }

  #stop(why: LogError): void {
    this.#end ??= why;
    this.#isTaking = false;
    this.#closed ??= Promise.resolve();
    this.#tick?.cancel();
    this.#stopWatching?.();
    this.#fail(why);
    this.#host.onSubscriptionClosed(this);
  }

  // The worker.

  #opened(): Promise<PartitionJobs> {
    if (this.#opening !== undefined) return this.#opening;
    const opening = this.#open();
    this.#opening = opening;
    opening.catch((error: unknown) => this.#opening === opening && this.#fail(asLogError(error)));
    return opening;
  }

  async #open(): Promise<PartitionJobs> {
    const { directory, platform } = this.#host;
    const topic = await directory.refresh(this.#ref.topic);
    const refusal = this.#end ?? refusalOf(topic);
    if (refusal !== undefined) throw refusal;
    // The directory keeps the metadata of a watched topic fresh.
    this.#stopWatching ??= directory.watch(topic.name, () => undefined);
    const ref = { topic: topic.name, topicId: topic.id, partition: 0 };
    const partition: PartitionJobs = new PartitionJobs(this.#host, ref, this.#ref.queue, newWorkerId(platform.random), {
      isManual: true,
      isSerial: () => false,
      onAnswer: () => undefined,
      onJobs: (jobs) => void this.#receive(partition, jobs),
      onChange: () => this.#schedule(),
      onFailure: (error) => this.#fail(error),
    });
    this.#partition = partition;
    if (this.#closed !== undefined) partition.hurry();
    this.#schedule();
    return partition;
  }

  #fail(error: LogError): void {
    this.#partition?.stop(error);
    this.#partition = undefined;
    this.#opening = undefined;
    this.#leases.clear();
    for (const taking of this.#takings) taking.end(error);
    this.#changes.notify();
  }

  /** Schedules the next request for after the application's work in this event-loop tick. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#host.platform.timers.soon(() => {
      this.#isScheduled = false;
      if (this.#partition?.isBlocked === false) void this.#ask(this.#partition);
    });
  }

  async #ask(partition: PartitionJobs): Promise<void> {
    if (this.#busy > 0 && !partition.isRenewalDue) return;
    const takings = this.#busy === 0 ? [...this.#takings] : [];
    const due = takings.filter(({ mayWait }) => !mayWait);
    if (partition.isFull) for (const taking of due) taking.end([]);
    const slots = partition.isFull ? 0 : takings.reduce((sum, { max }) => sum + max, 0);
    const confirms = partition.confirmedMs < this.#confirmMs;
    const waits = slots > 0 && due.length === 0 && !partition.hasSettlements && !confirms;
    // Any request ends a long poll, whose jobs nobody may want by now.
    const isNeeded = partition.isPolling ? !waits : slots > 0 || confirms;
    if (!isNeeded && !partition.mustSend) return;
    if (!waits) this.#busy += 1;
    const isEmpty = await partition.ask({ slots, ahead: 0, waits });
    if (!waits) this.#busy -= 1;
    if (isEmpty) this.#foundNone(due);
    if (confirms) this.#changes.notify();
  }

  /** The queue only seems empty if its topic has gained partitions. */
  #foundNone(due: readonly Taking<V, K>[]): void {
    const topic = this.#host.directory.known(this.#ref.topic);
    const refusal = topic && refusalOf(topic);
    for (const taking of due) taking.end(refusal ?? []);
  }

  // Jobs.

  async #receive(partition: PartitionJobs, jobs: readonly HeldJob[]): Promise<void> {
    const { topic, queue, codec } = this.#ref;
    const decoded: [HeldJob, LogRecord<V, K>][] = [];
    this.#busy += 1;
    for (const held of jobs) {
      try {
        if (held.problem !== undefined) throw new Error(held.problem);
        const record = isForQueue(held.record, queue) && decodeRecord(held.record, NO_BATCH, topic, 0, codec, true);
        if (record === false) void partition.settle(held, { how: 'ack' });
        else decoded.push([held, isPromise(record) ? await record : record]);
      } catch (error) {
        partition.rejectUnreadable(held, error as Error);
      }
    }
    this.#busy -= 1;
    const ready = decoded.filter(([held]) => !held.isLost);
    for (const { max, leaseMs = partition.holdMs, end } of this.#takings) {
      if (ready.length === 0) break;
      end(ready.splice(0, max).map(([held, record]) => this.#lease(held, record, leaseMs)));
    }
    for (const [held] of ready) void partition.settle(held, UNSTARTED);
    this.#schedule();
  }

  #lease(held: HeldJob, record: LogRecord<V, K>, leaseMs: number): LeasedJob<V, K> {
    const { clock, crc32c } = this.#host.platform;
    const { topic, partition, offset, timestamp, appendTime, key, value } = record;
    const { grant, deliveries, isStalled, counts: { failures = 0, crashes = 0, isRedriven = false } = {} } = held;
    // settle() derives the offset from the id, so an origin header does not count.
    const id = jobIdOf({ offset, headers: [] }, held.source);
    const name = (optionsIn(held.record, topic, crc32c) ?? releasedOptionsIn(held.record))?.name;
    const headers = producerHeaders(record.headers);
    held.isBegun = true;
    this.#leases.set(id, { held, leaseMs, sinceMs: clock.monotonicMs() });
    this.#watch();
    return {
      topic,
      partition,
      offset,
      timestamp,
      appendTime,
      key,
      value,
      ...(record.isNull === true && { isNull: true }),
      headers,
      id,
      grant,
      name,
      deliveries,
      failures,
      crashes,
      isRedriven,
      isStalled,
    };
  }

  #watch(): void {
    const { clock, timers } = this.#host.platform;
    this.#tick ??= timers.after(TICK_MS, () => {
      const nowMs = clock.monotonicMs();
      this.#tick = undefined;
      for (const [id, lease] of this.#leases) {
        if (this.#isValid(lease, nowMs)) continue;
        this.#leases.delete(id);
        this.#partition!.giveUp(lease.held);
      }
      this.#partition?.tick(nowMs);
      this.#changes.notify();
      if (this.#leases.size > 0) this.#watch();
    });
  }

  #isValid({ held, sinceMs, leaseMs }: Lease, nowMs: number): boolean {
    return nowMs < Math.min(sinceMs + leaseMs, this.#partition!.heldUntilMs(held));
  }

  /** @throws LogError INVALID */
  #leaseOf(job: JobLease): Lease | undefined {
    const lease = this.#leases.get(job?.id);
    if (lease !== undefined && lease.held.grant === job.grant) return lease;
    if (typeof job?.id !== 'string' || !/^\d{1,16}-0-\d{1,15}$/.test(job.id))
      throw new LogError('INVALID', `id is that of a job from take(), not ${shown(job?.id)}.`);
    integer('grant', job.grant, 1, Number.MAX_SAFE_INTEGER);
    return undefined;
  }

  /**
   * Represents a job that this handle does not hold. The metadata must be current, because a topic that was recreated
   * or has lost records uses offsets and grants again. @throws LogError NOT_HELD
   */
  async #standInFor({ id, grant }: JobLease): Promise<HeldJob> {
    const { id: topicId, timelines } = await this.#host.directory.refresh(this.#ref.topic);
    const source = { topicId, partition: 0, timelines: timelines && timelinesIn(timelines, 0) };
    const offset = Number(id.split('-')[2]);
    const record = { offset, timestampMs: 0, key: undefined, value: new Uint8Array(0), headers: [] };
    if (jobIdOf(record, source) !== id) throw new LogError('NOT_HELD', `Topic "${this.#ref.topic}" has no job ${id}.`);
    return new HeldJob(record, { grant, deliveries: 0, source, receivedMs: 0, clockOffsetMs: 0, problem: undefined });
  }
}

function leaseMsOf({ leaseMs }: Pick<TakeOptions, 'leaseMs'>): number | undefined {
  return leaseMs === undefined ? undefined : number('leaseMs', leaseMs, 1, Number.POSITIVE_INFINITY);
}

function refusalOf({ name, partitions: { length } }: TopicInfo): LogError | undefined {
  if (length === 1) return undefined;
  return new LogError('INVALID', `leases() needs a topic with one partition, and "${name}" has ${length}.`);
}
