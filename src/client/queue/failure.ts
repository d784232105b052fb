/** Chooses the settlement of a job whose handler or step has thrown. Applications can throw anything. */
import { captureError, summarizeError } from '../../base/error-info.ts';
import type { JobSettlement } from '../../protocol/index.ts';
import { Reject } from './job.ts';

export function settlementOfFailure(thrown: unknown): Pick<JobSettlement, 'how' | 'reason'> {
  const error = captureError(thrown);
  // instanceof is not enough, because the class may come from another copy of this package.
  if (!(thrown instanceof Reject) && error.name !== 'Reject') return { how: 'retry', reason: summarizeError(error) };
  // The application has worded this reason, and may match it in dead letters.
  return { how: 'reject', reason: error.message || summarizeError(error) };
}

/** Describes any thrown value in one string. */
export function textOf(thrown: unknown): string {
  return summarizeError(captureError(thrown));
}
