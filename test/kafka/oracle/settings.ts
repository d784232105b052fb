/** Creates a topic with random settings, changes them at random, and describes them after each step. */
import { resourcesOf, type Texts } from '../../server/kafka/support/topic-admin.ts';
import type { Pair } from './pair.ts';

/** Values in Kafka's ranges and in its spelling. Some equal the defaults. */
const VALUES: Readonly<Record<string, readonly string[]>> = {
  'cleanup.policy': ['delete', 'delete', 'compact', 'compact,delete', 'delete,compact'],
  'retention.ms': ['-1', '0', '60000', '9223372036854775807'],
  'retention.bytes': ['-1', '-2', '0', '1000000'],
  'delete.retention.ms': ['0', '86400000', '5000'],
  'min.compaction.lag.ms': ['0', '1000'],
  'max.compaction.lag.ms': ['1000', '9223372036854775807'],
  'max.message.bytes': ['0', '2000000', '50000000'],
  'message.timestamp.type': ['CreateTime'],
  'min.insync.replicas': ['1'],
  'min.cleanable.dirty.ratio': ['0.01', '0.5'],
  'compression.type': ['producer', 'zstd'],
  'segment.bytes': ['1048576', '1073741824'],
  'flush.messages': ['1'],
  'unclean.leader.election.enable': ['true', 'false'],
  'leader.replication.throttled.replicas': ['0:1', '0:1,1:1'],
};
const MISTAKES: readonly Texts[] = [
  { 'segment.ms': 'soon' },
  { 'min.compaction.lag.ms': '-1' },
  { 'min.cleanable.dirty.ratio': 'half' },
  { preallocate: 'yes' },
  { 'min.no.such.setting': '1' },
];

export async function compareSettings(pair: Pair, name: string, steps: number): Promise<void> {
  const { random } = pair;
  let isCompacted = false;
  const someSettings = (mayRemove = false): Texts => {
    const chosen = Object.entries(VALUES).filter(() => random.chance(0.25));
    const texts = chosen.map(([key, values]) => [key, mayRemove && random.chance(0.3) ? null : random.pick(values)]);
    const staysCompacted = isCompacted && { 'cleanup.policy': random.pick(VALUES['cleanup.policy']!.slice(2)) };
    return { ...Object.fromEntries(texts), ...staysCompacted };
  };
  const alter = (api: 'AlterConfigs' | 'IncrementalAlterConfigs', settings: Texts, operation = 0) =>
    pair.ask(api, { resources: resourcesOf(name, settings, operation), validateOnly: random.chance(0.15) });
  const changes = [
    () => alter('AlterConfigs', someSettings()),
    () => alter('IncrementalAlterConfigs', someSettings(true)),
    () => alter('IncrementalAlterConfigs', { ...someSettings(), ...random.pick(MISTAKES) }),
    () => alter('IncrementalAlterConfigs', { 'cleanup.policy': random.pick(['compact', 'delete']) }, 2),
    () => alter('IncrementalAlterConfigs', { 'leader.replication.throttled.replicas': '1:1' }, random.pick([2, 3])),
  ];

  const [{ configs }] = resourcesOf(name, someSettings());
  await pair.ask('CreateTopics', { topics: [{ name, numPartitions: 1, replicationFactor: 1, configs }] });
  for (let step = 0; step <= steps; step++) {
    if (step > 0) await random.pick(changes)();
    await pair.settle();
    const [{ results }] = await pair.ask('DescribeConfigs', { resources: resourcesOf(name) });
    isCompacted = results[0].configs.some(({ value }: { value: string }) => value.includes('compact'));
  }
  for (const ids of [[1], [9], [1, 1], [], null]) {
    // On the shared port, a repeated broker asks for a further replica.
    if (pair.isShared && ids?.length === 2) continue;
    await pair.ask('AlterPartitionReassignments', (side) => {
      const replicas = side === 1 && pair.isShared ? (ids?.map((id) => id - 1) ?? null) : ids;
      return { topics: [{ name, partitions: [{ replicas }] }] };
    });
  }
  await pair.ask('ListPartitionReassignments', { topics: [{ name, partitionIndexes: [0] }] });
  const anyAcl = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
  await pair.ask('DescribeAcls', anyAcl);
}
