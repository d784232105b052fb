/**
 * Keeps the batches of a mirror or restore out of a copy that has been promoted. See promotion.ts.
 *
 * Invariant: a leader takes such a batch only after it has confirmed its catalog in its current term. A promotion's
 * fence is committed before any leader reports a final tail, so every later leader knows the fence.
 */
import type { Partition } from '../partition/index.ts';
import { type CatalogContext, expectCurrentCatalog } from './catalog-sync.ts';

interface Confirmation {
  readonly term: number;
  /** Undefined once the catalog is confirmed. */
  pending: Promise<void> | undefined;
}

export class CopyTerms {
  readonly #context: CatalogContext;
  readonly #confirmations = new WeakMap<Partition, Confirmation>();

  constructor(context: CatalogContext) {
    this.#context = context;
  }

  /**
   * Returns undefined if the leader may take a copied batch now. Otherwise the batch must be checked again when the
   * promise resolves. The promise rejects with NO_LEADER if the catalog has no majority.
   */
  pending(partition: Partition): Promise<void> | undefined {
    const known = this.#confirmations.get(partition);
    if (known?.term === partition.term) return known.pending;
    const confirmation: Confirmation = { term: partition.term, pending: undefined };
    this.#confirmations.set(partition, confirmation);
    confirmation.pending = expectCurrentCatalog(this.#context).then(
      () => {
        confirmation.pending = undefined;
      },
      (error: unknown) => {
        this.#confirmations.delete(partition);
        throw error;
      },
    );
    return confirmation.pending;
  }
}
