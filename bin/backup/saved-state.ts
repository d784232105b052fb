/** Reads the state of features from a backup of any version, as items for importState(). */
import { delayedItem, itemsOfSummary, type StateItem } from '../state/index.ts';
import type { BackupFile, WholeBackup } from './reader.ts';

/** The items of the topics that the backup contains, and of the schedules. */
export async function* savedItems(file: BackupFile, { plan, end, check }: WholeBackup): AsyncGenerator<StateItem> {
  for (const [at, topic] of plan.topics.entries()) {
    if (end.deleted?.includes(at) === true || check.stateStartOf(topic.name) !== undefined) continue;
    yield* itemsOfSummary(topic.name, topic);
    // A backup of version 4 that was resumed has some delayed records twice.
    const seen = new Set<string>();
    for (const location of check.laterOf(at).locations) {
      const { block } = await file.read(location);
      for (const row of block.kind === 'later' ? block.later.rows : []) {
        if (!seen.has(row.id)) yield delayedItem(topic.name, row);
        seen.add(row.id);
      }
    }
  }
  for (const location of check.stateLocations) {
    const { block } = await file.read(location);
    if (block.kind !== 'state') continue;
    const { items, exportedAt } = block.state;
    yield* items.filter(({ topic }) => {
      const start = check.stateStartOf(topic);
      return exportedAt === undefined ? location.number >= (start ?? 0) : exportedAt === start;
    });
  }
}
