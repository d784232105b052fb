/**
 * Timers of any duration. Those of Node.js and browsers end after 24.8 days at the latest, and a longer one ends at
 * once.
 */
import type { TimerHandle, Timers } from './env.ts';

export const PLATFORM_DELAY_MS_MAX: number = 2 ** 31 - 1;

/** Makes a timer of the platform accept any delay. Infinity: never. */
export function longAfter(after: Timers['after']): Timers['after'] {
  const start: Timers['after'] = (delayMs, fn) => {
    if (delayMs <= PLATFORM_DELAY_MS_MAX) return after(delayMs, fn);
    let timer = after(PLATFORM_DELAY_MS_MAX, () => {
      timer = start(delayMs - PLATFORM_DELAY_MS_MAX, fn);
    });
    return { cancel: () => timer.cancel() };
  };
  return start;
}

/** Makes both one-shot and repeating timers accept any delay. */
export function longTimers(timers: Pick<Timers, 'after' | 'every'>): Pick<Timers, 'after' | 'every'> {
  const after = longAfter(timers.after);
  return {
    after,
    every(periodMs, fn) {
      if (periodMs <= PLATFORM_DELAY_MS_MAX) return timers.every(periodMs, fn);
      let timer: TimerHandle;
      const next = (): void => {
        timer = after(periodMs, () => {
          next();
          fn();
        });
      };
      next();
      return { cancel: () => timer.cancel() };
    },
  };
}
