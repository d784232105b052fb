/** What the tools tell a cluster about the append times of a copy. See protocol/copied-times.ts. */
import type { MirrorMark, Timeline, TopicInfo } from '../../client/index.ts';
import { ageStartOf, pausesOf, withoutTimes } from '../../protocol/copied-times.ts';

const TIMES_NOT_KEPT =
  'the append times of the records are not kept, so earlier times cannot be read, and retention by age counts from now';

/** The history that a copy with this mark gets from its source. */
export function historyFor(
  { hasTimes }: Pick<MirrorMark, 'hasTimes'>,
  history: readonly Timeline[],
): readonly Timeline[] {
  return hasTimes === true ? history : withoutTimes(history);
}

/**
 * The time from which restored records do not age until their topic opens: that of the newest record. The source may
 * have kept records beyond their age limit, as a demoted topic or a stalled mirror does, so a later time could empty
 * the topic at once.
 */
export function recoveryPointOf(timelines: readonly Timeline[], lastAppendTimeMs: number): number {
  return ageStartOf(pausesOf({ timelines }, 0), lastAppendTimeMs);
}

/** Tells the operator if a restored topic has got new append times. */
export function timesNoticeOf({ name, keepsTimes }: TopicInfo): readonly string[] {
  return keepsTimes === true ? [] : [`${name}: ${TIMES_NOT_KEPT}`];
}
