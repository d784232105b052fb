/**
 * Measures how long a queue has been stalled. A leader sees only its partition, and a busy worker need not ask every
 * partition, so a queue is stalled only if one partition is and none was healthy in that time. Nothing is stored: a new
 * leader counts from zero.
 */
import type { Clock } from '../../base/env.ts';
import type { QueueOverview } from '../../protocol/index.ts';

/** `no-worker`: jobs wait, and there is no worker. `failing`: every attempt fails. */
export const STALL_REASONS = ['no-worker', 'failing'] as const;
export type StallReason = (typeof STALL_REASONS)[number];

/** A queue needs attention after this time. The alert LogdriveQueueStalled has the same threshold. */
export const STALL_SECONDS = 600;
/** The interval between two searches for jobs, which may scan all postponed ones. */
const SEARCH_MS = 5_000;

export interface Stall {
  /** The longest stall of a partition. */
  readonly seconds: number;
  /** The time since any partition had a worker or a successful attempt, was paused, or changed its leader. */
  readonly healthyAgeSeconds: number;
}

export type Stalls = Readonly<Record<StallReason, Stall>>;

export interface QueueUse extends QueueOverview {
  readonly stalls: Stalls;
  /** See QueuePartitionInfo. */
  readonly stuck?: string | undefined;
}

/** Combines the stalls of two sets of partitions. */
export function mergeStalls(a: Stalls, b: Stalls): Stalls {
  const merged = (reason: StallReason): Stall => ({
    seconds: Math.max(a[reason].seconds, b[reason].seconds),
    healthyAgeSeconds: Math.min(a[reason].healthyAgeSeconds, b[reason].healthyAgeSeconds),
  });
  return { 'no-worker': merged('no-worker'), failing: merged('failing') };
}

interface WatchedPartition {
  /** No progress is expected, as in a paused queue. */
  isExempt(): boolean;
  hasWorkers(): boolean;
  /** A worker could start a job now. */
  hasWaitingJobs(): boolean;
  /** A job waits, runs, or will be retried. */
  hasActiveJobs(): boolean;
}

export class StallTimer {
  readonly #clock: Clock;
  readonly #partition: WatchedPartition;
  #workerMs: number;
  #successMs: number;
  #searchedMs = Number.NEGATIVE_INFINITY;
  #waitingSinceMs: number | undefined;
  /** The failures since the last success. Only their span counts, so one failure before a long attempt is no stall. */
  #failures: { readonly firstMs: number; readonly lastMs: number } | undefined;

  constructor(clock: Clock, partition: WatchedPartition) {
    this.#clock = clock;
    this.#partition = partition;
    this.#workerMs = clock.monotonicMs();
    this.#successMs = this.#workerMs;
  }

  get stalls(): Stalls {
    const nowMs = this.#clock.monotonicMs();
    const since = (timeMs = nowMs): number => (nowMs - timeMs) / 1_000;
    const { firstMs = 0, lastMs = 0 } = this.#failures ?? {};
    return {
      'no-worker': { seconds: since(this.#waitingSinceMs), healthyAgeSeconds: since(this.#workerMs) },
      failing: { seconds: (lastMs - firstMs) / 1_000, healthyAgeSeconds: since(this.#successMs) },
    };
  }

  noteWorker(): void {
    this.#workerMs = this.#clock.monotonicMs();
    this.#waitingSinceMs = undefined;
  }

  noteSuccess(): void {
    this.#successMs = this.#clock.monotonicMs();
    this.#failures = undefined;
  }

  noteFailure(): void {
    const lastMs = this.#clock.monotonicMs();
    this.#failures = { firstMs: this.#failures?.firstMs ?? lastMs, lastMs };
  }

  tick(): void {
    const partition = this.#partition;
    const isExempt = partition.isExempt();
    const isAttended = isExempt || partition.hasWorkers();
    if (isExempt) this.noteSuccess();
    if (isAttended) this.noteWorker();
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#searchedMs < SEARCH_MS) return;
    this.#searchedMs = nowMs;
    this.#waitingSinceMs = !isAttended && partition.hasWaitingJobs() ? (this.#waitingSinceMs ?? nowMs) : undefined;
    const isQuiet = nowMs - (this.#failures?.lastMs ?? nowMs) >= STALL_SECONDS * 1_000;
    if (isQuiet && !partition.hasActiveJobs()) this.#failures = undefined;
  }
}
