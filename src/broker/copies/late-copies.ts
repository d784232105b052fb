/**
 * Stores in the catalog which append times a copy could not keep, so that reads by these times are refused. That
 * happens if its log is already past the time of a copied batch, as in a topic that has run on before a failback.
 *
 * Invariant: the catalog has the period before a log has the batch, because the log does not keep the original time.
 * Until then the batch is refused, and its sender retries. A crash in between leaves at most a period without a batch.
 */
import { Background } from '../../base/background.ts';
import type { CatalogCommand } from '../../machines/index.ts';
import type { NodeContext } from '../../node/index.ts';
import { covers, joined } from '../../protocol/copied-times.ts';
import type { Period } from '../../protocol/index.ts';

export interface LateCopiesParts extends Pick<NodeContext, 'env' | 'host'> {
  change(command: CatalogCommand): Promise<unknown>;
}

export class LateCopies {
  readonly #parts: LateCopiesParts;
  readonly #storing: Background;
  /** The periods that the catalog lacks, by topic id. */
  readonly #pending = new Map<number, Period>();

  constructor(parts: LateCopiesParts) {
    this.#parts = parts;
    this.#storing = new Background(parts.env.logger, 'the lost append times of a copy wait for the catalog');
  }

  /** Whether the catalog has the period. If not, the next tick stores it. */
  admit(groupId: number, period: Period): boolean {
    const topic = this.#parts.host.catalog.topicOfGroup(groupId);
    if (topic === undefined || topic.timelines?.some(({ untimed }) => covers(untimed, period))) return true;
    this.#pending.set(topic.id, joined(this.#pending.get(topic.id), period));
    return false;
  }

  tick(): void {
    if (this.#pending.size > 0) this.#storing.run(() => this.#store());
  }

  async #store(): Promise<void> {
    for (const [topicId, period] of this.#pending) {
      await this.#parts.change({ kind: 'lose-times', topicId, ...period });
      if (this.#pending.get(topicId) === period) this.#pending.delete(topicId);
    }
  }
}
