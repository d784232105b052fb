/**
 * The jobs that a trim or an operator has removed while they were leased. Their handlers run until a response tells the
 * worker, so each job still counts toward the limit of its key. The next leader starts from the state's RemovedJobs.
 */
import { isSilent } from '../../../../broker/nodes/running-time.ts';
import type { JobRange } from '../../../../protocol/index.ts';
import type { TakeRequest } from '../../calls.ts';
import type { GrantedJob } from '../../machine/index.ts';
import { LEASE_PERIODS_MAX } from './unlisted-jobs.ts';

export interface RemovedLease {
  readonly worker: string;
  readonly offset: number;
  readonly grant: number;
  /** The running time at which the job was removed. */
  readonly removedMs: number;
  /** Called once, when the worker can no longer be running the job. */
  release(): void;
}

export class RemovedLeases {
  /** The leases by worker, each with the sequence number of the newest request that has listed it, if any has. */
  readonly #byWorker = new Map<string, Map<RemovedLease, number | undefined>>();

  /** The lowest offset of these jobs, or undefined if there are none. */
  get firstOffset(): number | undefined {
    let first: number | undefined;
    for (const leases of this.#byWorker.values()) {
      for (const { offset } of leases.keys()) first = Math.min(first ?? offset, offset);
    }
    return first;
  }

  has(worker: string): boolean {
    return this.#byWorker.has(worker);
  }

  /** @param listedIn The sequence number of the worker's last request, if that has listed the job. */
  add(lease: RemovedLease, listedIn: number | undefined): void {
    const leases = this.#byWorker.get(lease.worker) ?? new Map<RemovedLease, number | undefined>();
    this.#byWorker.set(lease.worker, leases);
    leases.set(lease, listedIn);
  }

  /**
   * Releases the jobs that a request settles or no longer lists. A job that was never listed may be in transit, and a
   * request that was overtaken may predate the job. Requests without a sequence number are assumed to be in order.
   */
  onRequest({ worker, held, settle, sequence }: TakeRequest): void {
    const leases = this.#byWorker.get(worker);
    if (leases === undefined) return;
    for (const [lease, listedIn] of leases) {
      const isNewer = listedIn !== undefined && (sequence === undefined || sequence > listedIn);
      if (isIn(lease, held)) leases.set(lease, Math.max(listedIn ?? 0, sequence ?? 0));
      else if (isNewer || isIn(lease, settle)) this.#release(lease);
    }
  }

  /** Releases the jobs of a worker that has left, or has been silent for a lease period. */
  forget(worker: string): void {
    for (const lease of this.#byWorker.get(worker)?.keys() ?? []) this.#release(lease);
  }

  /** Releases the jobs that their workers have never received, or keep listing although they were told. */
  expire(leaseMs: number, nowMs: number): void {
    for (const leases of this.#byWorker.values()) {
      for (const lease of leases.keys()) {
        if (isSilent(lease.removedMs, LEASE_PERIODS_MAX * leaseMs, nowMs)) this.#release(lease);
      }
    }
  }

  #release(lease: RemovedLease): void {
    const leases = this.#byWorker.get(lease.worker)!;
    leases.delete(lease);
    if (leases.size === 0) this.#byWorker.delete(lease.worker);
    lease.release();
  }
}

export function isIn({ offset, grant }: GrantedJob, ranges: readonly JobRange[]): boolean {
  return ranges.some((range) => range.grant === grant && range.first <= offset && offset <= range.last);
}
