/** Classifies the errors that fail only one part of a backup. */
import { type ErrorCode, LogError } from '../../protocol/index.ts';

/** Whether an error is caused by one partition rather than by the request, so that the others can be saved. */
export function isPartitionError(error: unknown): error is LogError {
  return LogError.is(error) && (error.retriable || error.code === 'STORAGE_CORRUPT');
}

export function isRefusal(error: unknown, ...codes: readonly ErrorCode[]): error is LogError {
  return LogError.is(error) && codes.includes(error.code);
}

/** A handler for catch() that turns these refusals into undefined. */
export function ignoring(...codes: readonly ErrorCode[]): (error: unknown) => undefined {
  return (error) => {
    if (!isRefusal(error, ...codes)) throw error;
    return undefined;
  };
}
