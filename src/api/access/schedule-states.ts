/**
 * Limits what users store in `.schedules`, a topic without retention. The permission `names` lets a user write the
 * stream of that name, and many users have it only for a consumer group. Only the last record of a stream matters.
 */

import type { AppendRequest } from '../../broker/api.ts';
import type { Streams } from '../../features/streams/index.ts';
import type { Routes } from '../../node/index.ts';
import { LogError, SCHEDULES_TOPIC } from '../../protocol/index.ts';

const BATCH_BYTES_MAX = 16 * 1024;
/** Clients trim their streams before they have this many records. */
const RECORDS_MAX = 200;

/**
 * Checks an append, and trims its streams if they have grown too long.
 * @throws LogError TOO_LARGE, FORBIDDEN
 */
export async function admitScheduleState(
  streams: Pick<Streams, 'describeStream' | 'trimStream'>,
  { batch, later }: Pick<AppendRequest, 'batch' | 'later'>,
  names: readonly string[],
): Promise<void> {
  if (later !== undefined) throw deferredStateError();
  if (batch.byteLength > BATCH_BYTES_MAX) {
    const details = { limitBytes: BATCH_BYTES_MAX, actualBytes: batch.byteLength };
    const what = `The state of a schedule has ${batch.byteLength} bytes; the limit is ${BATCH_BYTES_MAX}.`;
    throw new LogError('TOO_LARGE', what, { details });
  }
  for (const stream of names) {
    const target = { topic: SCHEDULES_TOPIC, stream };
    try {
      const { records, version } = await streams.describeStream(target);
      if (records >= RECORDS_MAX) await streams.trimStream({ ...target, before: version });
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'NOT_FOUND') throw error;
    }
  }
}

/** Whether the append creates the schedule of a client. */
export function isNewSchedule(
  routes: Pick<Routes, 'nameOf'>,
  { topic, ifVersion }: Omit<AppendRequest, 'batch'>,
): boolean {
  return ifVersion === 'new' && ('name' in topic ? topic.name : routes.nameOf(topic.id)) === SCHEDULES_TOPIC;
}

/** The error for a delayed or prepared record in `.schedules`, which would bypass these limits. */
export function deferredStateError(): LogError {
  return new LogError('FORBIDDEN', `Topic "${SCHEDULES_TOPIC}" accepts no delayed or prepared records.`);
}
