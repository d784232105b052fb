/** Warns of an application's callback that does not return, where the client has to wait for it without a limit. */
import type { Platform } from '../connection/platform.ts';
import { isPromise } from '../records/schema.ts';

const SLOW_MS = 60_000;

/**
 * @param callback Names the callback and what waits for it.
 * @returns the callback's result.
 */
export function warnIfSlow<T>(platform: Pick<Platform, 'timers' | 'warn'>, callback: string, result: T): T {
  if (!isPromise(result)) return result;
  // Unlike after(), every() does not keep the process alive.
  const timer = platform.timers.every(SLOW_MS, () => {
    timer.cancel();
    platform.warn(`logdrive: Still waiting after ${SLOW_MS / 1_000} s for ${callback}.`);
  });
  const end = (): void => timer.cancel();
  result.then(end, end);
  return result;
}
