/** How a client ends its work in order: see Client.drain(). */

/** The time that work has to stop after its signal has aborted. Then others get it. */
export const LAST_WORK_MS = 500;
/** For what is left to send after that. */
export const LAST_REQUESTS_MS = 1_000;

/** Limits for work that takes longer than the application wants to wait. They never abort without a time limit. */
export interface Ending {
  /** The work in hand is to stop. */
  readonly stop: AbortSignal;
  /** Others get what has not stopped. */
  readonly over: AbortSignal;
  /** Whether the application has set a time limit so far. */
  readonly hasLimit: () => boolean;
}

/** A drain() that is registered as a listener gets the listener's argument, such as the name of a signal. */
export function isEnding(value: unknown): value is Ending {
  return typeof (value as Partial<Ending> | null | undefined)?.hasLimit === 'function';
}
