/**
 * Prepares the source for applications that return from a promoted or restored topic, whose records are given up.
 *
 * - An undo always needs a --discard-from flag. A restored topic without records of its own only seeds a copy.
 * - Every undo raises the tokens of the source above those of the target.
 * - If the source is demoted and ends at the fork, the target may have continued at its tails, so the source skips the
 *   offsets of the target.
 * - Otherwise the source continues at its own offsets. It has records above the fork, or may get some, so no gap at its
 *   tails would lead a reader of the target back to the fork.
 *
 * The takeover (adoption.ts) erases the evidence of the promotion only afterward, so a crash repeats these steps.
 */
import type { Client, TopicInfo } from '../../client/index.ts';
import { LOST_OFFSETS_LEVEL, TOKEN_FLOOR_LEVEL } from '../../protocol/feature-level.ts';
import { followsLoss, isSameTimeline } from '../../protocol/index.ts';
import { isHandedOver, skipOffsets } from '../copy/demotion.ts';
import { canSkipOffsets, hasFeatureLevel } from '../copy/level-check.ts';
import { OFFSETS_SKIP } from '../copy/new-offsets.ts';
import { raiseSourceTokens } from './source-tokens.ts';

interface UndoParts {
  readonly source: Client;
  readonly target: Client;
}

export interface Undo {
  readonly skipsOffsets: boolean;
  readonly targetTails: readonly number[];
}

/** Where the two sides of a partition diverge. */
export interface Fork {
  readonly partition: number;
  /** The source has had every record of the target below this offset. */
  readonly common: number;
  readonly sourceTail: number;
  readonly targetTail: number;
}

/** @param topic The topic in the source. */
export function planUndo(topic: TopicInfo, forks: readonly Fork[]): Undo {
  return {
    skipsOffsets: isHandedOver(topic) && forks.every(({ common, sourceTail }) => common === sourceTail),
    targetTails: forks.map(({ targetTail }) => targetTail),
  };
}

/** The notice that the operator gets before confirming. @param topic The topic in the source. */
export function undoNoticeOf(topic: TopicInfo, { skipsOffsets }: Undo): string {
  if (skipsOffsets) return `In the source, ${OFFSETS_SKIP}.`;
  const readers = 'The source keeps its offsets, so reset each reader that has saved an offset of the target.';
  if (topic.demotion !== undefined) return readers;
  return `Applications that return to the source before this undo can get lower fencing tokens. ${readers}`;
}

/** The notice that the operator gets afterward. */
export function undoneNoticeOf(topic: TopicInfo): string {
  const step = isHandedOver(topic) ? 'run mirror reinstate, and then start' : 'start';
  return `topic "${topic.name}" is a copy again: ${step} its applications in the source`;
}

/** Says why the feature levels do not allow the undo, if so. */
export async function undoObstacle(
  { source, target }: UndoParts,
  topic: TopicInfo,
  undo: Undo,
): Promise<string | undefined> {
  const what = `Undoing the promotion of topic "${topic.name}" needs feature level`;
  const upgrade = 'Upgrade the nodes, and run `logdrive cluster upgrade`';
  if (undo.skipsOffsets) {
    if ((await canSkipOffsets(source)) && (await canSkipOffsets(target))) return undefined;
    const remedy = `${upgrade}, or run \`logdrive mirror reinstate --force --keep-offsets\` first.`;
    return `${what} ${LOST_OFFSETS_LEVEL} in both clusters, or the source would reuse the target's offsets. ${remedy}`;
  }
  if (!(await hasFeatureLevel(target, TOKEN_FLOOR_LEVEL))) return undefined;
  if (await hasFeatureLevel(source, TOKEN_FLOOR_LEVEL)) return undefined;
  return `${what} ${TOKEN_FLOOR_LEVEL} in the source, or fencing tokens would go back. ${upgrade} there.`;
}

/** @param copy The demoted topic of the target, whose tails are final. */
export async function prepareSource(parts: UndoParts, topic: TopicInfo, copy: TopicInfo, undo: Undo): Promise<void> {
  await raiseTokens(parts, topic);
  // A takeover that keeps failing must not fill the history of the source.
  if (undo.skipsOffsets && !hasSkipped(topic, copy, undo.targetTails)) await skipOffsets(parts.source, topic);
}

/** Whether an earlier attempt has started a timeline in the source above all offsets of the target. */
function hasSkipped(topic: TopicInfo, copy: TopicInfo, targetTails: readonly number[]): boolean {
  const last = topic.timelines?.at(-1);
  const inTarget = copy.timelines ?? [];
  if (last?.resumesAt === undefined || followsLoss(last)) return false;
  if (inTarget.some((timeline) => isSameTimeline(timeline, last))) return false;
  return last.resumesAt > Math.max(...targetTails, ...inTarget.map(({ resumesAt = 0 }) => resumesAt));
}

/** @throws LogError FORBIDDEN unless the caller is an administrator of the source. */
export async function raiseTokens({ source, target }: UndoParts, { name }: TopicInfo): Promise<void> {
  if (await hasFeatureLevel(target, TOKEN_FLOOR_LEVEL)) await raiseSourceTokens(source, name);
}
