/**
 * How often and when a job is retried. The options of a job replace the settings of its queue, so the leader reads
 * `maxDeliveries`, `backoffMs` and `maxCrashes` nowhere else.
 */
import type { QueueSettings } from '../../../../protocol/index.ts';
import type { OpenRecord, Queue } from '../../machine/index.ts';

export type RetryPolicy = Pick<QueueSettings, 'maxDeliveries' | 'backoffMs' | 'maxCrashes'>;

/** What a job has used of its budgets. */
type Spent = Pick<OpenRecord, 'deliveries' | 'standing'>;

const UNUSED: Spent = { deliveries: 0 };

export function policyOf(queue: Queue | undefined, settings: RetryPolicy, offset: number): RetryPolicy {
  const options = queue?.options.get(offset);
  if (options === undefined) return settings;
  const { maxDeliveries = settings.maxDeliveries, backoffMs = settings.backoffMs } = options;
  // A job that asks for one delivery starts once, whatever its queue allows after crashes.
  return { maxDeliveries, backoffMs, maxCrashes: options.maxDeliveries === 1 ? undefined : settings.maxCrashes };
}

/** The deliveries that count toward `maxDeliveries`. */
export function attemptsOf({ deliveries, standing }: Spent): number {
  return deliveries - (standing?.forgiven ?? 0);
}

/** Whether the job must not start again if its worker may have started it. */
export function isAtMostOnce({ maxDeliveries, maxCrashes }: RetryPolicy): boolean {
  return maxDeliveries === 1 && maxCrashes === undefined;
}

/** Whether an expired lease counts toward `maxCrashes` instead of `maxDeliveries`. */
export function hasCrashBudget({ maxCrashes }: RetryPolicy): boolean {
  return maxCrashes !== undefined;
}

/** Whether the job would be dead-lettered if the lease of its next delivery expired. */
export function isLastChance({ maxDeliveries, maxCrashes }: RetryPolicy, job: Spent = UNUSED): boolean {
  return maxCrashes === undefined ? attemptsOf(job) + 1 >= maxDeliveries : crashesOf(job) >= maxCrashes;
}

/** Why a job without a worker gets no further delivery. Undefined if it gets one. */
export function exhaustionOf({ maxDeliveries, maxCrashes }: RetryPolicy, job: Spent): string | undefined {
  if (crashesOf(job) > (maxCrashes ?? Number.POSITIVE_INFINITY)) return `given up after ${crashesOf(job)} crashes`;
  return attemptsOf(job) >= maxDeliveries ? `given up after ${job.deliveries} deliveries` : undefined;
}

function crashesOf({ standing }: Spent): number {
  return standing?.crashes ?? 0;
}
