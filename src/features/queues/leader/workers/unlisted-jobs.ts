/**
 * The jobs that are leased to a worker, but missing from its last request.
 *
 * If the worker reports every job that it has started, these were lost in transit and are simply sent again. Any other
 * worker may have started them, and then crashed or given up. Such a job is sent again at most once. After that its
 * lease is no longer renewed, and expires like that of a silent worker.
 */
import { isSilent } from '../../../../broker/nodes/running-time.ts';
import type { TakenRange } from '../../../../protocol/index.ts';
import type { TakeRequest } from '../../calls.ts';
import { type OpenRecord, offsetsOf } from '../../machine/index.ts';

/** A job may be in transit for one lease period, and the worker may renew its lease without listing it until then. */
export const LEASE_PERIODS_MAX = 2;

/** Jobs by offset. */
export type Leased = ReadonlyMap<number, OpenRecord>;

/** How often an unlisted job is sent again without counting a delivery. */
export type Resend = 'always' | 'once' | 'never';

interface UnlistedJob {
  readonly grant: number;
  /** The running time since which it has been neither listed nor sent. Undefined if it is to be sent. */
  readonly withheldMs: number | undefined;
}

export class UnlistedJobs {
  #jobs = new Map<number, UnlistedJob>();
  /** The grants of the leased jobs that were sent again, by offset. */
  readonly #resent = new Map<number, number>();
  /** The highest grant that the worker had when its last request arrived. */
  #newestGrant = 0;

  get size(): number {
    return this.#jobs.size;
  }

  /** Compares a request with the worker's leases. @returns at most `max` jobs to send again. */
  update(
    leased: Leased,
    { held, settle }: TakeRequest,
    resendOf: (offset: number) => Resend,
    max: number,
    nowMs: number,
  ): TakenRange[] {
    for (const [offset, grant] of this.#resent) if (leased.get(offset)?.grant !== grant) this.#resent.delete(offset);
    const listed = [...held, ...settle];
    const before = this.#jobs;
    if (before.size > 0) this.#jobs = new Map();
    const ranges: { first: number; last: number; grant: number; deliveries: number }[] = [];
    let left = max;
    for (const [offset, { grant, deliveries, losses }] of leased) {
      this.#newestGrant = Math.max(this.#newestGrant, grant);
      if (listed.some((range) => range.first <= offset && offset <= range.last && range.grant === grant)) continue;
      const resend = resendOf(offset);
      const isSent = resend === 'always' || (resend === 'once' && losses === 0 && !this.#resent.has(offset));
      const known = before.get(offset);
      const withheldMs = (known?.grant === grant ? known.withheldMs : undefined) ?? nowMs;
      this.#jobs.set(offset, { grant, withheldMs: isSent ? undefined : withheldMs });
      if (!isSent || left <= 0) continue;
      left -= 1;
      const range = ranges.at(-1);
      if (range?.last === offset - 1 && range.grant === grant && range.deliveries === deliveries) range.last = offset;
      else ranges.push({ first: offset, last: offset, grant, deliveries });
    }
    return ranges.sort((a, b) => a.first - b.first);
  }

  /** Records the jobs that were sent again, which may be fewer than update() has returned. */
  resent(ranges: readonly TakenRange[]): void {
    for (const range of ranges) for (const offset of offsetsOf([range])) this.#resent.set(offset, range.grant);
  }

  /** Whether the last request has listed this job of the worker. */
  wasListed(offset: number, grant: number): boolean {
    return grant <= this.#newestGrant && !this.#jobs.has(offset);
  }

  /** The withheld jobs that the worker can no longer be running. */
  expired(leased: Leased, leaseMs: number, nowMs: number): Leased {
    const expired = new Map<number, OpenRecord>();
    for (const [offset, { grant, withheldMs = nowMs }] of this.#jobs) {
      const record = leased.get(offset);
      const isOver = isSilent(withheldMs, LEASE_PERIODS_MAX * leaseMs, nowMs);
      if (isOver && record?.grant === grant) expired.set(offset, record);
    }
    return expired;
  }
}
