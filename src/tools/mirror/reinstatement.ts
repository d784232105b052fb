/**
 * Makes demoted topics writable again after a switch that did not finish. Two clusters must never accept writes to one
 * topic, so this holds the lock of promotions, under which a switch also confirms that its topics are still demoted.
 */
import type { Client, TopicInfo } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { isHandedOver, setDemotion } from '../copy/demotion.ts';
import { OFFSETS_REUSED } from '../copy/recovery-warnings.ts';
import { ignoring } from '../copy/refusal.ts';
import { type LockParts, withPromotionLock } from './promotion.ts';
import { raiseSourceTokens } from './source-tokens.ts';
import { clusterIdOf, currentTopicsOf, isCopy, isWanted } from './topics.ts';

/** The demoted topics among `patterns`, except those that have become copies. */
export async function demotedIn(source: Client, patterns: readonly string[]): Promise<readonly TopicInfo[]> {
  const topics = [...(await currentTopicsOf(source)).values()];
  return topics.filter((topic) => topic.demotion !== undefined && isWanted(topic, patterns));
}

/**
 * Reinstates all of the topics or none, because a queue and its dead letters must stay in one cluster.
 * @throws LogError INVALID unless the target has a copy of each, whose promotion has not begun.
 */
export async function reinstate(
  parts: LockParts & { readonly source: Client },
  topics: readonly TopicInfo[],
): Promise<void> {
  const { source, target } = parts;
  const [sourceId, targetId] = [await clusterIdOf(source, 'source'), await clusterIdOf(target, 'target')];
  const expectNoPromotion = async (): Promise<void> => {
    const inTarget = await currentTopicsOf(target);
    for (const { name, id, demotion } of topics) {
      const copy = demotion?.clusterId === targetId ? inTarget.get(name) : undefined;
      const isOwn = copy?.mirror?.clusterId === sourceId && copy.mirror.topicId === id;
      if (isOwn && isCopy(copy) && copy.isPromoting !== true) continue;
      const what = isOwn ? 'has begun' : 'cannot be ruled out, because the target is not waiting with a copy of it';
      throw new LogError('INVALID', `Nothing was reinstated. The promotion of topic "${name}" ${what}.`);
    }
  };
  // A target without a majority fails this check, whereas the lock would wait for it.
  await expectNoPromotion();
  await withPromotionLock(parts, async (signal) => {
    await expectNoPromotion();
    signal?.throwIfAborted();
    await endDemotions(source, topics);
  });
}

/**
 * Reinstates the topics without asking the target, which may have promoted them. The fencing tokens rise before the
 * first topic opens, so a crash cannot leave a writable topic with tokens below those of the target.
 * @returns the warnings about what can be lost or reused.
 */
export async function reinstateUnchecked(source: Client, topics: readonly TopicInfo[]): Promise<readonly string[]> {
  const handedOver = topics.filter(isHandedOver).map(({ name }) => name);
  const warnings: string[] = [];
  if (handedOver.length > 0) {
    warnings.push(`${handedOver.join(', ')}: any records that the target has accepted are lost. ${OFFSETS_REUSED}`);
    await raiseSourceTokens(source, handedOver[0]!);
  }
  await endDemotions(source, topics);
  return warnings;
}

async function endDemotions(source: Client, topics: readonly TopicInfo[]): Promise<void> {
  await concurrently(topics, (topic) => setDemotion(source, topic, undefined).catch(ignoring('TOPIC_NOT_FOUND')));
}
