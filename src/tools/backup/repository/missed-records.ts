/** Counts the records that no recovery point has, because they were appended after one and removed before the next. */
import { type BackupEnd, type BackupPlan, TAIL_UNKNOWN } from '../format.ts';
import type { Parent } from '../increment.ts';

/** Adds the counts to an end block. What was removed after the backup began is not missed but lost (summary.ts). */
export function withMissed(end: BackupEnd, plan: BackupPlan, previous: Parent | undefined): BackupEnd {
  if (previous?.plan.clusterId !== plan.clusterId) return end;
  const indexes = new Map(previous.plan.topics.map(({ id }, at) => [id, at]));
  const missed = plan.topics.map(({ id, timelines, partitions, earliestAtStart }) => {
    const at = indexes.get(id) ?? -1;
    // A topic that was not selected before may be old, and a restored or mirrored one need not begin at offset 0.
    if (at === -1 && (previous.plan.hasAllTopics !== true || timelines !== undefined)) return 0;
    return partitions.reduce((sum, { earliest }, partition) => {
      const planned = previous.plan.topics[at]?.partitions[partition]?.tail ?? 0;
      // The saved part ends before the planned tail if the last records were compacted or erased.
      const covered = Math.max(previous.end.topics[at]?.[partition]?.tail ?? 0, planned === TAIL_UNKNOWN ? 0 : planned);
      return sum + Math.max(0, (earliestAtStart?.[partition] ?? earliest) - covered);
    }, 0);
  });
  return missed.some((count) => count > 0) ? { ...end, missed } : end;
}
