/** The calls to the leader of the internal topic of failed attempts. */
import { type CallTable, defineCalls, having, isCount, isText, listOf } from '../../../cluster/index.ts';
import type { FailedAttempt, JobAttempts } from '../../../protocol/index.ts';

interface Types {
  readonly jobAttempts: JobAttempts;
}

const ROWS = {
  'read-attempts': {
    method: 'attempts',
    form: 'stream',
    fields: { groupId: 'count', stream: 'text', jobs: 'text[]', max: 'count' },
    answer: { jobs: 'jobAttempts[]' },
    isRepeatable: true,
  },
  // The head is followed by a record batch. It may be stored twice, because readers skip duplicates.
  'store-attempts': { method: 'attempts', fields: { groupId: 'count' }, answer: {}, isRepeatable: true },
} as const;

export type AttemptCalls = CallTable<typeof ROWS, Types>;

const isAttempt = having<FailedAttempt>({
  timeMs: isCount,
  delivery: isCount,
  worker: isText,
  error: having<Pick<FailedAttempt['error'], 'name' | 'message'>>({ name: isText, message: isText }),
});

export const ATTEMPT_CALLS: AttemptCalls = defineCalls<typeof ROWS, Types>(ROWS, {
  jobAttempts: having<Pick<JobAttempts, 'attempts'>>({ attempts: listOf(isAttempt) }),
});
