/**
 * Refuses the replay of a producer with an id across a growth of its topic. Each partition would skip as many records
 * as it has stored, although the input now selects other partitions. count-fence.ts has the argument.
 *
 * The producer asks before it places a record by the new count, so a refused replay has stored nothing.
 */
import { type ClusterCalls, isEpoch, isHexId } from '../cluster/index.ts';
import type { CatalogTopic } from '../machines/index.ts';
import { type FieldsOf, LogError } from '../protocol/index.ts';
import type { LeaderRequests } from './leader-requests.ts';

/**
 * @param fields For each partition that the producer knows, the epoch and the sequence number of its next record.
 * @throws LogError PRODUCER_FENCED, or why a partition that preceded the last growth has not answered.
 */
export async function checkReplay(
  requests: LeaderRequests<ClusterCalls>,
  { name, partitions, growths }: CatalogTopic,
  { producerId: id, epochs, sequences }: FieldsOf<'checkReplay'>,
  deadlineMs: number,
): Promise<void> {
  if (!isHexId(id)) throw new LogError('INVALID', 'producerId must be 32 lowercase hex digits.');
  if (epochs.length !== sequences.length || !epochs.every(isEpoch)) {
    throw new LogError('INVALID', 'epochs must have one number below 2^32 for each of the sequences.');
  }
  if (partitions.length < epochs.length) {
    throw new LogError('NOT_YET', `This node does not know all ${epochs.length} partitions of topic "${name}" yet.`);
  }
  const earlier = partitions.slice(0, Math.min(growths?.at(-1)?.from ?? 0, epochs.length));
  const checks = earlier.map(async ({ groupId, partition }) => {
    const producer = { id, epoch: epochs[partition]!, sequence: sequences[partition]! };
    const call = { groupId, partitions: partitions.length, marks: true, producer };
    const { head } = await requests.send(groupId, 'fence-count', call, deadlineMs);
    if (head.precedesMark === true) throw refusal(name, producer.epoch);
  });
  await Promise.all(checks);
}

function refusal(topic: string, epoch: number): LogError {
  const what =
    `Partitions were added to topic "${topic}" after this producer had appended with epoch ${epoch}, or a higher ` +
    'epoch has replaced it. A replay would lose records. Use a higher epoch, which stores the whole input again.';
  return new LogError('PRODUCER_FENCED', what, { outcome: 'none', details: { topic, epoch } });
}
