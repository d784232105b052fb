/** Delivers the result of a finished job even while other long polls fill the link to the job's leader. */
import { type FieldsOf, isFinishedState, type JobStatus, LogError } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { jobResult } from './result.ts';

/** Waits for results end slowly, and thousands of refused ones would keep both nodes busy with their retries. */
const RETRY_MS = 1_000;

/** Like jobResult(). @throws LogError OVERLOADED only if the caller would have to wait. */
export async function resultDespiteCrowd(
  context: QueueContext,
  fields: FieldsOf<'jobResult'>,
  signal?: AbortSignal,
): Promise<JobStatus> {
  try {
    return await jobResult(context, fields, signal);
  } catch (error) {
    if (!LogError.is(error) || error.code !== 'OVERLOADED' || (fields.waitMs ?? 0) === 0) throw error;
    // A call that does not wait has a reserve.
    const status = await jobResult(context, { ...fields, waitMs: 0 }, signal);
    const hasChanged = (fields.after ?? status.cursor) !== status.cursor;
    if (hasChanged || status.state === 'dead' || isFinishedState(status.state)) return status;
    throw new LogError('OVERLOADED', error.message, { details: { retryAfterMs: RETRY_MS }, cause: error });
  }
}
