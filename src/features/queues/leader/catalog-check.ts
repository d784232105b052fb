/**
 * A node can lead a partition while its catalog lags behind what earlier leaders of that partition have acted on. A
 * queue that only one of the two has may then be new or deleted. So the leader opens and closes queues only after its
 * catalog has caught up once in its term.
 */
import { Background } from '../../../base/background.ts';
import type { Context } from '../../../broker/feature.ts';

type CheckContext = Pick<Context, 'env' | 'levels'>;

export class CatalogCheck {
  readonly #context: CheckContext;
  readonly #onPassed: () => void;
  readonly #background: Background;
  #hasPassed = false;

  constructor(context: CheckContext, onPassed: () => void) {
    this.#context = context;
    this.#onPassed = onPassed;
    this.#background = new Background(context.env.logger, 'changes of queues wait until the catalog is up to date');
  }

  /** Whether the catalog has caught up. If that is not known yet, this starts a check. */
  poll(): boolean {
    if (!this.#hasPassed) this.#background.run(() => this.#check());
    return this.#hasPassed;
  }

  async #check(): Promise<void> {
    await this.#context.levels.catchUpWithCatalog();
    this.#hasPassed = true;
    this.#onPassed();
  }
}
