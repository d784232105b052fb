/** The rules of leases that a worker and its leader share. */

/** The reason of the retry with which a worker reports a started job that it has given up. */
export const LEASE_EXPIRED_REASON = 'lease expired';

/** A handler is stuck if it still occupies its slot this long after its job has timed out or was lost. */
export const STUCK_MS = 60_000;
/** How many stuck handlers a worker reports to one partition. */
export const STUCK_JOBS_MAX = 10;

/** How many jobs a worker asks a partition for. */
export interface JobDemand {
  readonly recordsMax: number;
  /** How many of them are prefetched, without a free handler. */
  readonly ahead: number;
}

/** Cuts a demand to `budget` jobs. Prefetching is cut first, because only free handlers get retries. */
export function withinBudget({ recordsMax, ahead }: JobDemand, budget: number): JobDemand {
  const excess = Math.max(0, recordsMax - Math.max(0, budget));
  return { recordsMax: recordsMax - excess, ahead: Math.max(0, ahead - excess) };
}
