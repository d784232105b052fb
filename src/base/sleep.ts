import type { Timers } from './env.ts';

/** Resolves after `delayMs`, or as soon as `signal` aborts. It never rejects. */
export function sleep(timers: Pick<Timers, 'after'>, delayMs: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', wake);
      resolve();
    };
    const timer = timers.after(delayMs, wake);
    signal?.addEventListener('abort', wake);
  });
}
