/** A tool that deletes an offset of the group, which may have members, and reads the offset back. */
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { GROUP, type KafkaClient, PARTITIONS, TOPIC } from './kafka-client.ts';
import type { KafkaOracle } from './kafka-oracle.ts';

const REFUSED: readonly number[] = [CODES.GROUP_SUBSCRIBED_TO_TOPIC, CODES.GROUP_ID_NOT_FOUND];

export async function deleteOffset(client: KafkaClient, oracle: KafkaOracle): Promise<void> {
  const coordinator = await client.coordinator();
  if (coordinator === undefined) return;
  const partitionIndex = client.it.random.pick(PARTITIONS);
  const check = oracle.beginDeletion(partitionIndex);
  const topics = [{ name: TOPIC, partitions: [{ partitionIndex }] }];
  const response = await client.ask(coordinator, 'OffsetDelete', { groupId: GROUP, topics });
  if (response === undefined) return;
  const errorCode = response.errorCode || response.topics[0].partitions[0].errorCode;
  if (!REFUSED.includes(errorCode)) oracle.expectRetriable('OffsetDelete', errorCode);
  if (errorCode !== CODES.NONE) return;
  check();
  client.it.count('Kafka offset deleted');
  const checkRead = oracle.beginPositionRead(partitionIndex);
  const wanted = [{ name: TOPIC, partitionIndexes: [partitionIndex] }];
  const fetched = await client.ask(coordinator, 'OffsetFetch', { groupId: GROUP, topics: wanted });
  if (fetched?.errorCode === CODES.NONE) checkRead(fetched.topics[0].partitions[0].metadata);
}
