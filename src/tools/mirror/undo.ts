/**
 * Prepares the source for applications that return from a promoted or restored topic, whose records are given up.
 *
 * - An undo always needs a --discard-from flag. A restored topic without records of its own only seeds a copy.
 * - An undo raises the tokens of the source above those of the target.
 * - The source continues at its own offsets, so it reuses those of the discarded records.
 *
 * The takeover (adoption.ts) erases the evidence of the promotion only afterward, so a crash repeats these steps.
 */
import type { TopicInfo } from '../../client/index.ts';
import { isHandedOver } from '../copy/demotion.ts';
import { OFFSETS_REUSED } from '../copy/recovery-warnings.ts';

/** The sentences that the operator gets before confirming. @param topic The topic in the source. */
export function undoNoticesOf(topic: TopicInfo, discardsRecords: boolean): readonly string[] {
  const notices: string[] = [];
  if (topic.demotion === undefined)
    notices.push('Applications that return to the source before this undo can get lower fencing tokens.');
  if (discardsRecords) notices.push(`The undo discards the records of the target. ${OFFSETS_REUSED}`);
  return notices;
}

/** The notice that the operator gets afterward. */
export function undoneNoticeOf(topic: TopicInfo): string {
  const step = isHandedOver(topic) ? 'run mirror reinstate, and then start' : 'start';
  return `topic "${topic.name}" is a copy again: ${step} its applications in the source`;
}
