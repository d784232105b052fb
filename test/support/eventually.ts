/**
 * Waits for conditions and promises. `timeoutMs` applies on virtual time, in the long suite and in scripts. In other
 * real-time tests it would race the machine, so there only the test timeout ends a wait: see hang-detector.ts.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import * as timed from '../../src/tools/crash-lab/eventually.ts';

export interface Wait {
  readonly describe: () => string;
  readonly reject: (error: Error) => void;
}

let pending: Set<Wait> | undefined;

/** Turns deadlines off. Returns the live set of pending waits, which the caller must end if a test hangs. */
export function disableDeadlines(): ReadonlySet<Wait> {
  pending ??= new Set();
  return pending;
}

export function hasDeadlines(): boolean {
  return pending === undefined;
}

/** Calls `check` until it returns a value other than undefined and false. Errors of `check` are retried as well. */
export function eventually<T>(
  check: () => Promise<T | undefined | false> | T | undefined | false,
  options: timed.EventuallyOptions,
): Promise<T> {
  if (pending === undefined) return timed.eventually(check, options);
  const { what, pollMs = 20 } = options;
  const ended = new AbortController();
  let last: unknown;
  const poll = async (): Promise<T> => {
    for (;;) {
      try {
        const result = await check();
        if (result !== undefined && result !== false) return result;
        last = result;
      } catch (error) {
        last = error;
      }
      await sleep(pollMs, undefined, { signal: ended.signal });
    }
  };
  return track(pending, poll(), () => `${what}; last result: ${last}`).finally(() => ended.abort());
}

/** Waits for `promise`, and names it if it never settles. */
export function within<T>(promise: Promise<T>, options: Omit<timed.EventuallyOptions, 'pollMs'>): Promise<T> {
  const { what, timeoutMs = 15_000 } = options;
  return pending === undefined ? timed.within(promise, { what, timeoutMs }) : track(pending, promise, () => what);
}

function track<T>(waits: Set<Wait>, promise: Promise<T>, describe: () => string): Promise<T> {
  let wait: Wait;
  return new Promise<T>((resolve, reject) => {
    wait = { describe, reject };
    waits.add(wait);
    promise.then(resolve, reject);
  }).finally(() => waits.delete(wait));
}
