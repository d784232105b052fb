/**
 * The result of a job reaches the steps topic shortly after the job is settled. The saved steps may end at their tails
 * before the export (steps.ts), so a result that is written between those tails and the export would be in neither.
 * The saved state therefore also carries the history that was pending before the tails were read. A restore may append
 * such history twice, which its readers accept.
 */
import type { Client } from '../../client/index.ts';
import { type FinishedJobs, LogError } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { Lookups } from '../copy/lookups.ts';
import { ignoring } from '../copy/refusal.ts';
import {
  exportState,
  type Gap,
  isQueueItem,
  isRestorable,
  pendingHistoryIn,
  type StateItem,
  withPendingHistory,
} from '../state/index.ts';

export class PendingHistory {
  /** The history that was pending, by the name of its item. */
  readonly #rows = new Map<string, readonly FinishedJobs[]>();
  #gaps: Gap[] = [];

  /** Exports the queues with history once in advance, which makes their leaders wait briefly for pending writes. */
  async flush(client: Client, lookups: Lookups, topics: readonly string[]): Promise<void> {
    const withHistory: string[] = [];
    await concurrently(topics, async (topic) => {
      // The export proper reports these refusals.
      const listed = await lookups.run('listQueues', { topic }).catch(ignoring('TOPIC_NOT_FOUND', 'FORBIDDEN'));
      if (listed?.queues.some(({ history }) => history === true)) withHistory.push(topic);
    });
    if (withHistory.length === 0) return;
    const gaps = await exportState({ client, topics: withHistory, isKnown: () => true }, async (items) => {
      for (const item of items) {
        const rows = pendingHistoryIn(item);
        if (rows.length > 0) this.#rows.set(nameOf(item), rows);
      }
    });
    this.#gaps = gaps.filter(isQueueItem);
  }

  /** Adds the history that has left the state of a partition since flush(). Too much history is a gap. */
  addTo(item: StateItem): StateItem {
    const earlier = this.#rows.get(nameOf(item)) ?? [];
    const rows = pendingHistoryIn(item);
    const pending = new Set(rows.map(idOf));
    const all = [...earlier.filter((row) => !pending.has(idOf(row))), ...rows];
    if (isRestorable(all)) return all.length === rows.length ? item : withPendingHistory(item, all);
    const error = new LogError('NOT_YET', 'The history of finished jobs was written too late to be saved.');
    this.#gaps.push({ feature: 'steps', topic: item.topic, what: `${item.topic}: results`, error });
    return item;
  }

  /** The queues whose pending history could not be read or saved. */
  get gaps(): readonly Gap[] {
    return this.#gaps;
  }
}

function nameOf({ feature, topic, key }: StateItem): string {
  return `${feature} ${topic} ${key}`;
}

/** A job can end twice, so rows with the same first offset may still differ. */
function idOf({ first, last, timeMs }: FinishedJobs): string {
  return `${first} ${last} ${timeMs}`;
}
