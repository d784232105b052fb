/**
 * `snapshot save --skip-archived`: a partition is saved from the end of its list of objects on.
 *
 * Invariant: the offsets [earliest, archivedTo) of a saved partition were in listed objects when the partition was
 * saved, and the backup has all later ones. A listed object was read back and holds only committed records, so even a
 * lagging replica's list is safe to rely on. The list is read again for each attempt, so a resumed backup or an
 * increment skips what was archived in the meantime, and its earlier blocks before that point no longer count.
 */
import { LogError } from '../../protocol/index.ts';
import { type Saving, tailOf } from './plan.ts';
import { type PlannedRange, type SavedPart, savedStartOf } from './save-partition.ts';

const ATTEMPTS_MAX = 5;

/** Whether the backup leaves out the archived records of the topic with this index in its plan. */
export function skipsArchived({ writer: { plan } }: Saving, topic: number): boolean {
  return plan.skipsArchived === true && plan.topics[topic]!.archive !== undefined;
}

/**
 * The log start and the end of the list, which only the leader reports. Without a majority there may be no leader, and
 * then no record counts as archived.
 * @throws LogError NO_LEADER, TOPIC_NOT_FOUND
 */
export async function archivedRangeOf(
  saving: Saving,
  topic: number,
  partition: number,
): Promise<{ readonly earliest: number; readonly nextOffset: number }> {
  const { lookups, writer, withoutMajority, report } = saving;
  const { name, id } = writer.plan.topics[topic]!;
  const unknown = `No leader of partition ${partition} of topic "${name}" says what is archived`;
  for (let attempt = 1; ; attempt++) {
    const info = await lookups.run('describeTopic', { topic: name });
    if (info.id !== id) throw new LogError('TOPIC_NOT_FOUND', `Topic "${name}" was deleted and created again.`);
    const { earliest, archived } = info.partitions[partition]!;
    if (archived !== undefined) return { earliest, nextOffset: archived.nextOffset };
    if (withoutMajority) {
      report.warn(`${unknown}, so its archived records are saved too.`);
      return { earliest, nextOffset: 0 };
    }
    if (attempt === ATTEMPTS_MAX) throw new LogError('NO_LEADER', `${unknown}.`);
    // Unlike a description, this request waits for an election.
    await tailOf(saving, name, partition);
  }
}

/** @param save Saves the partition without its records below an offset. */
export async function saveUnarchived(
  saving: Saving,
  topic: number,
  partition: number,
  range: PlannedRange,
  save: (from: number) => Promise<SavedPart>,
): Promise<SavedPart> {
  const archived = await archivedRangeOf(saving, topic, partition);
  const earliest = Math.max(range.earliest, archived.earliest);
  const archivedTo = savedStartOf(saving.writer, topic, partition, Math.min(archived.nextOffset, range.tail));
  const found = await save(archivedTo);
  // A trim that has passed the end of the list leaves nothing in the archive.
  if (earliest >= archivedTo || found.saved.earliest > archivedTo) return found;
  return { ...found, saved: { ...found.saved, earliest, archivedTo } };
}
