/** The calls to the leader of the internal topic of failed attempts. They need feature level 10. */
import { type CallTable, defineCalls, having, isCount, isText } from '../../../cluster/index.ts';
import type { FailedAttempt } from '../../../protocol/index.ts';

interface Types {
  readonly attempt: FailedAttempt;
}

const ROWS = {
  'read-attempts': {
    method: 'attempts',
    form: 'stream',
    fields: { groupId: 'count', stream: 'text', job: 'text', max: 'count' },
    answer: { attempts: 'attempt[]', hasEarlier: 'flag' },
    isRepeatable: true,
  },
  // The head is followed by a record batch. It may be stored twice, because readers skip duplicates.
  'store-attempts': { method: 'attempts', fields: { groupId: 'count' }, answer: {}, isRepeatable: true },
} as const;

export type AttemptCalls = CallTable<typeof ROWS, Types>;

export const ATTEMPT_CALLS: AttemptCalls = defineCalls<typeof ROWS, Types>(ROWS, {
  attempt: having<FailedAttempt>({
    timeMs: isCount,
    delivery: isCount,
    worker: isText,
    error: having<Pick<FailedAttempt['error'], 'name' | 'message'>>({ name: isText, message: isText }),
  }),
});
