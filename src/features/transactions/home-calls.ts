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
import type { InternalTopic } from '../../node/index.ts';
import { LogError, type TransactionInfo } from '../../protocol/index.ts';
import type { TransactionLeader } from './leader.ts';
import { dropStalled } from './repairs.ts';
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
  drop: {
    method: 'transaction-homes',
    form: 'dropTopicId',
    fields: { partition: 'count', lane: 'count', serial: 'count', dropTopicId: 'count' },
    answer: { records: 'count' },
    isRepeatable: false,
  },
} as const;

interface Types {
  readonly purpose: DrainPurpose;
  readonly transaction: TransactionInfo;
}

export const CALLS: CallTable<typeof ROWS, Types> = defineCalls<typeof ROWS, Types>(ROWS, {
  purpose: (value) => value === 'demotion' || value === 'streams',
  transaction: having({ state: isText, topics: listOf(isText), ageMs: isCount }),
});

export interface HomeCalls {
  readonly topic: Pick<InternalTopic, 'name' | 'partitions'>;
  readonly server: CallServer;
  readonly requests: LeaderRequests<typeof CALLS>;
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
    drop: async ({ partition, lane, serial, dropTopicId }) => ({
      records: await dropStalled(context, leaderOf(partition), { slot: lane, serial }, dropTopicId),
    }),
  });
  return { topic, server, requests: new LeaderRequests(context, server, CALLS) };
}
