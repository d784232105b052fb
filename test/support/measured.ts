/**
 * Retries for tests of the long suite that measure real time. A shared machine sometimes stalls, and the kernel counts
 * that as work, whereas slow code is slow in every attempt. Any other failure is final.
 */

/** The message of an assertion that may be retried: `expect(ms, TIMING)`. Put it after all other assertions. */
export const TIMING = 'measured time';

interface Retried {
  readonly retry: { readonly count: number; readonly condition: RegExp };
}

export const MEASURED: Retried = { retry: { count: 2, condition: new RegExp(`^${TIMING}`) } };

/** Retries the missed deadlines of a third-party suite, whose assertions we cannot label. */
export const WITH_DEADLINES: Retried = { retry: { count: 2, condition: /^Test timed out|operation was aborted/ } };
