/** Restricts writes to a topic that is demoted, or mirrors a topic of another cluster. */
import { type CatalogTopic, mirrorOf } from '../../machines/index.ts';
import { LogError } from '../../protocol/index.ts';
import { beingRestored, isBeingRestored } from '../../protocol/restores.ts';
import type { AppendRequest } from '../api.ts';
import { isSlotProducer } from '../appends/cluster-producers.ts';

/**
 * Only its mirror may write to a copy, so that both topics have the same offsets.
 * @param mirrorEpoch The epoch of the writing mirror, or undefined for any other writer.
 * @throws LogError FORBIDDEN, NOT_YET, PRODUCER_FENCED
 */
export function expectWriter(topic: CatalogTopic, mirrorEpoch?: number): void {
  const { name } = topic;
  const mirror = mirrorOf(topic);
  if (mirror === undefined) expectNotDemoted(topic);
  if (mirror?.epoch === mirrorEpoch && topic.isPromoting !== true) return;
  if (mirrorEpoch === undefined && isBeingRestored(topic)) throw beingRestored(name);
  const details = { topic: name };
  if (topic.isPromoting === true) {
    const advice = `If that was interrupted: logdrive mirror promote -t ${name}`;
    throw new LogError('FORBIDDEN', `Topic "${name}" is being promoted. ${advice}`, { details });
  }
  if (mirror === undefined) {
    throw new LogError('FORBIDDEN', `Topic "${name}" is no mirror any more: nothing is copied into it.`, { details });
  }
  if (mirrorEpoch === undefined) {
    const what = `Topic "${name}" is a mirror of ${mirror.source}: write there.`;
    const advice = `If that cluster is lost: logdrive mirror promote -t ${name}`;
    throw new LogError('FORBIDDEN', `${what} ${advice}`, { details });
  }
  expectEpoch(topic, mirrorEpoch);
}

/** The append times of a request's batches. Only a copy with the mark `hasTimes` keeps the times of its source. */
export function keptTimesOf(
  topic: CatalogTopic,
  { appendTimes }: Pick<AppendRequest, 'appendTimes'>,
): readonly number[] | undefined {
  return mirrorOf(topic)?.hasTimes === true ? appendTimes : undefined;
}

/** @param batches The number of batches in the request. @throws LogError INVALID */
export function expectTimes(
  topic: CatalogTopic,
  { mirrorEpoch, appendTimes }: Pick<AppendRequest, 'mirrorEpoch' | 'appendTimes'>,
  batches: number,
): void {
  if (mirrorEpoch === undefined && (appendTimes?.length ?? 0) > 0)
    throw new LogError('INVALID', 'appendTimes needs mirrorEpoch.');
  if (mirrorOf(topic)?.hasTimes !== true || appendTimes?.length === batches) return;
  const what = `Topic "${topic.name}" keeps the append times of its source, so appendTimes needs one for each batch.`;
  throw new LogError('INVALID', what, { details: { topic: topic.name } });
}

/** @throws LogError PRODUCER_FENCED if the topic is a copy with another epoch. */
export function expectEpoch(topic: CatalogTopic, mirrorEpoch: number): void {
  const { epoch = mirrorEpoch } = mirrorOf(topic) ?? {};
  if (epoch === mirrorEpoch) return;
  const what = `Another ${isBeingRestored(topic) ? 'restore' : 'mirror'} copies topic "${topic.name}" now.`;
  throw new LogError('PRODUCER_FENCED', what, { outcome: 'none', details: { topic: topic.name, epoch } });
}

/**
 * Like expectWriter(), but a demoted topic accepts a fence: it appends no record, and settles a batch in flight. It
 * also accepts the rest of a commit that has begun, for which the demotion waits.
 */
export function expectAppender(
  topic: CatalogTopic,
  { mirrorEpoch, isFence, producer }: Partial<Pick<AppendRequest, 'mirrorEpoch' | 'isFence' | 'producer'>>,
): void {
  if (topic.demotion !== undefined && mirrorOf(topic) === undefined && isSlotProducer(producer)) return;
  if (isFence !== true || topic.demotion === undefined) expectWriter(topic, mirrorEpoch);
}

/** @throws LogError FORBIDDEN, NOT_YET */
export function expectNotDemoted(topic: CatalogTopic | undefined): void {
  if (topic?.demotion === undefined) return;
  const { name, demotion } = topic;
  if (demotion.reason === 'restore') throw beingRestored(name, `run \`logdrive mirror reinstate -t ${name} --force\``);
  const what = `Topic "${name}" was demoted by a ${demotion.reason}: write to the other cluster.`;
  const advice = `If the ${demotion.reason} was abandoned: logdrive mirror reinstate -t ${name}`;
  throw new LogError('FORBIDDEN', `${what} ${advice}`, { details: { topic: name } });
}

/** Like expectNotDemoted(), but a copy passes, because the import of its queues drops jobs. */
export function expectJobsChangeable(topic: CatalogTopic | undefined): void {
  if (topic !== undefined && mirrorOf(topic) === undefined) expectNotDemoted(topic);
}

/** The condition of a change in the field `ifCopy`: a topic must still be a copy, optionally of one mirror. */
export interface CopyCondition {
  readonly topicId: number;
  readonly mirrorEpoch: number | undefined;
}

/** @throws LogError INVALID */
export function parseCopyCondition(text: string): CopyCondition {
  const [, topicId, epoch] = /^(\d{1,15})(?:@(\d{1,15}))?$/.exec(text) ?? [];
  if (topicId === undefined) throw new LogError('INVALID', 'ifCopy must be TOPIC_ID or TOPIC_ID@EPOCH.');
  return { topicId: Number(topicId), mirrorEpoch: epoch === undefined ? undefined : Number(epoch) };
}

/**
 * Without an epoch, a copy whose promotion has begun passes too, because that promotion still imports its state.
 * @throws LogError FORBIDDEN, PRODUCER_FENCED
 */
export function expectCopy(topic: CatalogTopic, { mirrorEpoch }: CopyCondition): void {
  if (mirrorEpoch !== undefined) expectWriter(topic, mirrorEpoch);
  if (mirrorOf(topic) !== undefined) return;
  throw new LogError('FORBIDDEN', `Topic "${topic.name}" is no copy any more.`, { details: { topic: topic.name } });
}
