/**
 * Changes the delay of a job. A node can only end a delay, so a copy replaces the job. The copy is named after the
 * job's id and carries its notes. It is stored before the original is dropped, so a crash can leave both, but never
 * neither. If the original has that name already, the node does both in one step.
 */

import { unsupported, wrongState } from './errors.ts';
import { changing, dropQueued, exists, expectJob, inspect } from './lookup.ts';
import { durationOf } from './numbers.ts';
import { checkJobOptions, rankOf, recordOf } from './records.ts';
import type { Store } from './store.ts';

export function changeDelay(store: Store, id: string, given: number): Promise<void> {
  checkJobOptions({ delay: given });
  const delay = durationOf('A delay', given);
  const { journals } = store;
  return changing(store, id, async () => {
    const job = await expectJob(store, id, 'changeDelay', 'delayed');
    // The copy could overwrite a concurrent replacement.
    if (job.value.opts.deduplication)
      throw unsupported('changeDelay() for a job with deduplication. Use its option replace');
    const [written, rows] = await Promise.all([journals.notes(job.job), journals.logs(job.job)]);
    // The node counts the crashes of the copy from 0.
    const { data, crashes: _crashes, ...notes } = { ...job.value.notes, ...written, delay };
    const value = { ...job.value, ...(data !== undefined && { data: JSON.parse(data) }), id, notes };
    const priority = rankOf(notes.priority ?? value.opts.priority);
    const record = { ...recordOf(value), name: id, replace: true, priority, at: undefined, afterMs: delay };
    const dueMs = Date.now() + delay;
    const { id: copy } = await store.appender.append(record);
    await Promise.all(rows.map((row) => journals.log(copy, row)));
    if (job.name !== id) {
      const original = (await dropQueued(store, job.job)) ? undefined : await inspect(store, job.job);
      if (original !== undefined && exists(original)) {
        await dropQueued(store, copy);
        throw wrongState(id, 'delayed', 'changeDelay');
      }
    }
    store.events.emit('delayed', { jobId: id, delay: dueMs });
  });
}
