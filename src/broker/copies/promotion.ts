/**
 * Promotes the copy of a topic, and starts a new timeline at its tails.
 *
 *   1. A catalog entry fences the mirror. Applications are still refused.
 *   2. The leader of each partition waits until it has applied that entry and a majority of the voters have flushed
 *      it, and then commits an entry of its own. Every append that it admitted before is ordered before that one, so
 *      the tail that it reports is final.
 *   3. A catalog entry raises the floor of fencing tokens. The next one adds the timeline, and admits applications.
 *
 * After a crash between 1 and 3 nobody can write, and a repeated call continues at 2. Of two concurrent calls, the
 * first one to reach 3 wins, and the other one changes nothing. No application appends before 3, so none of its
 * records gets an id from the timeline of the source.
 *
 * A replica that has not applied 1 may become the leader after 2, but only with the vote of a node that has. That node
 * reports its catalog first, and the new leader then admits no append until it has caught up (produce.ts). So no record
 * ever lies between the reported tail and the new timeline.
 */
import type { Random } from '../../base/env.ts';
import type { CatalogCommand, CatalogOutcome, CatalogTopic } from '../../machines/index.ts';
import { type FieldsOf, LogError, type MirrorMark, type TopicInfo } from '../../protocol/index.ts';
import { failAsUnknown } from '../leaders/leader-requests.ts';
import { expectEpoch } from './mirrored-topic.ts';
import { raiseTokenFloor } from './token-floor.ts';

export interface PromotionParts {
  readonly random: Random;
  nowMs(): number;
  /** The topic in this node's catalog. @throws LogError TOPIC_NOT_FOUND */
  topic(): CatalogTopic;
  /** Resolves once this node has applied the command. */
  change(command: CatalogCommand): Promise<CatalogOutcome>;
  /** Step 2, for all catalog entries that this node has applied. */
  finalTail(groupId: number): Promise<number>;
}

/** Timeline numbers are above every topic id, and have at most 15 digits like the other parts of a job id. */
const NUMBER_MIN = 2 ** 32;
const NUMBER_BYTES = 6;

export function randomTimelineNumber(random: Random, min: number): number {
  return min + random.bytes(NUMBER_BYTES).reduce((sum, byte) => sum * 256 + byte, 0);
}

/** The mark as the description of a topic shows it. */
export function describedMark({
  hasTimes,
  takenAtMs: _,
  ...mirror
}: MirrorMark): Pick<TopicInfo, 'mirror' | 'keepsTimes'> {
  return { mirror, ...(hasTimes && mirror.isPromoted !== true && { keepsTimes: hasTimes }) };
}

/** Does nothing to a topic that is not a copy. With `fenceOnly` it stops after step 2. */
export async function promote(parts: PromotionParts, fields: FieldsOf<'promoteTopic'>): Promise<void> {
  const { topic, forgetSource, fenceOnly } = fields;
  if (fenceOnly === true && forgetSource === true) throw new LogError('INVALID', 'fenceOnly excludes forgetSource.');
  const { id: topicId } = parts.topic();
  const isReplaced = fields.topicId !== undefined && fields.topicId !== topicId;
  if (!isReplaced && fields.mirrorEpoch !== undefined) expectEpoch(parts.topic(), fields.mirrorEpoch);
  let outcome = isReplaced ? 'not-found' : await parts.change({ kind: 'fence-mirror', topicId });
  if (outcome === 'done') {
    const tails = parts.topic().partitions.map(({ groupId }) => parts.finalTail(groupId));
    const firstOffsets = await Promise.all(tails).catch(failAsUnknown);
    if (fenceOnly === true) return;
    await raiseTokenFloor(parts).catch(failAsUnknown);
    const number = randomTimelineNumber(parts.random, NUMBER_MIN);
    const command = { kind: 'start-timeline', topicId, number, firstOffsets, forgetSource } as const;
    outcome = await parts.change({ ...command, atMs: parts.nowMs() }).catch(failAsUnknown);
  }
  if (outcome === 'done' || outcome === 'exists') return;
  const options = { details: { topic } };
  if (outcome === 'not-found') throw new LogError('TOPIC_NOT_FOUND', `Topic "${topic}" was deleted.`, options);
  if (outcome === 'invalid') throw new LogError('INVALID', `Topic "${topic}" is internal, and never a copy.`, options);
  throw new LogError('FORBIDDEN', `A mirror has taken topic "${topic}" back during its promotion.`, options);
}
