/**
 * A node can lead a partition while its catalog lags behind what earlier leaders of that partition have acted on. A
 * queue that only one of the two has may then be new or deleted. So the leader opens and closes queues only after its
 * catalog has caught up once in its term.
 */
import { Background } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import { CATALOG_GROUP } from '../../machines/index.ts';
import { waitApplied } from '../../node/index.ts';

type CheckContext = Pick<Context, 'env' | 'host' | 'levels'>;

/** The longest wait for the catalog's leader, and for this node to catch up with it. */
const WAIT_MS = 1_000;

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
    const { env, host, levels } = this.#context;
    const { index } = await levels.requestReadIndex(CATALOG_GROUP, WAIT_MS);
    const catalog = host.get(CATALOG_GROUP);
    if (catalog === undefined) return;
    await waitApplied(env.timers, catalog, index, WAIT_MS);
    this.#hasPassed = catalog.reads.appliedIndex >= index;
    if (this.#hasPassed) this.#onPassed();
  }
}
