/** Lists and counts jobs by BullMQ's states. Only a scan tells `prioritized` from `waiting`. */

import { mapBounded } from '../base/map-bounded.ts';
import type { JobPageOptions } from '../client/index.ts';
import { type FoundJob, priorityOf, stateOf } from './lookup.ts';
import { collect, listJobs, rangeOf } from './sequences.ts';
import type { Store } from './store.ts';

/** No job is ever `paused` or `waiting-children`. */
const STATES: Readonly<Record<string, FoundJob['state']>> = {
  wait: 'waiting',
  waiting: 'waiting',
  prioritized: 'waiting',
  active: 'running',
  delayed: 'postponed',
  failed: 'dead',
  completed: 'completed',
};
/** Dashboards poll the counts, so they examine only this many waiting jobs. The rest count as `waiting`. */
const COUNTED_MAX = 1_000;
/** A page of more delayed or prioritized jobs than this is in the order in which they were added. */
const SORTED_MAX = 1_000;

/** Yields the jobs of one of BullMQ's states. `page` counts waiting and prioritized jobs together. */
export async function* jobsOf(store: Store, type: string, page: JobPageOptions = {}): AsyncGenerator<FoundJob> {
  const state = STATES[type];
  if (state === undefined) return;
  if (type === 'prioritized' && !(await store.notices.current()).hasPriorities) return;
  await store.retention.flush();
  for await (const listed of listJobs(store.queue, { state, values: true, newest: false, ...page })) {
    const job = listed as FoundJob;
    if (listed.value?.opts !== undefined && (stateOf(job) === 'prioritized') === (type === 'prioritized')) yield job;
  }
}

export async function pageOf(
  store: Store,
  type: string,
  start: number,
  end: number,
  asc: boolean,
): Promise<FoundJob[]> {
  const newest = !asc;
  const isBounded = start >= 0 && end >= 0;
  if (isBounded && end < start) return [];
  if (type === 'delayed' || type === 'prioritized') {
    if (!isBounded || (await store.queue.counts())[STATES[type]!]! <= SORTED_MAX) {
      const rank = (job: FoundJob): number => (type === 'delayed' ? (job.dueMs ?? 0) : priorityOf(job));
      const sorted = (await collect(jobsOf(store, type))).sort((a, b) => rank(a) - rank(b));
      return rangeOf(asc ? sorted : sorted.reverse(), start, end);
    }
  }
  if (isBounded && !(STATES[type] === 'waiting' && (await store.notices.current()).hasPriorities)) {
    return await collect(jobsOf(store, type, { newest, skip: start, count: Math.min(end - start + 1, 2 ** 31 - 1) }));
  }
  const jobs: FoundJob[] = [];
  for await (const job of jobsOf(store, type, { newest })) if (jobs.push(job) > end && isBounded) break;
  return rangeOf(jobs, start, end);
}

/** @param dueBefore Counts only the delayed jobs that are due before this time. */
export async function countsOf(store: Store, types: readonly string[], dueBefore?: number): Promise<number[]> {
  await store.retention.flush();
  const counts = await store.queue.counts();
  const mustScan = counts.waiting > 0 && types.some((type) => STATES[type] === 'waiting');
  const scanned = mustScan ? await countIf(jobsOf(store, 'prioritized', { count: COUNTED_MAX }), () => true) : 0;
  const prioritized = Math.min(scanned, counts.waiting);
  return await mapBounded(types, async (type) => {
    const state = STATES[type];
    if (state === undefined) return 0;
    if (state === 'waiting') return type === 'prioritized' ? prioritized : counts.waiting - prioritized;
    if (state === 'postponed' && dueBefore !== undefined) {
      return await countIf(listJobs(store.queue, { state }), ({ dueMs = 0 }) => dueMs < dueBefore);
    }
    // Unlike counts(), this call waits for a count that is unknown during an election.
    return (
      counts[state] ??
      (await store.client.admin.describeQueue(store.topic, store.topic, { completed: true })).completed!
    );
  });
}

export async function countsPerPriority(store: Store, priorities: readonly number[]): Promise<number[]> {
  const counts = [(await store.queue.counts()).waiting];
  for await (const job of jobsOf(store, 'prioritized')) {
    counts[priorityOf(job)] = (counts[priorityOf(job)] ?? 0) + 1;
    counts[0] = Math.max(0, counts[0]! - 1);
  }
  return priorities.map((priority) => counts[priority] ?? 0);
}

async function countIf<T>(items: AsyncIterable<T>, matches: (item: T) => boolean): Promise<number> {
  let count = 0;
  for await (const item of items) if (matches(item)) count += 1;
  return count;
}
