/** The jobs whose locks this process holds. A job leaves when its lock expires, even if BullMQ has abandoned it. */
import type { JobJson } from 'bullmq';
import type { JobLeases, LeasedJob } from '../client/index.ts';
import type { StoredJob } from './records.ts';
import { monotonicMs } from './timing.ts';

/** A job that a worker of this process has taken. */
export interface ActiveJob {
  readonly lease: LeasedJob<StoredJob, string>;
  readonly leases: JobLeases<StoredJob, string>;
  readonly json: JobJson;
  readonly token: string;
  /** The `lockDuration` of its worker. */
  readonly lockMs: number;
}

export class ActiveJobs {
  readonly #locks = new Map<string, { readonly job: ActiveJob; readonly untilMs: number }>();

  /** Begins or renews a lock. @returns false if the lease is lost. */
  lock(job: ActiveJob, ms: number = job.lockMs): boolean {
    const isHeld = job.leases.renew(job.lease, { leaseMs: ms });
    if (isHeld) this.#locks.set(job.json.id, { job, untilMs: monotonicMs() + ms });
    else this.forget(job);
    return isHeld;
  }

  /** Renews a lock, unless that would shorten it. */
  keep(job: ActiveJob): void {
    if (this.#locks.get(job.json.id)!.untilMs < monotonicMs() + job.lockMs) this.lock(job);
  }

  /** A later delivery of the job stays. */
  forget(job: ActiveJob): void {
    if (this.#locks.get(job.json.id)?.job === job) this.#locks.delete(job.json.id);
  }

  get(id: string): ActiveJob | undefined {
    const lock = this.#locks.get(id);
    return lock !== undefined && monotonicMs() < lock.untilMs ? lock.job : undefined;
  }

  all(): ActiveJob[] {
    const nowMs = monotonicMs();
    for (const [id, { untilMs }] of this.#locks) if (untilMs <= nowMs) this.#locks.delete(id);
    return Array.from(this.#locks.values(), ({ job }) => job);
  }
}
