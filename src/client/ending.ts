/** How a client shuts down gracefully: see Client.drain(). */

/** The time that work has to stop after its signal has aborted. Then other processes take it over. */
export const LAST_WORK_MS = 500;
/** The time for the requests that remain to be sent after that. */
export const LAST_REQUESTS_MS = 1_000;

/** Limits for work that takes longer than the application wants to wait. They never abort without a time limit. */
export interface Ending {
  /** Aborts when the work in flight must stop. */
  readonly stop: AbortSignal;
  /** Aborts when work that has not stopped is handed over to other processes. */
  readonly over: AbortSignal;
  /** Whether the application has set a time limit so far. */
  readonly hasLimit: () => boolean;
}

/** A drain() that is registered as a listener gets the listener's argument, such as the name of a signal. */
export function isEnding(value: unknown): value is Ending {
  return typeof (value as Partial<Ending> | null | undefined)?.hasLimit === 'function';
}
