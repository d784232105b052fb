/** Reads the state of features from a backup of any version, as items for importState(). */
import { DELAYED, delayedItem, itemsOfSummary, type StateItem } from '../state/index.ts';
import type { BlockSource, WholeBackup } from './reader.ts';

/** @param topics The topics whose items are read, by default all. SCHEDULES_TOPIC stands for the schedules. */
export async function* savedItems(
  file: BlockSource,
  { plan, end, check }: WholeBackup,
  topics?: ReadonlySet<string>,
): AsyncGenerator<StateItem> {
  const isWanted = (topic: string): boolean => topics?.has(topic) ?? true;
  // A repeated export lacks the delayed records that were delivered since the first one. Without a majority the saved
  // records may lack them too, so the first export still counts for them.
  const keepsDelayed = end.withoutMajority === true;
  // The two exports overlap, and so do the blocks of a resumed backup of version 4.
  const seen = new Set<string>();
  const isNew = ({ topic, key }: StateItem): boolean => seen.size < seen.add(`${topic}/${key}`).size;
  for (const [at, topic] of plan.topics.entries()) {
    if (end.deleted?.includes(at) === true || !isWanted(topic.name)) continue;
    // The plan has `retention.settled` even if queues are missing, whose records it would then remove.
    const summary = plan.lacking?.includes(topic.name) === true ? {} : topic;
    if (check.stateStartOf(topic.name) === undefined) yield* itemsOfSummary(topic.name, summary);
    else if (!keepsDelayed) continue;
    for (const location of check.laterOf(at).locations) {
      const { block } = await file.read(location);
      if (block.kind === 'later') yield* block.later.rows.map((row) => delayedItem(topic.name, row)).filter(isNew);
    }
  }
  for (const location of check.stateLocations) {
    const { block } = await file.read(location);
    if (block.kind !== 'state') continue;
    const { items, exportedAt } = block.state;
    yield* items.filter((item) => {
      if (!isWanted(item.topic)) return false;
      const start = check.stateStartOf(item.topic);
      if (exportedAt !== undefined && exportedAt !== start) return false;
      if (start === undefined) return true;
      return keepsDelayed && item.feature === DELAYED ? isNew(item) : location.number >= start;
    });
  }
}
