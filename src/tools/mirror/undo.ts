/**
 * Prepares the source for applications that return from a promoted or restored topic, whose records are given up.
 *
 * - The tokens of the source rise above those of the target.
 * - If the source was demoted, the target has continued at its tails, so the source skips the offsets of the target.
 * - Otherwise the target has skipped offsets, and the source continues at its own. It may be in use, and may have
 *   records above the fork, so no gap at its tails would lead a reader of the target back to the fork.
 *
 * The takeover (adoption.ts) erases the evidence of the promotion only afterward, so a crash repeats these steps.
 */
import type { Client, TopicInfo } from '../../client/index.ts';
import { LOST_OFFSETS_LEVEL, TOKEN_FLOOR_LEVEL } from '../../protocol/feature-level.ts';
import { followsLoss, isSameTimeline, LogError } from '../../protocol/index.ts';
import { demotionObstacle, isHandedOver, skipOffsets } from '../copy/demotion.ts';
import { canSkipOffsets, hasFeatureLevel } from '../copy/level-check.ts';
import { OFFSETS_SKIP } from '../copy/new-offsets.ts';
import { raiseSourceTokens } from './source-tokens.ts';

interface UndoParts {
  readonly source: Client;
  readonly target: Client;
}

/** What the operator is told before agreeing. @param topic The topic in the source. */
export function undoNoticeOf(topic: TopicInfo): string {
  if (isHandedOver(topic)) return `In the source, ${OFFSETS_SKIP}.`;
  return 'The source keeps its offsets, so reset each reader that has saved an offset of the target.';
}

/** What the operator is told afterward. */
export function undoneNoticeOf(topic: TopicInfo): string {
  const step = isHandedOver(topic) ? 'run mirror reinstate, and then start' : 'start';
  return `topic "${topic.name}" is a copy again: ${step} its applications in the source`;
}

/** Says why the feature levels do not allow the undo, if so. */
export async function undoObstacle({ source, target }: UndoParts, topic: TopicInfo): Promise<string | undefined> {
  const what = `Undoing the promotion of topic "${topic.name}" needs feature level`;
  const upgrade = 'Upgrade the nodes, and run `logdrive cluster upgrade`';
  if (isHandedOver(topic)) {
    if ((await canSkipOffsets(source)) && (await canSkipOffsets(target))) return undefined;
    const remedy = `${upgrade}, or run \`logdrive mirror reinstate --force --keep-offsets\` first.`;
    return `${what} ${LOST_OFFSETS_LEVEL} in both clusters, or the source would reuse the target's offsets. ${remedy}`;
  }
  if (!(await hasFeatureLevel(target, TOKEN_FLOOR_LEVEL))) return undefined;
  if (await hasFeatureLevel(source, TOKEN_FLOOR_LEVEL)) return undefined;
  return `${what} ${TOKEN_FLOOR_LEVEL} in the source, or fencing tokens would go back. ${upgrade} there.`;
}

/** Runs before the target is demoted. @throws LogError FORBIDDEN if the source would refuse prepareSource(). */
export async function expectMayPrepare(parts: UndoParts, topic: TopicInfo): Promise<void> {
  // Only an attempt shows whether the caller may raise the tokens.
  if (!isHandedOver(topic)) return await raiseTokens(parts, topic);
  const obstacle = await demotionObstacle(parts.source, topic.name);
  if (obstacle === undefined) return;
  const what = `Topic "${topic.name}" must skip the offsets of the target in the source.`;
  throw new LogError('FORBIDDEN', `${what} ${obstacle}`, { outcome: 'none' });
}

/** @param copy The demoted topic of the target. @param targetTails Its final tails. */
export async function prepareSource(
  parts: UndoParts,
  topic: TopicInfo,
  copy: TopicInfo,
  targetTails: readonly number[],
): Promise<void> {
  if (!isHandedOver(topic)) return await raiseTokens(parts, topic);
  // A takeover that keeps failing must not fill the history of the source.
  if (!hasSkipped(topic, copy, targetTails)) await skipOffsets(parts.source, topic);
}

/** Whether an earlier attempt has started a timeline in the source above all offsets of the target. */
function hasSkipped(topic: TopicInfo, copy: TopicInfo, targetTails: readonly number[]): boolean {
  const last = topic.timelines?.at(-1);
  const inTarget = copy.timelines ?? [];
  if (last?.resumesAt === undefined || followsLoss(last)) return false;
  if (inTarget.some((timeline) => isSameTimeline(timeline, last))) return false;
  return last.resumesAt > Math.max(...targetTails, ...inTarget.map(({ resumesAt = 0 }) => resumesAt));
}

async function raiseTokens({ source, target }: UndoParts, { name }: TopicInfo): Promise<void> {
  if (await hasFeatureLevel(target, TOKEN_FLOOR_LEVEL)) await raiseSourceTokens(source, name);
}
