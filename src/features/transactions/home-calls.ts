/** The calls with which any node drains, inspects and repairs the homes of transactions. */
import type { Context } from '../../broker/feature.ts';
import { LeaderRequests } from '../../broker/leader-requests.ts';
import {
  type CallServer,
  type CallTable,
  defineCalls,
  having,
  isCount,
  isText,
  listOf,
  serveCalls,
} from '../../cluster/index.ts';
import type { CatalogPartition, Claim, ClaimedRow } from '../../machines/index.ts';
import type { InternalTopic } from '../../node/index.ts';
import { crc32cPortable, LogError, type TransactionInfo } from '../../protocol/index.ts';
import type { Home } from './home.ts';
import type { TransactionLeader } from './leader.ts';
import { abortOpen, dropStalled } from './repairs.ts';
import { transactionsOf } from './status.ts';
import type { DrainPurpose } from './target-gate.ts';

const ROWS = {
  drain: {
    method: 'transaction-homes',
    form: 'drainFor',
    fields: { partition: 'count', topicId: 'count', drainFor: 'purpose' },
    answer: { isDrained: 'flag' },
    isRepeatable: true,
  },
  list: {
    method: 'transaction-homes',
    form: 'isList',
    fields: { partition: 'count', isList: 'flag' },
    answer: { transactions: 'transaction[]' },
    isRepeatable: true,
  },
  claims: {
    method: 'transaction-homes',
    form: 'claimsOn',
    fields: { partition: 'count', claimsOn: 'text', keys: 'keys' },
    answer: { claims: 'claim[]' },
    isRepeatable: true,
  },
  abort: {
    method: 'transaction-homes',
    form: 'abort',
    fields: { partition: 'count', abort: 'text' },
    answer: {},
    isRepeatable: false,
  },
  drop: {
    method: 'transaction-homes',
    form: 'dropTopicId',
    fields: { partition: 'count', lane: 'count', serial: 'count', dropTopicId: 'count' },
    answer: { records: 'count' },
    isRepeatable: false,
  },
} as const;

export type ClaimedKeys = 'all' | readonly Pick<ClaimedRow, 'topicId' | 'partition'>[];

interface Types {
  readonly keys: ClaimedKeys;
  readonly claim: Claim;
  readonly purpose: DrainPurpose;
  readonly transaction: TransactionInfo;
}

const CALLS: CallTable<typeof ROWS, Types> = defineCalls<typeof ROWS, Types>(ROWS, {
  keys: (value) => value === 'all' || listOf(having({ topicId: isCount, partition: Number.isInteger }))(value),
  claim: having({ group: isText, consumer: isText, member: isText, generation: isCount }),
  purpose: (value) => value === 'demotion' || value === 'streams',
  transaction: having({ state: isText, topics: listOf(isText), ageMs: isCount }),
});

export interface HomeCalls {
  readonly topic: Pick<InternalTopic, 'name' | 'partitions'>;
  readonly server: CallServer;
  readonly requests: LeaderRequests<typeof CALLS>;
}

export function homeAmong(homes: readonly CatalogPartition[], name: string): CatalogPartition {
  return homes[crc32cPortable(Buffer.from(name)) % homes.length]!;
}

export function homeCallsOf(
  context: Context,
  topic: HomeCalls['topic'],
  leaders: { get(partition: number): TransactionLeader | undefined },
): HomeCalls {
  const leaderOf = (partition: number): TransactionLeader => {
    const leader = leaders.get(partition);
    if (leader === undefined) throw new LogError('NOT_LEADER');
    return leader;
  };
  const server = serveCalls(CALLS, {
    drain: async ({ partition, topicId, drainFor }) => ({
      isDrained: await leaderOf(partition).gate.drain(topicId, drainFor),
    }),
    list: async ({ partition }) => {
      const leader = leaderOf(partition);
      await leader.home.confirm();
      return { transactions: transactionsOf(context, leader) };
    },
    claims: async ({ partition, claimsOn, keys }) => ({
      claims: await claimsIn(leaderOf(partition).home, claimsOn, keys),
    }),
    abort: async ({ partition, abort }) => {
      await abortOpen(leaderOf(partition), abort);
      return {};
    },
    drop: async ({ partition, dropTopicId, ...id }) => ({
      records: await dropStalled(context, leaderOf(partition), id, dropTopicId),
    }),
  });
  return { topic, server, requests: new LeaderRequests(context, server, CALLS) };
}

async function claimsIn(home: Home, group: string, keys: ClaimedKeys): Promise<readonly Claim[]> {
  await home.confirm();
  const { open, commits } = home.machine;
  const wanted = keys === 'all' ? undefined : new Set(keys.map(({ topicId, partition }) => `${topicId} ${partition}`));
  const isWanted = ({ topicId, partition }: ClaimedRow): boolean => wanted?.has(`${topicId} ${partition}`) ?? true;
  return [...open, ...commits.values()]
    .filter(({ claim }) => claim.group === group && claim.consumer === '' && claim.rows.some(isWanted))
    .map(({ claim }) => ({ ...claim, rows: [] }));
}
