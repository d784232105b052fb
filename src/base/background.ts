/**
 * Work that no caller waits for. A LogError is an expected failure, and a later tick starts the work again, on this
 * node or on the next leader. Any other error is a bug: it is rethrown, which ends the process.
 */
import { LogError } from '../protocol/index.ts';
import type { LogFields, Logger } from './env.ts';

/** Returns a rejection handler that passes a LogError to `handle` and rethrows any other error. */
export function onLogError<T>(handle: (error: LogError) => T): (error: unknown) => T {
  return (error) => {
    if (!LogError.is(error)) throw error;
    return handle(error);
  };
}

/** Runs one task at a time. */
export class Background {
  readonly #logger: Pick<Logger, 'debug'>;
  readonly #failureMessage: string;
  #isBusy = false;

  /** @param failureMessage Logged at debug level when a task fails. */
  constructor(logger: Pick<Logger, 'debug'>, failureMessage: string) {
    this.#logger = logger;
    this.#failureMessage = failureMessage;
  }

  get isBusy(): boolean {
    return this.#isBusy;
  }

  /**
   * Starts the task, unless the previous one is still running.
   * @param fields Added to the log line of a failure.
   */
  run(task: () => Promise<unknown>, fields?: LogFields): void {
    if (this.#isBusy) return;
    this.#isBusy = true;
    void task()
      .catch(onLogError((error) => this.#logger.debug({ err: error, ...fields }, this.#failureMessage)))
      .finally(() => {
        this.#isBusy = false;
      });
  }
}
