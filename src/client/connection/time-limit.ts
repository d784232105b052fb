/**
 * Timer for a response. A stall of this process (a long computation, a breakpoint) must not use up the time limit,
 * because no message can be read during it. So the limit is divided into steps, and a stall uses up only one.
 */
import type { TimerHandle, Timers } from '../../base/env.ts';

const STEPS = 8;

/** Calls `fn` after `limitMs`. */
export function startTimeLimit(timers: Timers, limitMs: number, fn: () => void): TimerHandle {
  let left = STEPS;
  let timer: TimerHandle;
  const step = (): void => {
    if (left === 0) {
      fn();
      return;
    }
    left--;
    timer = timers.after(limitMs / STEPS, step);
  };
  step();
  return { cancel: () => timer.cancel() };
}
