import type { Timers } from './env.ts';
import { wait } from './waits.ts';

/** Resolves after `delayMs`, or as soon as `signal` aborts. It never rejects. */
export function sleep(timers: Pick<Timers, 'after'>, delayMs: number, signal?: AbortSignal): Promise<void> {
  return wait(timers, delayMs, () => undefined, signal);
}
