/**
 * Prepares the source for applications that return from a promoted or restored topic, whose records are given up.
 *
 * - An undo always needs a --discard-from flag. A restored topic without records of its own only seeds a copy.
 * - An undo raises the tokens of the source above those of the target, if the source is at TOKEN_FLOOR_LEVEL.
 * - The source continues at its own offsets, so it reuses those of the discarded records.
 *
 * The takeover (adoption.ts) erases the evidence of the promotion only afterward, so a crash repeats these steps.
 */
import type { Client, TopicInfo } from '../../client/index.ts';
import { TOKEN_FLOOR_LEVEL } from '../../protocol/feature-level.ts';
import { isHandedOver } from '../copy/demotion.ts';
import { hasFeatureLevel } from '../copy/level-check.ts';
import { OFFSETS_REUSED } from '../copy/recovery-warnings.ts';
import { raiseSourceTokens, TOKENS_STAY } from './source-tokens.ts';

/** The sentences that the operator gets before confirming. @param topic The topic in the source. */
export async function undoNoticesOf(
  source: Client,
  topic: TopicInfo,
  discardsRecords: boolean,
): Promise<readonly string[]> {
  const notices: string[] = [];
  if (!(await hasFeatureLevel(source, TOKEN_FLOOR_LEVEL))) notices.push(TOKENS_STAY);
  else if (topic.demotion === undefined)
    notices.push('Applications that return to the source before this undo can get lower fencing tokens.');
  if (discardsRecords) notices.push(`The undo discards the records of the target. ${OFFSETS_REUSED}`);
  return notices;
}

/** The notice that the operator gets afterward. */
export function undoneNoticeOf(topic: TopicInfo): string {
  const step = isHandedOver(topic) ? 'run mirror reinstate, and then start' : 'start';
  return `topic "${topic.name}" is a copy again: ${step} its applications in the source`;
}

/**
 * @returns false if the source is below the feature level that can raise them.
 * @throws LogError FORBIDDEN unless the caller is an administrator of the source.
 */
export async function raiseTokens(source: Client, { name }: TopicInfo): Promise<boolean> {
  if (!(await hasFeatureLevel(source, TOKEN_FLOOR_LEVEL))) return false;
  await raiseSourceTokens(source, name);
  return true;
}
