/** The calls between nodes for GET /v1/overview. */
import { type CallTable, defineCalls, isObject } from '../../cluster/index.ts';
import type { TopicOverview } from '../../protocol/index.ts';
import type { NodeReport } from './node-report.ts';

interface Types {
  readonly nodeReport: NodeReport;
  readonly topicOverview: TopicOverview;
  /** When each token was last used, by its id. */
  readonly tokenUses: Readonly<Record<string, number>>;
}

const ROWS = {
  'token-uses': {
    method: 'overview',
    form: 'ofTokens',
    fields: { points: 'count', ofTokens: 'flag' },
    answer: { report: 'tokenUses' },
    isRepeatable: true,
  },
  'topic-overviews': {
    method: 'overview',
    form: 'ofTopics',
    fields: { points: 'count', ofTopics: 'text[]' },
    answer: { report: 'topicOverview[]' },
    isRepeatable: true,
  },
  overview: {
    fields: { points: 'count' },
    answer: { report: 'nodeReport' },
    isRepeatable: true,
  },
} as const;

export type OverviewCalls = CallTable<typeof ROWS, Types>;
export const OVERVIEW_CALLS: OverviewCalls = defineCalls(ROWS, {
  nodeReport: isObject,
  topicOverview: isObject,
  tokenUses: isObject,
});
