/**
 * The entry that stores the error of a step. It has no field `step`, which stands for a result. It always contains an
 * Error, which a worker of 0.11.0 cannot decode: that worker fails its attempt instead of running the step again.
 */
import { captureError } from '../../base/error-info.ts';
import { decodeStored, encodeStored } from './stored-value.ts';

export interface FailureEntry {
  /** The name of the step. */
  readonly failed: string;
  /** The entry may be stored after later outcomes, so it has its own position. See steps.ts. */
  readonly position: number;
  /** The call that the handler made next, which may have stored nothing. See retracing.ts. */
  readonly next: string;
  /** See ErrorCopy. */
  readonly isPartial: boolean;
  /** The thrown value is the `cause`. */
  readonly error: Error;
}

/** What later attempts get in place of a thrown value. */
export interface ErrorCopy {
  readonly copy: unknown;
  /** Whether the copy lacks a class or a field of the thrown value. */
  readonly isPartial: boolean;
}

/** A larger error keeps only what a dead letter keeps of it. */
const ERROR_BYTES_MAX = 64 * 1024;

export function encodeFailure(fields: Omit<FailureEntry, 'error'>, thrown: unknown): Uint8Array {
  return encodeStored({ ...fields, error: wrapped(thrown) } satisfies FailureEntry);
}

export function copyOfThrown(thrown: unknown): ErrorCopy {
  const summary = (): ErrorCopy => ({ copy: Object.assign(new Error(), captureError(thrown)), isPartial: true });
  try {
    const bytes = encodeStored({ error: wrapped(thrown) });
    if (bytes.length > ERROR_BYTES_MAX) return summary();
    const copy = (decodeStored(bytes) as FailureEntry).error.cause;
    return { copy, isPartial: isPartial(copy, thrown) };
  } catch {
    // A getter of the error has thrown.
    return summary();
  }
}

/** Classes are compared by name, because a test runner may have a second realm. */
function isPartial(copy: unknown, original: unknown): boolean {
  if (typeof copy !== 'object' || copy === null) return !Object.is(copy, original);
  const whole = original as object;
  if (copy.constructor?.name !== whole.constructor?.name) return true;
  const names = new Set([...Object.keys(whole), 'cause', 'errors']);
  return [...names].some((name) => isPartial(Reflect.get(copy, name), Reflect.get(whole, name)));
}

function wrapped(cause: unknown): Error {
  return Object.assign(new Error('', { cause }), { stack: '' });
}
