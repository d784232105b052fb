/** All that the comparison lets logdrive do differently from Kafka. Each entry quotes the manual. */
import type { ApiName, Message } from '../../server/kafka/support/wire.ts';

interface Difference {
  readonly quote: string;
  /** Fields that are not compared, in any response. */
  readonly fields?: readonly string[];
  /** Removes the difference from the responses of an API. */
  readonly masks?: Partial<Record<ApiName, (response: Message, request: Message) => void>>;
  /** The code that allows the difference, or that sends no request which would show it. */
  readonly allowedIn?: readonly [file: string, code: string];
}

/** A limit of a fetch into which a few batches fit. */
export const TIGHT_BYTES = 300;

export const DIFFERENCES: readonly Difference[] = [
  { quote: 'Error texts differ', fields: ['errorMessage', 'recordErrors'] },
  { quote: 'the fields beside an error code', allowedIn: ['pair.ts', 'BESIDE_ERROR'] },
  { quote: 'Broker 0 stands for every node', allowedIn: ['pair.ts', 'BROKER_IDS'] },
  { quote: 'the order of lists', allowedIn: ['pair.ts', '.sort('] },
  { quote: 'a request with two mistakes may get the other error', allowedIn: ['records.ts', 'WRONG.includes('] },
  { quote: 'some old versions of requests that Kafka 4 refuses', allowedIn: ['pair.ts', 'FIRST_VERSIONS'] },
  { quote: 'leader epochs are always -1', fields: ['leaderEpoch'] },
  { quote: 'Consumers with `read_committed` work', fields: ['abortedTransactions'] },
  { quote: 'The response to a retry has no append time', fields: ['logAppendTimeMs'] },
  { quote: "without its producer's id. A consumer may get a compressed batch", allowedIn: ['pair.ts', 'gunzipSync('] },
  { quote: 'count uncompressed bytes', allowedIn: ['records.ts', 'topic === zipped ?'] },
  { quote: 'A retry whose original was already trimmed', allowedIn: ['records.ts', '!trimmed.has(name)'] },
  { quote: 'The largest timestamp is never that of a trimmed', allowedIn: ['records.ts', 'trimmed.has(name) ? -1'] },
  { quote: 'Timestamps may lie more than an hour ahead', allowedIn: ['sizes.ts', 'AHEAD_MS'] },
  { quote: 'returns at most 4 MiB', allowedIn: ['sizes.ts', 'function drain('] },
  { quote: 'It returns only whole batches', allowedIn: ['pair.ts', 'function wholeBatchesIn('] },
  { quote: "may stop a little below the client's limits", masks: { Fetch: keepFirstBatchesIfTight } },
  { quote: 'The default retention is unlimited', allowedIn: ['oracle.test.ts', 'log.retention.ms'] },
  { quote: 'A compacted topic with records cannot gain', allowedIn: ['records.ts', "[plain, plain, 'missing']"] },
  { quote: 'Compaction cannot be turned off', allowedIn: ['settings.ts', 'staysCompacted'] },
  { quote: 'checks only the types of values, and keeps their spelling', allowedIn: ['settings.ts', 'const VALUES'] },
  { quote: 'The default of `max.message.bytes` is', allowedIn: ['oracle.test.ts', 'message.max.bytes'] },
  {
    quote: "Settings have no synonyms, a node's defaults count as built in, and a dry run does not return settings",
    masks: {
      CreateTopics: ({ topics }, { validateOnly }) => {
        for (const topic of topics) topic.configs = validateOnly ? [] : settingsIn(topic);
      },
      DescribeConfigs: ({ results }) => {
        for (const result of results) result.configs = settingsIn(result);
      },
    },
  },
  { quote: "A group's name has 1 to 255 bytes", allowedIn: ['oracle.test.ts', 'GROUP_NAMES'] },
  { quote: 'a new member gets its id without `MEMBER_ID_REQUIRED`', allowedIn: ['groups.ts', 'MEMBER_ID_REQUIRED'] },
  { quote: 'Generation numbers and leaders may differ', allowedIn: ['groups.ts', 'leads === leadsHere'] },
  { quote: 'Epochs and the choice of partitions differ', allowedIn: ['consumer-groups.ts', 'Math.sign('] },
  { quote: 'Heartbeats come every 2 seconds', fields: ['heartbeatIntervalMs'] },
  { quote: 'A member can commit only for its own partitions', allowedIn: ['consumer-groups.ts', 'ownPartition'] },
  { quote: 'The epoch 0 replaces a member', allowedIn: ['consumer-groups.ts', "kind === 'again'"] },
  { quote: 'does not inherit the pattern', allowedIn: ['consumer-groups.ts', "subscribedTopicRegex: ''"] },
  { quote: 'An earlier epoch stays valid', allowedIn: ['consumer-groups.ts', 'random.pick([0, 0, 1])'] },
  {
    quote: 'Tools see no assignments during a rebalance',
    masks: {
      DescribeGroups: ({ groups: [group] }) => {
        if (group.groupState !== 'Stable') for (const member of group.members) member.memberAssignment = null;
      },
    },
  },
];

function keepFirstBatchesIfTight({ responses }: Message, { maxBytes, topics }: Message): void {
  const limits = [maxBytes, ...topics[0].partitions.map(({ partitionMaxBytes }: Message) => partitionMaxBytes)];
  if (!limits.includes(TIGHT_BYTES)) return;
  for (const each of responses[0].partitions) {
    if (each.records?.length > 12) each.records = each.records.subarray(0, 12 + each.records.readInt32BE(8));
  }
}

function settingsIn({ configs }: Message): object[] {
  return (configs ?? []).map(({ name, value, configType, configSource }: Message) => {
    return { name, value, configType, isOwn: configSource === 1 };
  });
}
