/**
 * Stores in the catalog which append times a copy could not keep, so that reads by these times are refused. That
 * happens if its log is already past the time of a copied batch, as in a topic that has run on before a failback.
 *
 * The batch is appended first, because a copy must not wait for the catalog. If this node dies before the catalog has
 * the period, the next leader reports only the batches that it appends itself.
 */
import { Background } from '../base/background.ts';
import type { CatalogCommand } from '../machines/index.ts';
import type { NodeContext } from '../node/index.ts';
import { covers, joined } from '../protocol/copied-times.ts';
import type { Period } from '../protocol/index.ts';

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

  note(groupId: number, period: Period): void {
    const topic = this.#parts.host.catalog.topicOfGroup(groupId);
    if (topic === undefined || topic.timelines?.some(({ untimed }) => covers(untimed, period))) return;
    this.#pending.set(topic.id, joined(this.#pending.get(topic.id), period));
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
