/**
 * Delays between retries: exponential with full jitter, so that a thousand clients do not reconnect to a restarted node
 * at the same moment.
 */
import { Backoff } from '../../base/backoff.ts';
import type { Random } from '../../base/env.ts';
import type { LogError } from '../../protocol/index.ts';

export interface BackoffOptions {
  /** Bound of the first delay, in ms. */
  readonly minDelayMs: number;
  /** Bound of every delay, in ms. */
  readonly maxDelayMs: number;
  /** Growth of the bound from one attempt to the next, >= 1. */
  readonly factor: number;
}

/** Longest delay within one operation, as a fraction of its time limit. */
const OPERATION_SHARE = 1 / 8;

export function jitteredBackoff(random: Random, { minDelayMs, maxDelayMs, factor }: BackoffOptions): Backoff {
  return new Backoff(minDelayMs, maxDelayMs, { factor, random });
}

export function operationBackoff(random: Random, options: BackoffOptions, timeoutMs: number): Backoff {
  const maxDelayMs = Math.max(options.minDelayMs, Math.min(options.maxDelayMs, timeoutMs * OPERATION_SHARE));
  return jitteredBackoff(random, { ...options, maxDelayMs });
}

/**
 * Delay before a subscription retries. After a lost connection it is short, because the node pool already delays the
 * next attempt to reach each node; a second long delay would only postpone the first record after an outage.
 */
export function retryDelayMs(
  backoff: Backoff,
  error: LogError,
  { requestTimeoutMs }: { requestTimeoutMs: number },
): number {
  const delayMs = backoff.next(error.details.retryAfterMs);
  const isUnconnected = error.code === 'CONNECTION' || error.code === 'UNAUTHENTICATED';
  return isUnconnected ? Math.min(delayMs, requestTimeoutMs * OPERATION_SHARE) : delayMs;
}
