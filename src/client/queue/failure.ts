/** Chooses the settlement of a job whose handler or step has thrown. Applications can throw anything. */
import { type JobSettlement, shown } from '../../protocol/index.ts';
import { Reject } from './job.ts';

export function settlementOfFailure(error: unknown): Pick<JobSettlement, 'how' | 'reason'> {
  // instanceof is not enough, because the class may come from another copy of this package.
  const isReject = error instanceof Reject || (error as Error | undefined)?.name === 'Reject';
  return { how: isReject ? 'reject' : 'retry', reason: error instanceof Error ? error.message : textOf(error) };
}

/** Describes a thrown value, even one that cannot be converted to a string. */
export function textOf(thrown: unknown): string {
  try {
    return String(thrown);
  } catch {
    return shown(thrown);
  }
}
