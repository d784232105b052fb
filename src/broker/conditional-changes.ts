/**
 * Conditional changes of the catalog. A node that builds a command from what it has read names the version it has read,
 * and the catalog's leader appends the entry only if that version is still current.
 *
 * The leader has one change per key in flight and has applied all earlier ones, so none of them can come between the
 * comparison and the entry. The entries themselves are those of every release. A leader of 0.3.0 or older ignores the
 * condition.
 */
import type { AnswerOf } from '../cluster/index.ts';
import { LogError } from '../protocol/index.ts';
import type { CatalogChange } from './topic-leader.ts';

export class ConditionalChanges {
  /** The last change of each key that has one in flight. */
  readonly #last = new Map<string, Promise<unknown>>();

  /**
   * Appends the command after the earlier changes of `key`. If the version differs, the outcome is 'changed', with the
   * index that the caller has to apply before it reads the catalog again.
   */
  inOrder(
    key: string,
    { partition, ifVersion, append }: CatalogChange,
    currentVersion: () => string | undefined,
  ): Promise<AnswerOf<'catalog'>> {
    const change = async (): Promise<AnswerOf<'catalog'>> => {
      if (!partition.isReadyLeader) throw new LogError('NOT_LEADER');
      if (ifVersion === undefined || currentVersion() === ifVersion) return await append();
      return { outcome: 'changed', index: partition.reads.appliedIndex };
    };
    const changed = (this.#last.get(key) ?? Promise.resolve()).then(change, change).finally(() => {
      if (this.#last.get(key) === changed) this.#last.delete(key);
    });
    this.#last.set(key, changed);
    return changed;
  }
}
