/** Chooses the settlement of a job whose handler or step has thrown. Applications can throw anything. */
import { captureError, isInstance, summarizeError } from '../../base/error-info.ts';
import { Reject } from './job.ts';
import type { HowSettled } from './settlements.ts';

export function settlementOfFailure(thrown: unknown): HowSettled {
  if (isReject(thrown)) return rejectionOf(thrown);
  const error = captureError(thrown);
  return { how: 'retry', reason: summarizeError(error), error };
}

export function isReject(thrown: unknown): boolean {
  // instanceof is not enough, because the class may come from another copy of this package.
  return isInstance(thrown, Reject) || captureError(thrown).name === 'Reject';
}

/** The reason is the error's own message, which applications may match in dead letters. */
export function rejectionOf(thrown: unknown): HowSettled {
  const error = captureError(thrown);
  return { how: 'reject', reason: error.message || summarizeError(error), error };
}

/** Describes any thrown value in one string. */
export function textOf(thrown: unknown): string {
  return summarizeError(captureError(thrown));
}
