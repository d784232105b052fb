/**
 * Refuses the changes of a topic after which a reader could get an older record of a key last.
 *
 * Invariant: unless the caller has waived it, a topic with records grows only to a multiple of its partition count,
 * and only while a majority confirms the leader of every partition. Keys then move only to added partitions, which
 * readers start last (growth-tails.ts), and every leader can commit the new count (count-fence.ts). A compacted topic
 * has each key in one partition, because the older record of a moved key would outlive the key's tombstone.
 *
 * A copy is exempt, because it takes the layout and the records of its source.
 */
import { onLogError } from '../../base/background.ts';
import { type CatalogPartition, type CatalogTopic, mirrorOf } from '../../machines/index.ts';
import type { NodeContext, ReadLevels } from '../../node/index.ts';
import { type FieldsOf, LogError, PARTITIONS_PER_TOPIC_MAX } from '../../protocol/index.ts';

export interface GrowthCheckParts extends Pick<NodeContext, 'env' | 'routes'> {
  readonly levels: ReadLevels;
}

/** The offsets that the leaders of a topic have reported, by group. */
type Extents = ReadonlyMap<number, { readonly earliest: number; readonly tail: number }>;

/** Time limit of the confirmation of the leaders. */
const CONFIRM_MS = 3_000;
const ANY_ORDER =
  'If the order of keys does not matter, pass anyOrder to setPartitions(), or --any-order to `topic set`.';

/** @throws LogError INVALID, NO_LEADER */
export async function expectOrderlyGrowth(
  parts: GrowthCheckParts,
  topic: CatalogTopic,
  { partitions, anyOrder, evenIfCompacted }: FieldsOf<'setPartitions'>,
): Promise<void> {
  const { name } = topic;
  const count = topic.partitions.length;
  if (partitions === count || mirrorOf(topic) !== undefined) return;
  const splitsCompactedKeys = topic.compaction !== undefined && evenIfCompacted !== true;
  if (anyOrder === true && !splitsCompactedKeys) return;
  const tails = await confirmedTails(parts, topic);
  if (tails.every((tail) => tail === 0)) return;
  if (splitsCompactedKeys) {
    const what = `Topic "${name}" is compacted: with more partitions a key would have a latest record in two`;
    throw new LogError('INVALID', `${what}, and a deleted key could return. Copy its records to a new topic instead.`);
  }
  if (partitions % count === 0) return;
  const multiple = Math.min(Math.ceil(partitions / count), Math.floor(PARTITIONS_PER_TOPIC_MAX / count)) * count;
  const what = `${partitions} is not a multiple of the ${count} partitions of topic "${name}"`;
  const remedy = multiple > count ? `Choose a multiple, such as ${multiple}.` : 'Copy its records to a new topic.';
  throw new LogError('INVALID', `${what}, so readers could get a key's records out of order. ${remedy} ${ANY_ORDER}`);
}

function confirmedTails({ env, routes, levels }: GrowthCheckParts, topic: CatalogTopic): Promise<readonly number[]> {
  const { id, name } = topic;
  const deadlineMs = env.clock.monotonicMs() + CONFIRM_MS;
  const tailOf = ({ partition }: CatalogPartition): Promise<number> =>
    levels.confirmedIndex(routes.partition({ id }, partition), false, deadlineMs).then(
      ({ tail }) => tail,
      onLogError((error) => {
        if (!error.retriable) throw error;
        const what = `Topic "${name}" cannot grow while partition ${partition} has no confirmed leader`;
        const why = "A leader that is cut off could store a key's records out of order. Bring its replicas back first.";
        throw routes.noLeader(`${what}. ${why} ${ANY_ORDER}`, { topic: name, partition });
      }),
    );
  return Promise.all(topic.partitions.map(tailOf));
}

/**
 * Checks a topic before compaction is turned on. A partition whose leader has not answered counts as having records.
 * @throws LogError INVALID if a partition still has records from before a growth.
 */
export async function expectUnmovedKeys(topic: CatalogTopic, findExtents: () => Promise<Extents>): Promise<void> {
  const { name, partitions, growths, multipliedFrom } = topic;
  if (mirrorOf(topic) !== undefined || (growths ?? multipliedFrom) === undefined) return;
  const extents = await findExtents();
  // Old data does not list its growths, so each of its records may precede one.
  const { from = partitions.length, tails = [] } = growths?.at(-1) ?? {};
  const hasOlderRecords = partitions.slice(0, from).some(({ groupId, partition }) => {
    const extent = extents.get(groupId);
    return extent === undefined || extent.earliest < (tails[partition] ?? extent.tail);
  });
  if (!hasOlderRecords) return;
  const what = `Topic "${name}" cannot be compacted: it has gained partitions, so a key may have records in two`;
  const remedy =
    'Copy its records to a new topic, or pass evenIfGrown to setCompaction(), or --even-if-grown to `topic set`.';
  throw new LogError('INVALID', `${what}, and a deleted key could return. ${remedy}`);
}
