/** Keeps the async context of one callback, such as the tenant that a handler has set, from reaching the next call. */
import type { Platform } from '../connection/platform.ts';

/** Returns a function whose every call starts in the async context in which this function was called. */
export function inCurrentContext<Args extends unknown[], Result>(
  { captureContext }: Pick<Platform, 'captureContext'>,
  callback: (...args: Args) => Result,
): (...args: Args) => Result {
  const enter = captureContext?.();
  return enter === undefined ? callback : (...args) => enter(() => callback(...args));
}
