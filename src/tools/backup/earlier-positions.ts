/**
 * A repeated export reads new positions, but a topic without a leader may keep the tails that were planned before. The
 * backup then lacks the newer output in that topic, so the groups that commit to it keep their earlier positions.
 */
import { GROUPS, type GroupValue, type StateItem, withEarlierPositions } from '../state/index.ts';
import { type Report, readSummarizedItems } from './summary.ts';
import type { BackupWriter } from './writer.ts';

/** Must be called before the repeated export replaces the earlier state. @returns the items to save. */
export async function positionsBehindOutput(
  { writer, report }: { readonly writer: BackupWriter; readonly report: Report },
  items: readonly StateItem<GroupValue>[],
  withEarlierTails: ReadonlySet<string>,
): Promise<readonly StateItem[]> {
  if (withEarlierTails.size === 0) return items;
  const { plan, check, bytes, digest } = writer;
  const saved = await readSummarizedItems(digest, { plan, check, bytes, end: { topics: [] } });
  return items.map((item) => {
    const { topic, key, value } = item;
    const target = value.targets!.find((name) => withEarlierTails.has(name));
    if (target === undefined) return item;
    report.warn(`${topic}: group ${value.name} is saved with its earlier positions, because ${target} has no leader`);
    const earlier = saved.get(topic)?.find((one) => one.feature === GROUPS && one.key === key);
    const planned = plan.topics.find(({ name }) => name === topic);
    const startOf = (partition: number): number => planned?.partitions[partition]?.earliest ?? 0;
    return withEarlierPositions(item, earlier, () => false, startOf);
  });
}
