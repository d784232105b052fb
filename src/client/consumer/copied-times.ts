/**
 * A restore or a mirror appends old records again, so a time from before that moment selects the first record of a
 * partition. The reader gets too many records or none, and only a warning can tell it why.
 */
import { followsLoss, type PositionMessage, type StartAt, type TopicInfo } from '../../protocol/index.ts';
import { type WarningHost, warnOnce } from '../warn-once.ts';

/** The offset that a node has found for a start or an end, and the range of its partition. */
type Found = Pick<PositionMessage, 'offset' | 'earliest' | 'tail'>;

export function warnIfBeforeCopy(
  host: WarningHost,
  topic: TopicInfo,
  partition: number,
  wanted: StartAt,
  { offset, earliest, tail }: Found,
): void {
  if (wanted.kind !== 'timestamp' || wanted.timestampMs === 0) return;
  if (offset > earliest || offset >= Math.min(tail, copiedEndOf(topic, partition))) return;
  const why =
    'Its records count as appended when they were restored or mirrored, so an earlier time finds the first one';
  warnOnce(
    host,
    `logdrive: A read of topic "${topic.name}" by time may get the wrong records. ${why}. Read by offset.`,
  );
}

/** The offset below which the records of a partition may have been copied. */
function copiedEndOf({ mirror, timelines = [] }: TopicInfo, partition: number): number {
  if (mirror !== undefined && mirror.isPromoted !== true) return Number.POSITIVE_INFINITY;
  return timelines.filter((timeline) => !followsLoss(timeline)).at(-1)?.firstOffsets[partition] ?? 0;
}
