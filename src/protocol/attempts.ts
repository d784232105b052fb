/** The failed attempts of jobs, and the form in which a thrown value is sent and stored. */

/** A thrown value as JSON. A string that was cut says so in its middle. */
export interface ErrorInfo {
  readonly name: string;
  readonly message: string;
  /** The error's own code, such as `ECONNREFUSED`. */
  readonly code?: string | undefined;
  /** The stack or traceback, as the worker's runtime wrote it. */
  readonly stack?: string | undefined;
  readonly cause?: ErrorInfo | undefined;
  /** The members of an `AggregateError`. */
  readonly errors?: readonly ErrorInfo[] | undefined;
  /** Set if a string of this error was cut, or if its cause or some of its members were left out. */
  readonly truncated?: true | undefined;
}

export interface FailedAttempt {
  /** When the cluster learned of the failure, in ms since the epoch. */
  readonly timeMs: number;
  /** The number of the delivery. It starts at 1 again after a redrive. */
  readonly delivery: number;
  /** The worker's name, or its id if it has none. */
  readonly worker: string;
  /** The error has the name `LeaseExpired` if the worker went silent. */
  readonly error: ErrorInfo;
}

export interface JobAttempts {
  /** The latest failed attempts, oldest first. */
  readonly attempts: readonly FailedAttempt[];
  /** Set if the list has reached its limit, so that earlier attempts may be missing. */
  readonly hasEarlierAttempts?: true | undefined;
}
