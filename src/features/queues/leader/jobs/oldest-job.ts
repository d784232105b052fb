/** Finds how long the oldest unsettled job of a queue's partition has been due. */
import type { TopicLog } from '../../../../node/index.ts';
import { readBatchHeader } from '../../../../protocol/index.ts';
import { markedIn } from '../../earlier/stream-names/index.ts';
import { dueJobsOf, dueTimeOfRecord, isUndated, type QueueMoment } from './job-state.ts';

/** The sizes of the reads. The second one is only needed if the first job has a delay that the state lacks. */
const READ_BYTES = [1, 64 * 1024];

/** @returns 0 if no job is due. */
export async function oldestAgeMs(moment: QueueMoment, reads: TopicLog['reads'], hasMarks: boolean): Promise<number> {
  const { queue, nowMs } = moment;
  const due = dueJobsOf(moment, reads.earliest);
  let { sinceMs, firstUndated: from } = due;
  const ageMs = (): number => Math.max(0, nowMs - sinceMs);
  for (const bytesMax of READ_BYTES) {
    const outcome = from < reads.tail ? await reads.read(from, bytesMax) : undefined;
    if (outcome?.kind !== 'batches') break;
    for (const [at, batch] of outcome.batches.entries()) {
      const appendTimeMs = outcome.appendTimes[at]!;
      const marks = new Map((hasMarks ? markedIn([batch]) : []).map((job) => [job.offset, job]));
      const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
      for (let offset = Math.max(from, baseOffset); offset <= baseOffset + lastOffsetDelta; offset += 1) {
        // In a busy queue, the first job may have been settled during the read.
        if (offset === due.firstUndated || isUndated(queue, offset))
          sinceMs = Math.min(sinceMs, dueTimeOfRecord(appendTimeMs, marks.get(offset)));
        // No later record can have been due for longer.
        if (sinceMs <= appendTimeMs) return ageMs();
      }
    }
    from = outcome.nextOffset;
  }
  return ageMs();
}
