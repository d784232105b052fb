/**
 * The result of a job reaches the steps topic shortly after the job is settled. The saved steps may end at their tails
 * before the export (steps.ts), so the results that were acknowledged before the backup must have arrived by then, or
 * else still be pending in the exported state.
 */
import type { Client } from '../../src/client/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { Lookups } from '../copy/lookups.ts';
import { ignoring } from '../copy/refusal.ts';
import { exportState, type Gap, isQueueItem, pendingHistoryIn, type StateItem } from '../state/index.ts';

export class PendingHistory {
  /** The jobs whose history is not known to be in the backup, by topic. */
  readonly #jobs = new Map<string, Set<string>>();
  #unread: readonly Gap[] = [];

  /** Exports the queues with history once in advance, which makes their leaders wait briefly for pending writes. */
  async flush(client: Client, lookups: Lookups, topics: readonly string[]): Promise<void> {
    await concurrently(topics, async (topic) => {
      // The export proper reports these refusals.
      const listed = await lookups.run('listQueues', { topic }).catch(ignoring('TOPIC_NOT_FOUND', 'FORBIDDEN'));
      if (listed?.queues.some(({ history }) => history === true)) this.#jobs.set(topic, new Set());
    });
    if (this.#jobs.size === 0) return;
    const gaps = await exportState({ client, topics: [...this.#jobs.keys()], isKnown: () => true }, async (items) => {
      for (const item of items) for (const job of pendingHistoryIn(item)) this.#jobs.get(item.topic)!.add(job);
    });
    this.#unread = gaps.filter(isQueueItem);
  }

  noteSaved(item: StateItem): void {
    for (const job of pendingHistoryIn(item)) this.#jobs.get(item.topic)?.delete(job);
  }

  /** The topics whose state must be exported again, with later tails of their steps. */
  get gaps(): readonly Gap[] {
    const error = new LogError('NOT_YET', 'The history of finished jobs was written too late to be saved.');
    const late = [...this.#jobs].filter(([, jobs]) => jobs.size > 0);
    return [...this.#unread, ...late.map(([topic]) => ({ feature: 'steps', topic, what: `${topic}: results`, error }))];
  }
}
