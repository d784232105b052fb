/** Waits for conditions and promises with a timeout. The error names the condition and the last value. */
import { setTimeout as sleep } from 'node:timers/promises';

export interface EventuallyOptions {
  /** The condition, for the error message. */
  readonly what: string;
  readonly timeoutMs?: number;
  readonly pollMs?: number;
}

/** Calls `check` until it returns a value other than undefined and false. Errors of `check` are retried as well. */
export async function eventually<T>(
  check: () => Promise<T | undefined | false> | T | undefined | false,
  options: EventuallyOptions,
): Promise<T> {
  const { what, timeoutMs = 15_000, pollMs = 20 } = options;
  const deadline = performance.now() + timeoutMs;
  let last: unknown;
  do {
    try {
      const result = await check();
      if (result !== undefined && result !== false) return result;
      last = result;
    } catch (error) {
      last = error;
    }
    await sleep(pollMs);
  } while (performance.now() < deadline);
  throw new Error(`timeout after ${timeoutMs} ms waiting for ${what}; last result: ${last}`, { cause: last });
}

/** Rejects if `promise` does not settle in time. The operation itself is not cancelled. */
export async function within<T>(
  promise: Promise<T>,
  options: { readonly what: string; readonly timeoutMs: number },
): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(
      () => reject(new Error(`timeout after ${options.timeoutMs} ms waiting for ${options.what}`)),
      options.timeoutMs,
    );
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}
