/**
 * Tells a producer with an id what its partitions would skip. A producer that has sent nothing learns whether its epoch
 * is used. A replay across a growth of the topic is refused: each partition would skip as many records as it has
 * stored, although the input now selects other partitions. count-fence.ts has the argument.
 *
 * The producer asks before it places a record by the new count, so a refused replay has stored nothing.
 */
import { type ClusterCalls, isEpoch, isHexId } from '../../cluster/index.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { type FieldsOf, LogError, type ResultOf } from '../../protocol/index.ts';
import type { LeaderRequests } from '../leaders/leader-requests.ts';

/**
 * @param fields For each partition that the producer knows, the epoch and the sequence number of its next record.
 * @throws LogError PRODUCER_FENCED, or why a partition has not answered.
 */
export async function checkReplay(
  requests: LeaderRequests<ClusterCalls>,
  { name, partitions, growths }: CatalogTopic,
  { producerId: id, epochs, sequences }: FieldsOf<'checkReplay'>,
  deadlineMs: number,
): Promise<ResultOf<'checkReplay'>> {
  if (!isHexId(id)) throw new LogError('INVALID', 'producerId must be 32 lowercase hex digits.');
  if (epochs.length !== sequences.length || !epochs.every(isEpoch)) {
    throw new LogError('INVALID', 'epochs must have one number below 2^32 for each of the sequences.');
  }
  if (partitions.length < epochs.length) {
    throw new LogError('NOT_YET', `This node does not know all ${epochs.length} partitions of topic "${name}" yet.`);
  }
  const earlier = growths?.at(-1)?.from ?? 0;
  const asksEpoch = sequences.every((sequence) => sequence === 0);
  const asked = partitions.slice(0, asksEpoch ? epochs.length : Math.min(earlier, epochs.length));
  const checks = asked.map(async ({ groupId, partition }) => {
    const producer = { id, epoch: epochs[partition]!, sequence: sequences[partition]! };
    // Every log is fenced for 0 partitions, so the other partitions append nothing.
    const fence = partition < earlier ? { partitions: partitions.length, marks: true } : { partitions: 0 };
    const { head } = await requests.send(
      groupId,
      'fence-count',
      { groupId, ...fence, producer, asksEpoch },
      deadlineMs,
    );
    if (partition < earlier && head.precedesMark === true) throw refusal(name, producer.epoch);
    return head.usedEpoch ?? [];
  });
  const used = (await Promise.all(checks)).flat();
  return used.length === 0 ? {} : { usedEpoch: Math.max(...used) };
}

function refusal(topic: string, epoch: number): LogError {
  const what =
    `Partitions were added to topic "${topic}" after this producer had appended with epoch ${epoch}, or a higher ` +
    'epoch has replaced it. A replay would lose records. Use a higher epoch, which stores the whole input again.';
  return new LogError('PRODUCER_FENCED', what, { outcome: 'none', details: { topic, epoch } });
}
