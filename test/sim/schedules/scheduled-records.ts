/** Finds the committed records of a schedule in the logs. Their producer epoch is their run's time in seconds. */
import { RESTORED_TOPIC } from '../archive/restore.ts';
import type { Invariant } from '../invariants/view.ts';
import type { WorkloadContext } from '../workloads/workload.ts';

export function followRuns(
  { logged, view }: Pick<WorkloadContext, 'logged' | 'view'>,
  value: string,
  onRun: (dueMs: number, group: number) => void,
): Invariant {
  /** The entries with such a record that are not committed yet, by group, index and term. */
  const pending = new Map<string, { group: number; index: number; term: number; dueMs: number }>();
  const seen = new Set<string>();
  /** A restore from the archive copies the records of earlier runs. */
  const isCopy = (group: number): boolean =>
    view()
      .catalog.topic(RESTORED_TOPIC)
      ?.partitions.some(({ groupId }) => groupId === group) === true;
  return {
    appended({ id: group }, _, entries) {
      for (const { header } of entries) {
        const { index, term, producer } = header;
        if (producer === undefined || logged.of(group, index, term)[0]?.value !== value) continue;
        const key = `${group}/${index}/${term}`;
        if (!seen.has(key) && !isCopy(group)) pending.set(key, { group, index, term, dueMs: producer.epoch * 1_000 });
        seen.add(key);
      }
    },
    committed({ id, commit, committedTerms }) {
      for (const [key, { group, index, term, dueMs }] of pending) {
        if (group !== id || index > commit) continue;
        pending.delete(key);
        if (committedTerms.get(index) === term) onRun(dueMs, group);
      }
    },
  };
}
