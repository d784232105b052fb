/** Turns a worker's settlement into commands, by the queue's retry policy and the cluster's feature level. */
import type { Random } from '../../../base/env.ts';
import type { CatalogQueue } from '../../../machines/index.ts';
import { firstChars, type JobSettlement, REASON_CHARS_MAX, TIME_MS_MAX } from '../../../protocol/index.ts';
import {
  ERROR_CHARS_MAX,
  JOBS_LEVEL,
  type OffsetRange,
  offsetsOf,
  type Queue,
  type QueueCommand,
  rangesOf,
  type Settlement,
  WAITS_LEVEL,
} from '../machine/index.ts';
import { awaitedIn } from './awaited-names.ts';

export type SettleCommand = Extract<QueueCommand, { kind: 'settle' }>;

export interface NamedSettlement extends JobSettlement {
  /** The names that the job waits for, if its reason lacks some. */
  readonly names?: readonly string[];
}

export interface SettleInputs {
  readonly state: Queue | undefined;
  readonly settings: CatalogQueue;
  /** The worker's name. */
  readonly worker: string;
  /** The cluster's feature level. */
  readonly level: number;
  readonly nowMs: number;
}

/** Jobs that fail together get at most this many different delays, because each delay needs a command. */
const JITTER_GROUPS_MAX = 32;

/** The label `how` of logdrive_queue_settled_total. */
export const SETTLEMENT_LABELS: Readonly<Record<Settlement['kind'], string>> = {
  ack: 'ack',
  complete: 'ack',
  retry: 'retry',
  fail: 'retry',
  reject: 'reject',
  refuse: 'reject',
  return: 'return',
  postpone: 'postpone',
  wait: 'postpone',
  await: 'postpone',
};

/** A retry gets the backoff for its number of deliveries, and becomes a rejection after the last delivery. */
export function settleCommands(jobs: NamedSettlement, inputs: SettleInputs, random: Random): readonly SettleCommand[] {
  const { first, last, grant, how, delayMs } = jobs;
  const { state, settings, worker, level, nowMs } = inputs;
  const { name: queue, backoffMs, jitterPercent, maxDeliveries } = settings;
  const hasJobsLevel = level >= JOBS_LEVEL;
  const reason = jobs.reason && firstChars(jobs.reason, REASON_CHARS_MAX);
  const command = (settlement: Settlement, ranges: readonly OffsetRange[] = [{ first, last }]) =>
    ({ kind: 'settle', queue, grant, settlement, ranges }) as const;
  const rejection = (why: string): Settlement =>
    hasJobsLevel ? { kind: 'refuse', reason: why, worker } : { kind: 'reject', reason: why };
  // A return with a reason and no delay means that the job was interrupted. An at-most-once job must not start again.
  if (how === 'return' && reason !== undefined && delayMs === undefined && maxDeliveries === 1) {
    return [command(rejection(reason))];
  }
  if (how === 'return' && hasJobsLevel && delayMs !== undefined && delayMs > 0) {
    return [command(postponement(jobs, Math.min(nowMs + delayMs, TIME_MS_MAX), inputs))];
  }
  if (how === 'ack' || how === 'return') return [command({ kind: how })];
  if (how === 'reject') return [command(rejection(reason ?? 'rejected'))];
  const byDeliveries = new Map<number, number[]>();
  for (const offset of offsetsOf([{ first, last }])) {
    const { deliveries = 1 } = state?.find(offset) ?? {};
    const offsets = byDeliveries.get(deliveries);
    if (offsets === undefined) byDeliveries.set(deliveries, [offset]);
    else offsets.push(offset);
  }
  return [...byDeliveries].flatMap(([deliveries, offsets]) => {
    const ranges = rangesOf(offsets);
    if (deliveries >= maxDeliveries) {
      return command(rejection(reason ?? `given up after ${deliveries} deliveries`), ranges);
    }
    const waitMs = delayMs ?? backoffMs[Math.min(deliveries, backoffMs.length) - 1] ?? 0;
    const error = firstChars(reason ?? '', ERROR_CHARS_MAX);
    const retryAfter = (ms: number): Settlement => {
      const dueMs = Math.min(nowMs + ms, TIME_MS_MAX);
      return hasJobsLevel ? { kind: 'fail', dueMs, error, worker } : { kind: 'retry', dueMs };
    };
    if (jitterPercent === undefined || delayMs !== undefined) return command(retryAfter(waitMs), ranges);
    // The entry carries the due time, so only the leader draws a random number.
    const size = Math.ceil(offsets.length / JITTER_GROUPS_MAX);
    return Array.from({ length: Math.ceil(offsets.length / size) }, (_, at) => {
      const jitterMs = Math.floor((waitMs * jitterPercent * random.next()) / 100);
      return command(retryAfter(waitMs - jitterMs), rangesOf(offsets.slice(at * size, (at + 1) * size)));
    });
  });
}

/**
 * The jobs that an applied `ack` has not completed: the fenced ones, and those that had been rejected before. A redrive
 * runs those again, so their worker must not take them for done.
 */
export function notCompleted(
  state: Queue | undefined,
  acked: readonly OffsetRange[],
  fenced: readonly OffsetRange[],
): readonly OffsetRange[] {
  const left = offsetsOf(acked).filter((offset) => state?.find(offset) !== undefined || state?.dead.has(offset));
  return left.length === 0 ? fenced : rangesOf([...new Set([...left, ...offsetsOf(fenced)])].sort((a, b) => a - b));
}

function postponement(jobs: NamedSettlement, dueMs: number, { state, worker, level, nowMs }: SettleInputs): Settlement {
  const { first, last, reason, isUntilAnswered, timeoutMs } = jobs;
  if (reason === undefined) {
    // `postpone` keeps the job's note. If that is left from an earlier wait, an answer would end this delay.
    const hasWaited = (offset: number): boolean => awaitedIn(state?.notes.get(offset)?.error).length > 0;
    if (!offsetsOf([{ first, last }]).some(hasWaited)) return { kind: 'postpone', dueMs };
  }
  const error = firstChars(reason ?? '', ERROR_CHARS_MAX);
  const names = jobs.names ?? awaitedIn(reason && firstChars(reason, REASON_CHARS_MAX));
  if (level < WAITS_LEVEL || (names.length === 0 && timeoutMs === undefined)) {
    return { kind: 'wait', dueMs, error, worker };
  }
  const deadlineMs = Math.min(nowMs + (timeoutMs ?? TIME_MS_MAX), TIME_MS_MAX);
  const wait = { dueMs: isUntilAnswered === true ? deadlineMs : dueMs, error, worker };
  return names.length === 0 ? { kind: 'wait', ...wait } : { kind: 'await', ...wait, names };
}
