/**
 * A worker deletes the steps of a job after it has completed the job. A copy that has such a deletion, but not the
 * completion, would run every step again. So backups and mirrors stop before deletions that are newer than their state.
 */
import { decodeRecords, hasPlainRecords, MARKER_HEADER, markerOf, stepsTopicOf } from '../../protocol/index.ts';

const SUFFIX: string = stepsTopicOf('');

/** The name of the topic whose jobs would keep their steps in this one, if it can be a steps topic. */
export function jobsTopicOf(topic: {
  readonly name: string;
  readonly streams?: boolean | undefined;
}): string | undefined {
  return topic.streams === true && topic.name.endsWith(SUFFIX) ? topic.name.slice(0, -SUFFIX.length) : undefined;
}

export function mayHaveMarkers(batch: Uint8Array): boolean {
  return Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(MARKER_HEADER);
}

export function deletesStream(batch: Uint8Array): boolean {
  if (!mayHaveMarkers(batch) || !hasPlainRecords(batch)) return false;
  return decodeRecords(batch).some((record) => markerOf(record) === 'delete');
}
