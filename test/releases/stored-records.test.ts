/** The records and settings that need feature level 14, as a cluster of 0.9.0 has stored them. */
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { CODECS } from '../../src/protocol/decompress.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import type { TestNode } from '../processes/support/test-node.ts';
import { makeLeader } from '../processes/support/under-leader.ts';
import { connectTo } from '../server/kafka/support/connect.ts';
import { batchOf, fetchFrom, produce } from '../server/kafka/support/requests.ts';
import { TopicAdmin } from '../server/kafka/support/topic-admin.ts';
import type { Message, Wire } from '../server/kafka/support/wire.ts';
import { CODEC_NAMES, compressedBatch, VALUES } from '../support/compressed-batches.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HANG_MS } from '../support/real-time.ts';
import { hasReleased, Released } from '../support/released.ts';

const PATIENT = { discover: false, connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS };
const BATCH_HEADER_BYTES = 61;
/** Only a compressing Kafka producer can store a record of this size. */
const LARGE = 'large '.padEnd(3.5 * 1024 * 1024, 'x');
const COMPRESSED = [...CODEC_NAMES.flatMap(() => VALUES), VALUES.join()];
const PRICES = batchOf(
  [
    { key: 'free', value: '' },
    { key: 'sold', value: null },
  ],
  { id: 1 },
);
const SETTINGS = {
  'cleanup.policy': 'compact',
  'delete.retention.ms': '3600000',
  'min.compaction.lag.ms': '60000',
  'max.compaction.lag.ms': '86400000',
  'segment.ms': '600000',
};

async function valuesOf(client: Client, topic: string): Promise<string[]> {
  const values: string[] = [];
  const all = { from: 'earliest', to: 'tail', level: 'linearizable' } as const;
  for await (const { value } of client.topic(topic, utf8).subscribe(all)) values.push(value);
  return values;
}

/** Repeats a Kafka request until `node` has answered it as the leader. The producers here are idempotent. */
function askLeader(client: Client, topic: string, node: string, ask: () => Promise<Message>): Promise<Message> {
  const attempt = async (): Promise<Message | false> => {
    await makeLeader(client, topic, 0, node);
    const response = await ask();
    return response.errorCode === 0 && response;
  };
  return eventually(attempt, { what: `a response of ${node} about ${topic}` });
}

async function fill(client: Client, wire: Wire): Promise<void> {
  for (const name of ['views', 'large']) await client.admin.ensureTopic({ name });
  expect(await new TopicAdmin(wire, 'prices').create(SETTINGS)).toMatchObject({ errorCode: 0 });
  const large = batchOf([LARGE], { id: 1, attributes: CODECS.gzip, transform: (records) => gzipSync(records) });
  const batches = {
    views: CODEC_NAMES.map((codec, id) => compressedBatch(codec, { id })),
    large: [large],
    prices: [PRICES],
  };
  for (const [topic, list] of Object.entries(batches)) {
    for (const batch of list) await askLeader(client, topic, 'n1', () => produce(wire, topic, batch));
  }
  await client.topic('views', utf8).producer({ compression: 'gzip' }).send({ value: VALUES.join() });
}

/** Reads all that fill() has stored from the replicas of one node, with both protocols. */
async function expectFilled(client: Client, wire: Wire, node: TestNode): Promise<void> {
  const fetched = (topic: string): Promise<Message> => askLeader(client, topic, node.id, () => fetchFrom(wire, topic));
  expect(await valuesOf(client, 'views')).toEqual(COMPRESSED);
  expect((await fetched('views')).values.slice(0, VALUES.length)).toEqual(VALUES);
  const large = [...(await valuesOf(client, 'large')), ...(await fetched('large')).values];
  expect(large.map((value) => value === LARGE)).toEqual([true, true]);

  const { records } = await client.topic('prices', utf8).read({ from: 'earliest', level: 'linearizable' });
  expect(records.map(({ key, isNull = false }) => `${key} ${isNull}`)).toEqual(['free false', 'sold true']);
  const prices = Buffer.from((await fetched('prices')).records);
  expect(prices.subarray(BATCH_HEADER_BYTES)).toEqual(PRICES.subarray(BATCH_HEADER_BYTES));
  expect(await new TopicAdmin(wire, 'prices').own()).toMatchObject(SETTINGS);
  expect((await client.admin.describeTopic('prices')).compactionOptions).toMatchObject({ keepsEmpty: true });
}

test.runIf(hasReleased)('every node serves what 0.9.0 has stored', async () => {
  await using cluster = await TestCluster.create({ start: false });
  const release = await Released.build('0.9.0');
  const ports = await freePorts(cluster.nodes.length);
  const kafkaOf = (node: TestNode): string => `127.0.0.1:${ports[cluster.nodes.indexOf(node)]}`;
  const flagsOf = (node: TestNode): string[] => ['--kafka-listen', kafkaOf(node)];
  const n1 = cluster.node('n1');
  for (const node of cluster.nodes) node.start({ flags: flagsOf(node), executable: release.executable });
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  {
    await using client = await (await release.client()).connect(n1.address, PATIENT);
    await eventually(() => client.admin.upgradeCluster().then(() => true), { what: 'feature level 14' });
    using wire = await connectTo(kafkaOf(n1));
    await fill(client, wire);
  }

  // A killed node also leaves its journal to the next release.
  await Promise.all(cluster.nodes.map((node) => (node === n1 ? node.drain() : node.kill())));
  for (const node of cluster.nodes) node.start({ flags: flagsOf(node) });
  for (const node of cluster.nodes) {
    await node.ready();
    await using client = await connect(node.address, PATIENT);
    using wire = await connectTo(kafkaOf(node));
    await expectFilled(client, wire, node);
  }
});
