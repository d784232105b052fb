/** Random requests about topics, their settings and their records. Many of them are wrong on purpose. */
import { gzipSync } from 'node:zlib';
import { batchOf, produceRequest } from '../../server/kafka/support/requests.ts';
import { TIGHT_BYTES } from './differences.ts';
import { both, type Pair, type Side } from './pair.ts';

const TOPIC = 2;
const LONG = '99999999999999';
const WRONG = [
  { name: 'retention.ms', value: 'soon' },
  { name: 'retention.ms', value: '-5' },
  { name: 'cleanup.policy', value: 'shred' },
  { name: 'no.such.setting', value: '1' },
];
const LIMITS = [
  { name: 'retention.ms', value: LONG },
  { name: 'retention.bytes', value: LONG },
];

interface Producer {
  epoch: number;
  next: number;
  readonly sent: Buffer[];
}

export async function compareRecords(pair: Pair, prefix: string, steps: number): Promise<void> {
  const { random } = pair;
  const [plain, zipped, compacted] = ['plain', 'zipped', 'compacted'].map((name) => `${prefix}-${name}`) as [
    string,
    string,
    string,
  ];
  const anyTopic = () => random.pick([plain, plain, plain, zipped, compacted, `${prefix}-missing`]);
  const anyPartition = () => random.pick([0, 0, 0, 0, 1, 7]);
  const producers = new Map<string, Producer>();
  const trimmed = new Set<string>();
  const idsOf = (name: string) =>
    both(async (side) => {
      const [topic] = (await pair.wires[side].ask('Metadata', { topics: [{ name }] })).topics;
      return topic.errorCode === 0 ? topic.topicId : 'ab'.repeat(16);
    });
  const recordsOf = (hasKeys = true) =>
    Array.from({ length: 1 + random.below(3) }, () => ({
      key: hasKeys ? `k${random.below(2 ** 30)}` : undefined,
      value: random.chance(0.1) ? null : 'v'.repeat(random.below(60)),
      timestampMs: 1_000 + random.below(100),
      ...(random.chance(0.3) && { header: 'x' }),
    }));
  const change = async (...request: Parameters<Pair['ask']>) => {
    await pair.ask(...request);
    await pair.settle();
  };
  const create = (name: string, mistake: object = {}, validateOnly = false) => {
    const configs = name === compacted ? [{ name: 'cleanup.policy', value: 'compact' }] : LIMITS.slice(random.below(3));
    const topic = { name, numPartitions: random.pick([-1, 2]), replicationFactor: 1, configs, ...mistake };
    return change('CreateTopics', { topics: [topic], validateOnly });
  };

  const idempotent = async () => {
    const [name, id] = [random.pick([plain, compacted]), 1 + random.below(2)];
    const key = `${name} ${id}`;
    const producer = producers.get(key) ?? { epoch: 1, next: 0, sent: [] };
    const kind =
      producer.sent.length === 0 ? 'next' : random.pick(['next', 'next', 'next', 'again', 'gap', 'epoch', 'old']);
    // logdrive does not acknowledge a retry whose original is gone.
    if (kind === 'again' && !trimmed.has(name))
      return await pair.ask('Produce', produceRequest(name, random.pick(producer.sent)));
    const epoch = producer.epoch + (kind === 'epoch' ? 1 : kind === 'old' ? -1 : 0);
    const sequence =
      kind === 'epoch' ? random.pick([0, 0, 0, 3, -1, -(2 ** 31)]) : producer.next + (kind === 'gap' ? 2 : 0);
    const records = recordsOf();
    const batch = batchOf(records, { id, epoch, sequence });
    const [{ responses }] = await pair.ask('Produce', produceRequest(name, batch));
    if (responses[0].partitionResponses[0].errorCode !== 0) return undefined;
    return producers.set(key, { epoch, next: sequence + records.length, sent: [...producer.sent, batch] });
  };
  const produce = () => {
    const name = anyTopic();
    const batch = batchOf(recordsOf(random.chance(0.8)), name === zipped ? { attributes: 1, transform: gzipSync } : {});
    return pair.ask('Produce', { ...produceRequest(name, batch, anyPartition()), acks: random.pick([-1, -1, 1]) });
  };
  const produceWrongly = () => {
    const batch = batchOf(recordsOf());
    const request = random.pick([
      () => ({ ...produceRequest(plain, batch), acks: 2 }),
      () => produceRequest(plain, Buffer.concat([batch, batch])),
      () => produceRequest(plain, batch.fill(batch.at(-2)! ^ 1, batch.length - 2, batch.length - 1)),
      () => produceRequest(plain, batchOf(['a'], { transform: (bytes) => Buffer.concat([bytes, bytes]) })),
      () => produceRequest(plain, batchOf(['a', 'b'], { transform: (bytes) => bytes.subarray(0, -3) })),
      () => produceRequest(plain, batchOf(['x'.repeat(1_100_000)])),
    ]);
    return pair.ask('Produce', request());
  };
  const fetch = async () => {
    const topic = anyTopic();
    const ids = await idsOf(topic);
    // A limit counts uncompressed bytes here, and a response above 4 MiB may begin with any partition.
    const limit = () => (topic === zipped ? 1 << 20 : random.pick([1, TIGHT_BYTES, 1 << 20]));
    const partitions = [...new Set([anyPartition(), anyPartition()])].map((partition) => {
      return {
        partition,
        fetchOffset: random.pick([0, 0, 1, random.below(20), 9_999, -3]),
        partitionMaxBytes: limit(),
      };
    });
    const limits = { maxBytes: partitions.length > 1 ? 1 << 21 : limit(), isolationLevel: random.below(2) };
    await pair.ask('Fetch', (side: Side) => ({ ...limits, topics: [{ topic, topicId: ids[side], partitions }] }));
  };
  const listOffsets = () => {
    const name = anyTopic();
    // Kafka's largest timestamp may be that of a deleted record.
    const timestamp = random.pick([-1, -2, trimmed.has(name) ? -1 : -3, -4, 0, 1_000 + random.below(110)]);
    const topics = [{ name, partitions: [{ partitionIndex: anyPartition(), timestamp }] }];
    return pair.ask('ListOffsets', { replicaId: -1, topics }, pair.version('ListOffsets', timestamp < -2 ? 8 : 1));
  };
  const rare = [
    () => create(anyTopic(), {}, true),
    () => create(plain),
    () => {
      const mistakes = [
        { numPartitions: 0 },
        { replicationFactor: 0 },
        { replicationFactor: 2 },
        { name: 'a b' },
        { numPartitions: -1, replicationFactor: -1, assignments: [{ brokerIds: [9] }] },
      ];
      return create(`${prefix}-wrong`, random.pick([...mistakes, { configs: [random.pick(WRONG)] }]));
    },
    async () => {
      const [name, version] = [anyTopic(), pair.version('DeleteTopics')];
      const ids = random.chance(0.5) ? await idsOf(name) : undefined;
      const request = (side: Side) => ({
        topicNames: [name],
        topics: [ids ? { topicId: ids[side] } : { name }],
        timeoutMs: 600_000,
      });
      await change('DeleteTopics', request, version);
      for (const id of [1, 2]) producers.delete(`${name} ${id}`);
      trimmed.delete(name);
      if (!name.endsWith('missing')) await create(name);
    },
    () => {
      const topics = [{ name: random.pick([plain, plain, 'missing']), count: 1 + random.below(4), assignments: null }];
      return change('CreatePartitions', { topics, validateOnly: random.chance(0.3), timeoutMs: 600_000 });
    },
    () => {
      const name = anyTopic();
      const partitions = [{ partitionIndex: anyPartition(), offset: random.pick([-1, 0, random.below(6), 9_999, -4]) }];
      trimmed.add(name);
      return pair.ask('DeleteRecords', { topics: [{ name, partitions }], timeoutMs: 600_000 });
    },
    ...(['AlterConfigs', 'IncrementalAlterConfigs'] as const).map((api) => () => {
      const configs = [
        random.chance(0.3) ? random.pick(WRONG) : { ...random.pick(LIMITS), configOperation: random.below(2) },
      ];
      const resources = [
        {
          resourceType: TOPIC,
          resourceName: random.pick(WRONG.includes(configs[0]!) ? [plain] : [plain, zipped, 'missing']),
          configs,
        },
      ];
      return change(api, { resources, validateOnly: random.chance(0.2) });
    }),
  ];
  const others = [
    () => pair.ask('Metadata', { topics: [anyTopic(), random.pick([plain, 'a b'])].map((name) => ({ name })) }),
    () => pair.ask('DescribeCluster', {}),
    () => {
      const resources = [
        { resourceType: TOPIC, resourceName: anyTopic(), configurationKeys: ['retention.ms', 'retention.bytes'] },
      ];
      return pair.ask('DescribeConfigs', { resources });
    },
  ];
  const usual = [idempotent, idempotent, idempotent, produce, produce, produceWrongly, fetch, fetch, listOffsets];

  for (const name of [plain, zipped, compacted]) await create(name);
  for (let step = 0; step < steps; step++) {
    await random.pick<() => Promise<unknown>>(random.chance(0.1) ? rare : random.chance(0.15) ? others : usual)();
  }
}
