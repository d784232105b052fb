/**
 * Frees the names that outlast the history of their jobs. No list has these jobs, so only the table of names can find
 * them. A job that is unfinished, dead or listed as completed always keeps its name.
 */

import { expectJobsChangeable } from '../../../broker/copies/mirrored-topic.ts';
import { REQUEST_MS, sumOfChanges } from '../../../broker/leaders/leader-requests.ts';
import type { FieldsOf, ResultOf } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import type { PartitionLeader } from '../leader/partition-leader.ts';
import { firstRows } from '../pages/merge.ts';
import { expectHistory, FinishedJobs } from './finished-jobs.ts';

/** How many names are examined between two yields. */
const NAMES_AT_ONCE = 10_000;

/** Serves the operation on any node. */
export async function freeExpiredNames(
  context: QueueContext,
  { topic: name, queue, olderThanMs }: FieldsOf<'freeExpiredNames'>,
): Promise<ResultOf<'freeExpiredNames'>> {
  const { env, ask, lag, routes } = context;
  const topic = routes.topic({ name });
  expectHistory(topic, queue);
  expectJobsChangeable(topic);
  // The time is read first, so every job that has completed before it is in the flushed history.
  const limitMs = Math.floor(env.clock.nowMs()) - olderThanMs;
  const finished = new FinishedJobs(context, topic, queue);
  await finished.expectFlushed();
  const sources = finished.sources(['completed'], { isNewest: false, after: undefined });
  const [oldest] = await firstRows(sources, { isNewest: false, skip: 0, max: 1 });
  const endedBeforeMs = Math.max(0, Math.min(limitMs, Math.floor(oldest?.place[0] ?? limitMs)));
  const freeing = topic.partitions.map(async ({ groupId }) => {
    const call = { groupId, queue, endedBeforeMs, catalogIndex: lag.appliedIndex };
    return (await ask(groupId, 'free-old-names', call, env.clock.monotonicMs() + REQUEST_MS)).head.records;
  });
  return { records: await sumOfChanges(freeing) };
}

/** Does the work on the leader of one partition. @returns the number of freed names. */
export async function freeNamesBefore(
  { nextTick }: QueueContext,
  leader: PartitionLeader,
  name: string,
  endedBeforeMs: number,
): Promise<number> {
  let count = 0;
  for (let from = 0; ; await nextTick()) {
    const queue = leader.expectQueue(name);
    const state = leader.machine.get(name)!;
    const rows = leader.machine.admitted.table.rowsIn(from, Number.POSITIVE_INFINITY, NAMES_AT_ONCE);
    const offsets = rows
      .filter(({ stage, keepNameMs }) => stage === 'kept' && keepNameMs > 0)
      .filter(({ untilMs, keepNameMs }) => untilMs - keepNameMs < endedBeforeMs)
      .map(({ offset }) => offset)
      // The row of a job that has just been redriven can still be in the stage `kept`.
      .filter((offset) => state.isSettled(offset) && !state.dead.has(offset));
    if (offsets.length > 0) await queue.freeNames(offsets);
    count += offsets.length;
    if (rows.length < NAMES_AT_ONCE) return count;
    from = rows.at(-1)!.offset + 1;
  }
}
