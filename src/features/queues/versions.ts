/**
 * Conditional changes of a queue's settings. A `set-queue` entry replaces all settings, so the node that builds it
 * names the version it has read, and the catalog's leader appends the entry only if that version is still current.
 *
 * The leader has one change per queue in flight and has applied all earlier ones, so nothing can come between the
 * comparison and the entry. The entries themselves are those of every release. A leader of 0.3.0 or older ignores the
 * condition.
 */
import type { AnswerOf } from '../../cluster/index.ts';
import { type Catalog, type CatalogCommand, type CatalogTopic, queueInOrder } from '../../machines/index.ts';
import type { Partition } from '../../partition/index.ts';
import { LogError } from '../../protocol/index.ts';
import { queueIn } from './settings.ts';

type QueueChange = Extract<CatalogCommand, { kind: 'set-queue' | 'delete-queue' }>;

export function isQueueChange(command: CatalogCommand): command is QueueChange {
  return command.kind === 'set-queue' || command.kind === 'delete-queue';
}

/** Identifies the topic and the settings of its queue, or that it has none of this name. */
export function queueVersionOf(topic: CatalogTopic, name: string): string {
  const queue = queueIn(topic, name);
  return JSON.stringify([topic.id, queue && queueInOrder(queue)]);
}

export class QueueChanges {
  /** The last change of each queue that has one in flight. */
  readonly #last = new Map<string, Promise<unknown>>();

  /**
   * Appends the command after the earlier changes of its queue. If the version differs, the outcome is 'changed', with
   * the index that the caller has to apply before it reads the queue again.
   */
  inOrder(
    leader: { readonly partition: Partition; readonly catalog: Catalog },
    command: QueueChange,
    ifVersion: string | undefined,
    append: () => Promise<AnswerOf<'catalog'>>,
  ): Promise<AnswerOf<'catalog'>> {
    const name = command.kind === 'set-queue' ? command.queue.name : command.name;
    const key = `${command.topic} ${name}`;
    const change = async (): Promise<AnswerOf<'catalog'>> => {
      if (!leader.partition.isReadyLeader) throw new LogError('NOT_LEADER');
      const topic = leader.catalog.topic(command.topic);
      if (ifVersion === undefined || (topic && queueVersionOf(topic, name)) === ifVersion) return await append();
      return { outcome: 'changed', index: leader.partition.reads.appliedIndex };
    };
    const changed = (this.#last.get(key) ?? Promise.resolve()).then(change, change).finally(() => {
      if (this.#last.get(key) === changed) this.#last.delete(key);
    });
    this.#last.set(key, changed);
    return changed;
  }
}
