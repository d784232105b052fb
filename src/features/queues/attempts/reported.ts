/** Turns what a queue's leader learns into failed attempts: the settlements of workers, and expired leases. */
import { captureError } from '../../../base/error-info.ts';
import type { JobSettlement } from '../../../protocol/index.ts';
import { isGivenUp } from '../jobs/intents.ts';
import { type OffsetRange, offsetsOf, type Queue } from '../machine/index.ts';
import { bounded, type PackedError, pack } from './packed-error.ts';
import type { JobAttempt } from './records.ts';

export interface Reporter {
  /** The worker's name, or its id if it has none. */
  readonly worker: string;
  readonly timeMs: number;
}

const LEASE_EXPIRED: PackedError = pack({
  name: 'LeaseExpired',
  message: 'The worker was silent for longer than holdMs: it crashed, was blocked or lost its connection.',
});

/** The attempts that these settlements end as failures. A settlement that will have no effect reports none. */
export function reportedAttempts(
  state: Queue | undefined,
  settlements: readonly JobSettlement[],
  reporter: Reporter,
): readonly JobAttempt[] {
  const base = settlements.find(({ error, errorTail }) => error !== undefined && !errorTail)?.error ?? '';
  return settlements.flatMap((settlement) => {
    const { how, grant } = settlement;
    if ((how !== 'retry' && how !== 'reject') || settlement.discards === true) return [];
    const isExpired = isGivenUp(settlement);
    const report = isExpired ? `${grant} expired` : `${grant}`;
    let error = isExpired ? LEASE_EXPIRED : undefined;
    return offsetsOf([settlement]).flatMap((offset) => {
      const job = state?.find(offset);
      if (job?.grant !== grant || job.reason !== undefined) return [];
      // A rejection still takes effect after the lease has expired.
      if (job.worker === undefined && how === 'retry') return [];
      error ??= errorOf(settlement, base);
      return [{ offset, report, ...reporter, delivery: job.deliveries, error }];
    });
  });
}

/** The attempts that end when the lease of a worker expires. @param prefetched The jobs that it had not started. */
export function expiredAttempts(
  leased: ReturnType<Queue['leasedBy']>,
  prefetched: readonly OffsetRange[],
  reporter: Reporter,
): readonly JobAttempt[] {
  const notStarted = new Set(offsetsOf(prefetched));
  return [...leased]
    .filter(([offset]) => !notStarted.has(offset))
    .map(([offset, { grant, deliveries }]) => {
      return { offset, report: `${grant} expired`, ...reporter, delivery: deliveries, error: LEASE_EXPIRED };
    });
}

/** Calls of retry() and reject() send only a reason. */
function errorOf({ how, reason, error, errorTail = 0 }: JobSettlement, base: string): PackedError {
  if (error !== undefined) return bounded({ head: error, base, tailChars: errorTail });
  return pack(captureError({ name: how === 'reject' ? 'Reject' : 'Error', message: reason || 'no reason was given' }));
}
