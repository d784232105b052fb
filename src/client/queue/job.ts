/** A record that a worker has in hand. */
import type { LogRecord } from '../records/record.ts';

export interface RetryOptions {
  /** Default: the next step of the queue's backoffMs. */
  readonly afterMs?: number;
  /** Goes with the record to the dead letters if this was its last delivery. */
  readonly reason?: string;
}

export interface PostponeOptions {
  readonly afterMs: number;
}

export interface Job<V, K = Uint8Array> extends LogRecord<V, K> {
  /**
   * The same for every delivery of the record, also after a restore or a promotion: to handle it once, store the id
   * with the effect.
   */
  readonly id: string;
  /** As `id`, and no other job of any cluster has it: for systems that several clusters send to. */
  readonly eventId: string;
  /** Grows with each delivery: a storage that compares them can refuse the writes of workers that lost the job. */
  readonly grant: number;
  /** Which delivery it is, from 1. */
  readonly deliveries: number;
  /** Aborted when the job is lost: another worker gets it soon. */
  readonly signal: AbortSignal;
  /**
   * Runs a part of the work, and remembers its result: a later attempt, on any worker, gets that result without running
   * it again. If a worker dies before the result is safe, the step runs again with the same `key`, for systems that
   * make a call with one key only once. Needs a queue that was created with `steps`.
   */
  step<T>(name: string, run: (key: string) => T | Promise<T>): Promise<T>;
  /**
   * Returns what `answer()` of the queue has given this job under the name. Without an answer it throws: let that error
   * leave the handler. The job then waits without a worker, for days if necessary, and runs again when the answer
   * comes.
   */
  waitFor<T = unknown>(name: string): Promise<T>;
  /** It is done. Resolves when no worker gets it again. @throws LogError NOT_HELD when another worker has it. */
  ack(): Promise<void>;
  /** It is to be given out again. */
  retry(options?: RetryOptions): Promise<void>;
  /** Not now: it is given out again after that time, and this delivery does not count. */
  postpone(options: PostponeOptions): Promise<void>;
  /** It cannot be handled, and goes to the dead letters. */
  reject(reason: string): Promise<void>;
  /** It was not begun: a worker gets it at once, and this delivery does not count. */
  handBack(): Promise<void>;
}

/** Thrown by a handler: the job goes to the dead letters, without another attempt. */
export class Reject extends Error {
  constructor(reason: string, options?: ErrorOptions) {
    super(reason, options);
    this.name = 'Reject';
  }
}
