/** Jobs that the application takes, renews and settles call by call, as a library with its own worker loop does. */
import { captureError, summarizeError } from '../../base/error-info.ts';
import { checkedPriority, LogError, shown } from '../../protocol/index.ts';
import { checkOptions } from '../connection/options.ts';
import type { LogRecord } from '../records/record.ts';
import { delayOf } from './client-job.ts';
import type { HowSettled } from './settlements.ts';

/** Identifies one delivery of a job. It can be passed to another process. */
export interface JobLease {
  readonly id: string;
  /** A fencing token that increases with each delivery. */
  readonly grant: number;
}

/** A job from take(). A redrive resets its counts. */
export interface LeasedJob<V, K = Uint8Array> extends LogRecord<V, K>, JobLease {
  /** The name that the job was enqueued with, if any. */
  readonly name: string | undefined;
  /** The number of this delivery, starting at 1. It includes those that settle() has postponed. */
  readonly deliveries: number;
  /** The earlier deliveries that count toward `maxDeliveries`. */
  readonly failures: number;
  /** The expired leases that count toward `maxCrashes`. Without that setting, they are failures. */
  readonly crashes: number;
  /** Whether the job has been dead. */
  readonly isRedriven: boolean;
  /** Whether the previous delivery ended with a lost lease. */
  readonly isStalled: boolean;
}

export interface TakeOptions {
  /** The maximum number of jobs, up to 1,000. Default: 1. */
  readonly max?: number | undefined;
  /** How long to wait for the first job. Default: 0. */
  readonly waitMs?: number | undefined;
  /** The time after which a job is given up, unless it is renewed. Default: the queue's `holdMs`. */
  readonly leaseMs?: number | undefined;
  /** Aborting it ends the call without jobs. */
  readonly signal?: AbortSignal | undefined;
}

/** How a delivery ends. */
export type LeaseSettlement =
  /** Completes the job. */
  | ({ readonly how: 'ack'; readonly result?: unknown } & JobEnd)
  /** Fails the job without another attempt. */
  | ({ readonly how: 'reject' } & JobFailure & JobEnd)
  /** Fails this attempt. Without `afterMs`, the job waits for its backoff. */
  | ({
      readonly how: 'retry';
      readonly afterMs?: number | undefined;
      readonly priority?: number | undefined;
    } & JobFailure)
  /** Delivers the job again, without counting a failure. */
  | { readonly how: 'postpone'; readonly afterMs: number; readonly priority?: number | undefined }
  /** Returns a job that has not started, as if it had never been taken. */
  | { readonly how: 'return' };

interface JobEnd {
  /** Stores no history, result, dead letter or failed attempt. */
  readonly discard?: boolean | undefined;
  /** Ends the job's `keepNameMs`. */
  readonly freeName?: boolean | undefined;
}

interface JobFailure {
  /** Default: a summary of `error`. */
  readonly reason?: string | undefined;
  /** The thrown value, which is stored with the attempt. */
  readonly error?: unknown;
}

/** One worker with up to 1,000 jobs. Concurrent calls share a request. */
export interface JobLeases<V, K = Uint8Array> {
  /** Leases jobs. It returns none if the queue has none after `waitMs`, or if the handle is closed meanwhile. */
  take(options?: TakeOptions): Promise<LeasedJob<V, K>[]>;
  /**
   * Restarts the `leaseMs` of a job, without a request. By default, that is as long as before.
   * @returns false if this handle does not hold the job.
   */
  renew(job: JobLease, options?: Pick<TakeOptions, 'leaseMs'>): boolean;
  /**
   * Renews a job, and awaits a heartbeat, which a blocked event loop would prevent.
   * @returns false if this handle does not hold the job.
   */
  confirm(job: JobLease): Promise<boolean>;
  /**
   * Settles a job that any handle has taken. Repeating a settlement changes nothing.
   * @throws LogError NOT_HELD if a later delivery has begun, for a retry or delay after the lease has expired, and
   * for the `ack` of a dead or dropped job.
   */
  settle(job: JobLease, settlement: LeaseSettlement): Promise<void>;
  /** Awaits the settlements, and returns the other jobs. With `abandon`, their leases expire instead. */
  close(options?: { readonly abandon?: boolean | undefined }): Promise<void>;
}

const END = { how: true, discard: true, freeName: true } as const;
const DELAY = { how: true, afterMs: true, priority: true } as const;
const FAILURE = { reason: true, error: true } as const;
const FIELDS = new Map<string, object>([
  ['ack', { ...END, result: true }],
  ['reject', { ...END, ...FAILURE }],
  ['retry', { ...DELAY, ...FAILURE }],
  ['postpone', DELAY],
  ['return', { how: true }],
]);

export const UNSTARTED: HowSettled = { how: 'return', isSurplus: true };

/** @throws LogError INVALID */
export function checkedSettlement(given: LeaseSettlement): HowSettled {
  const fields = FIELDS.get(given?.how);
  if (fields === undefined)
    throw new LogError('INVALID', `how is one of ${[...FIELDS.keys()].join(', ')}, not ${shown(given?.how)}.`);
  checkOptions<object>(`settle() with '${given.how}'`, given, fields);
  if (given.how === 'return') return UNSTARTED;
  if (given.how === 'ack' || given.how === 'reject') {
    const [discards, freesName] = [checkedFlag('discard', given.discard), checkedFlag('freeName', given.freeName)];
    if (given.how === 'ack') return { how: 'ack', isStrict: true, discards, freesName };
    return { how: 'reject', discards, freesName, ...(discards ? undefined : failureOf(given)) };
  }
  const priority = given.priority === undefined ? undefined : checkedPriority(given.priority);
  if (given.how === 'postpone') return { how: 'return', delayMs: delayOf(given.afterMs), priority };
  const delayMs = given.afterMs === undefined ? undefined : delayOf(given.afterMs);
  return { how: 'retry', delayMs, priority, ...failureOf(given) };
}

/** @throws LogError INVALID */
export function checkedFlag(name: string, flag: unknown = false): true | undefined {
  if (typeof flag === 'boolean') return flag || undefined;
  throw new LogError('INVALID', `${name} is true or false, not ${shown(flag)}.`);
}

function failureOf({ reason, error: thrown }: JobFailure): Pick<HowSettled, 'reason' | 'error'> {
  if (thrown === undefined) return { reason };
  const error = captureError(thrown);
  return { reason: reason ?? summarizeError(error), error };
}
