import type { Logger } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';

/** Work without a caller, one piece at a time. What fails is found again at the next tick, here or on the next
 *  leader. */
export class Background {
  readonly #logger: Logger;
  #isBusy = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Does nothing while earlier work is under way. */
  run(work: () => Promise<void>): void {
    if (this.#isBusy) return;
    this.#isBusy = true;
    work()
      .catch((error: unknown) => {
        // Any other error is a broken invariant.
        if (!LogError.is(error)) throw error;
        this.#logger.debug({ err: error }, 'changing a consumer group failed; retrying');
      })
      .finally(() => {
        this.#isBusy = false;
      });
  }
}
