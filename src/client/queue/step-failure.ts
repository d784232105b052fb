/**
 * The entry that stores the error of a step. It has no field `step`, which stands for a result. It always contains an
 * Error, which a worker of 0.11.0 cannot decode: that worker fails its attempt instead of running the step again.
 */
import { captureError } from '../../base/error-info.ts';
import { LogError } from '../../protocol/index.ts';
import { Reject } from './job.ts';
import { encodeStored } from './stored-value.ts';

export interface FailureEntry {
  /** The name of the step. */
  readonly failed: string;
  /** The entry may be stored after later outcomes, so it has its own position. See steps.ts. */
  readonly position: number;
  /** The thrown value is the `cause`. */
  readonly error: Error;
}

/** A larger error keeps only what a dead letter keeps of it. */
const ENTRY_BYTES_MAX = 64 * 1024;

export function encodeFailure(failed: string, position: number, thrown: unknown): Uint8Array {
  const encode = (cause: unknown): Uint8Array => {
    const error = new Error('', { cause });
    error.stack = '';
    return encodeStored({ failed, position, error } satisfies FailureEntry);
  };
  const summary = (): Uint8Array => encode(Object.assign(new Error(), captureError(thrown)));
  try {
    const entry = encode(thrown);
    return entry.length <= ENTRY_BYTES_MAX ? entry : summary();
  } catch {
    // A getter of the error has thrown.
    return summary();
  }
}

/** The thrown value of a decoded entry. The errors of this package get their class again. */
export function thrownIn({ error: { cause } }: FailureEntry): unknown {
  if (!(cause instanceof Error)) return cause;
  if (cause.name === 'LogError') return Object.setPrototypeOf(cause, LogError.prototype);
  return cause.name === 'Reject' ? Object.setPrototypeOf(cause, Reject.prototype) : cause;
}
