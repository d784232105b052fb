/**
 * A worker deletes the steps of a job after it has completed the job. A copy that has such a deletion, but not the
 * completion, would run every step again. So backups and mirrors stop before deletions that are newer than their state.
 */
import { decodeRecords, hasPlainRecords, jobsTopicOf, markerOf } from '../../protocol/index.ts';
import { mayHaveMarkers } from '../../protocol/marker-search.ts';

/** The name of the topic whose jobs would keep their steps in this one, if it can be a steps topic. */
export function ownerOfSteps(topic: {
  readonly name: string;
  readonly streams?: boolean | undefined;
}): string | undefined {
  return topic.streams === true ? jobsTopicOf(topic.name) : undefined;
}

export function deletesStream(batch: Uint8Array): boolean {
  if (!mayHaveMarkers(batch) || !hasPlainRecords(batch)) return false;
  return decodeRecords(batch).some((record) => markerOf(record) === 'delete');
}
