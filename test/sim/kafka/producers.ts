/** Idempotent Kafka producers. A value is the producer's id, and the number of the record. */
import { compress } from 'snappyjs';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { batchOf, produceRequest } from '../../server/kafka/support/requests.ts';
import { type KafkaClient, PARTITIONS, TOPIC } from './kafka-client.ts';
import type { KafkaOracle } from './kafka-oracle.ts';

const SEQUENCES = 2 ** 31;
const IN_FLIGHT_MAX = 5;

interface Batch {
  readonly values: readonly string[];
  readonly bytes: Buffer;
  isAcked: boolean;
}

/** Like librdkafka and Java: it has several batches in flight, and repeats each until it is acknowledged. */
export async function produceInOrder(client: KafkaClient, oracle: KafkaOracle, id: number): Promise<void> {
  const { it } = client;
  const { random, world } = it;
  const partition = random.pick(PARTITIONS);
  // It may be about to wrap its numbers, after the partition has forgotten it.
  const first = random.pick([0, SEQUENCES - 1 - random.below(20)]);
  const total = random.pick([5, 20, 100]);
  const window: Batch[] = [];
  let made = 0;
  let leader: string | undefined;
  while (window.length > 0 || (made < total && !world.isOver)) {
    for (
      let more = 1 + random.below(IN_FLIGHT_MAX);
      more > 0 && window.length < IN_FLIGHT_MAX && !world.isOver;
      more--
    ) {
      const sequence = (first + made) % SEQUENCES;
      const values = Array.from({ length: 1 + random.below(3) }, () => `${id} ${made++}`);
      const codec = random.chance(0.2) && { attributes: 2, transform: compress<Buffer> };
      // With this header, a batch of several records is worth keeping compressed.
      const records = codec ? values.map((value) => ({ value, header: '.'.repeat(400) })) : values;
      window.push({ values, bytes: batchOf(records, { id, sequence, ...codec }), isAcked: false });
    }
    // A client with stale metadata asks a node that may become the leader between two batches.
    leader ??= random.chance(0.3) ? random.pick([...world.cluster.nodes.keys()]) : await client.leaderOf(partition);
    if (leader === undefined) continue;
    const sends: Promise<unknown>[] = [];
    const wire = client.wireTo(leader);
    for (const batch of window.filter(({ isAcked }) => !isAcked)) {
      if (wire.isClosed) break;
      const isHead = sends.length === 0;
      // The network damages a batch now and then, which fails it alone.
      const bytes = random.chance(0.03) ? Buffer.from(batch.bytes).fill(0xff, batch.bytes.length - 1) : batch.bytes;
      const sent = send(client, leader, partition, bytes).then(({ errorCode, baseOffset }) => {
        batch.isAcked = errorCode === CODES.NONE;
        if (batch.isAcked) oracle.onSeen(partition, baseOffset, batch.values);
        else if (isHead || errorCode !== CODES.OUT_OF_ORDER_SEQUENCE_NUMBER)
          oracle.expectRetriable('Produce', errorCode);
      });
      sends.push(sent);
      if (random.chance(0.3)) await it.sleep(random.below(30));
    }
    await Promise.all(sends);
    for (; window[0]?.isAcked; window.shift()) it.count('Kafka batch acknowledged');
    if (window.length > 0) leader = undefined;
    await it.sleep(random.below(300));
  }
}

/** Like KafkaJS: after a failure, it gives the same sequence number to another record. */
export async function produceCarelessly(client: KafkaClient, oracle: KafkaOracle, id: number): Promise<void> {
  const { it } = client;
  for (let [made, sequence] = [0, 0]; !it.world.isOver; await it.sleep(it.random.below(300))) {
    const leader = await client.leaderOf(0);
    if (leader === undefined) continue;
    const values = [`careless ${made++}`];
    const { errorCode, baseOffset } = await send(client, leader, 0, batchOf(values, { id, sequence }));
    oracle.expectRetriable('Produce', errorCode);
    if (errorCode !== CODES.NONE) continue;
    oracle.onSeen(0, baseOffset, values);
    if (it.random.chance(0.9)) sequence += 1;
  }
}

async function send(client: KafkaClient, node: string, partition: number, batch: Buffer) {
  const response = await client.ask(node, 'Produce', produceRequest(TOPIC, batch, partition));
  return response?.responses[0].partitionResponses[0] ?? { errorCode: CODES.REQUEST_TIMED_OUT };
}
