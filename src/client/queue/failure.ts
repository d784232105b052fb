/** Chooses the settlement of a job whose handler or step has thrown. Applications can throw anything. */
import { captureError, summarizeError } from '../../base/error-info.ts';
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

/** The thrown value if it is an Error, and otherwise an Error that describes it. */
export function asError(thrown: unknown): Error {
  return isInstance(thrown, Error) ? thrown : new Error(textOf(thrown), { cause: thrown });
}

function isInstance(thrown: unknown, type: new (message: string) => Error): thrown is Error {
  try {
    return thrown instanceof type;
  } catch {
    // A revoked proxy has no prototype to compare.
    return false;
  }
}
