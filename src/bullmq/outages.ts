/** Waits through outages, for the calls whose failure would cost a job an attempt. */
import { sleep } from '../base/sleep.ts';
import { LogError } from '../client/index.ts';
import { type Report, timers } from './timing.ts';

export const RETRY_MS = 1_000;

/** Repeats a call until it succeeds, fails for good, or the signal aborts. */
export async function persist<T>(signal: AbortSignal, call: () => Promise<T>, report?: Report): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!LogError.is(error) || !error.retriable) throw error;
      if (!signal.aborted) report?.(error);
      await sleep(timers, RETRY_MS, signal);
      if (signal.aborted) throw error;
    }
  }
}
