/**
 * Kafka producers send compressed batches while their topic gets streams, a queue or compaction. A node
 * may then hold a hollow batch whose records it suddenly needs. Every acknowledged record must be at its offset, and in
 * its stream if the topic has got streams. So a record in the wrong partition must be refused, or prevent the switch.
 */
import { compress } from 'snappyjs';
import { utf8 } from '../../../src/client/records/codec.ts';
import { CODECS } from '../../../src/protocol/decompress.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { batchOf, produceRequest } from '../../server/kafka/support/requests.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Violation } from '../invariants/view.ts';
import { listOf, untilOver } from '../queues/settling.ts';
import type { Workload } from '../workloads/workload.ts';
import { KafkaClient } from './kafka-client.ts';

const TOPICS_MAX = 4;
const PARTITIONS = 2;
const BATCHES_MAX = 150;
/** With a value of this size, a batch is worth keeping compressed. */
const VALUE_BYTES = 800;

const CHANGES = {
  streams: ({ sdk }: SimClient, topic: string) => sdk.admin.enableStreams(topic),
  'a queue': ({ sdk }: SimClient, topic: string) => sdk.admin.ensureQueue({ topic, name: 'work', deadLetters: false }),
  compaction: ({ sdk }: SimClient, topic: string) => sdk.admin.setCompaction(topic, {}),
} as const;

interface ChangedTopic {
  readonly name: string;
  readonly change: keyof typeof CHANGES;
  /** The keys of the acknowledged records, by offset. No key occurs twice, so compaction keeps every record. */
  readonly acked: Map<number, string>;
}

const textOf = (key: string): string => key.padEnd(VALUE_BYTES, '.');

const isPlaced = (key: string): boolean => partitionOfKey(Buffer.from(key), PARTITIONS) === 0;

/** All batches go to partition 0. From the batch `misplacedFrom` on, their keys belong to the other partition. */
function keyOf(batch: number, misplacedFrom: number): string {
  let key = `key${batch}`;
  while (isPlaced(key) !== batch < misplacedFrom) key += `-${key.length}`;
  return key;
}

export const CHANGING_TOPICS: Workload = {
  name: 'changing-topics',
  chance: 0.02,
  create: () => ({ run }),
};

async function run(it: SimClient): Promise<void> {
  const { random, world, sdk } = it;
  const topics: ChangedTopic[] = [];
  while (topics.length < TOPICS_MAX && !world.isOver) {
    const change = random.pick(['streams', 'a queue', 'compaction'] as const);
    const topic: ChangedTopic = { name: `changing-${topics.length}`, change, acked: new Map() };
    topics.push(topic);
    await retry(it, [], () => sdk.admin.ensureTopic({ name: topic.name, partitions: PARTITIONS }));
    await produceDuringChange(it, topic);
  }
  await untilOver(it);
  for (const topic of topics) await retry(it, [], () => expectAcked(it, topic));
}

async function produceDuringChange(it: SimClient, { name, change, acked }: ChangedTopic): Promise<void> {
  const { random } = it;
  const client = new KafkaClient(it, random.pick(['kafka', 'kafka-shared'] as const));
  // The switch to streams takes about a second, and the other changes take a few round trips.
  const pauseMsMax = change === 'streams' ? 200 : 5;
  let leader: string | undefined;
  const misplacedFrom = random.below(BATCHES_MAX);
  let isChanged = false;
  const send = async (node: string, key: string): Promise<void> => {
    const batch = batchOf([{ key, value: textOf(key) }], { attributes: CODECS.snappy, transform: compress<Buffer> });
    const response = await client.ask(node, 'Produce', produceRequest(name, batch, 0));
    const { errorCode, baseOffset } = response?.responses[0].partitionResponses[0] ?? {};
    if ((errorCode === CODES.INVALID_RECORD && isPlaced(key)) || errorCode === CODES.CORRUPT_MESSAGE) {
      throw new Violation(`a valid batch was refused with error ${errorCode} while ${name} got ${change}`);
    }
    if (errorCode !== CODES.NONE) {
      leader = undefined;
      return;
    }
    acked.set(baseOffset, key);
    it.count(`Kafka batch acknowledged while its topic got ${change}`);
  };
  const apply = async (): Promise<void> => {
    await retry(it, change === 'streams' ? ['INVALID'] : [], async () => void (await CHANGES[change](it, name)));
    isChanged = true;
  };
  let applied: Promise<void> | undefined;
  for (let sent = 0; !isChanged && sent < BATCHES_MAX && !it.world.isOver; await it.sleep(random.below(pauseMsMax))) {
    leader ??= await client.leaderOf(0, name);
    const node = leader;
    if (node === undefined) continue;
    if (acked.size > 0) applied ??= apply();
    // With many uncommitted entries, the leader lets the next batches wait for their round.
    const keys = Array.from({ length: random.pick([1, 2, 3, 20]) }, () => keyOf(sent++, misplacedFrom));
    await Promise.all(keys.map((key) => send(node, key)));
  }
  await applied;
  client.close();
}

async function expectAcked({ sdk }: SimClient, { name, acked }: ChangedTopic): Promise<void> {
  const topic = sdk.topic(name, utf8);
  const records = await listOf(topic.subscribe({ partitions: [0], to: 'tail' }));
  const values = new Map(records.map(({ offset, value }) => [offset, value]));
  for (const [offset, key] of acked) {
    if (values.get(offset) !== textOf(key))
      throw new Violation(`offset ${offset} of ${name} lacks the value of ${key}`);
  }
  if ((await sdk.admin.describeTopic(name)).streams !== true) return;
  const streams = new Set((await listOf(sdk.admin.listStreams(name))).map(({ stream }) => stream));
  const missing = [...acked.values()].find((key) => !isPlaced(key) || !streams.has(key));
  if (missing !== undefined) throw new Violation(`the acknowledged record ${missing} of ${name} is in no stream`);
}
