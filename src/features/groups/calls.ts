/** The call to the leader of a partition of the coordinator. Its requests and answers are in requests.ts. */
import { type CallTable, defineCalls } from '../../cluster/index.ts';

const ROWS = {
  coordinator: {
    fields: { partition: 'count', request: 'anything' },
    answer: { answer: 'anything' }, // its type follows from the kind of the request
    isRepeatable: true,
    isAbandonedOnDrain: true,
  },
} as const;

export type GroupCalls = CallTable<typeof ROWS>;
export const GROUP_CALLS: GroupCalls = defineCalls(ROWS, {});
