/** Waits with a time limit. Each one leaves no timer and no listener behind. */
import type { Timers } from './env.ts';

type Delays = Pick<Timers, 'after'>;

/**
 * Resolves when `wake` is called, after `waitMs`, or when `signal` aborts. It never rejects.
 * @param watch Arranges the call of `wake`, and returns a function that undoes that.
 */
export function wait(
  timers: Delays,
  waitMs: number,
  watch: (wake: () => void) => (() => void) | undefined,
  signal?: AbortSignal,
): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    let unwatch: (() => void) | undefined;
    const wake = (): void => {
      timer.cancel();
      unwatch?.();
      signal?.removeEventListener('abort', wake);
      resolve();
    };
    const timer = timers.after(waitMs, wake);
    signal?.addEventListener('abort', wake);
    // watch() comes last, because it may call back at once.
    unwatch = watch(wake);
  });
}

/** Returns the result of the promise, or `fallback` after `delayMs`. The work behind the promise continues. */
export function orAfter<T, const F>(timers: Delays, delayMs: number, promise: Promise<T>, fallback: F): Promise<T | F> {
  return settled<T | F>(timers, delayMs, promise, (resolve) => resolve(fallback));
}

/** Like orAfter(), but rejects with `late()`. */
export function withDeadline<T>(timers: Delays, delayMs: number, promise: Promise<T>, late: () => Error): Promise<T> {
  return settled(timers, delayMs, promise, (_, reject) => reject(late()));
}

/** Resolves at the end of this event-loop tick, after the input that is already waiting has been handled. */
export function endOfTick(timers: Pick<Timers, 'soon'>): Promise<void> {
  return new Promise((resolve) => timers.soon(resolve));
}

function settled<T>(
  timers: Delays,
  delayMs: number,
  promise: Promise<T>,
  onLate: (resolve: (value: T) => void, reject: (error: Error) => void) => void,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = timers.after(delayMs, () => onLate(resolve, reject));
    promise.then(
      (value) => {
        timer.cancel();
        resolve(value);
      },
      (error: unknown) => {
        timer.cancel();
        reject(error);
      },
    );
  });
}
