/**
 * Looks up the topics that a request names. Kafka clients wait for an unknown topic, so one outside the caller's
 * permissions is reported as forbidden. That depends only on its name, and does not reveal whether it exists.
 */
import type { BrokerApi } from '../../../api/index.ts';
import {
  isCovered,
  LogError,
  mayKnowTopic,
  shown,
  type TopicInfo,
  type TopicRef,
  topicNameProblem,
} from '../../../protocol/index.ts';
import { Refusal } from '../wire/errors.ts';

/** Returns undefined if the topic does not exist. @throws Refusal; LogError if this node cannot tell. */
export async function findTopic(api: BrokerApi, ref: TopicRef): Promise<TopicInfo | undefined> {
  try {
    return await api.locateTopic(ref);
  } catch (error) {
    if (!LogError.is(error) || error.code !== 'TOPIC_NOT_FOUND') throw error;
    if ('id' in ref || mayKnowTopic(api.rights, ref.name)) return undefined;
    throw forbidden(api, 'a permission', ref.name);
  }
}

export async function expectTopic(api: BrokerApi, ref: TopicRef): Promise<TopicInfo> {
  const topic = await findTopic(api, ref);
  if (topic !== undefined) return topic;
  if ('id' in ref) throw new Refusal('UNKNOWN_TOPIC_ID');
  throw new Refusal('UNKNOWN_TOPIC_OR_PARTITION', `There is no topic ${shown(ref.name)}.`);
}

export function validName(name: string): string {
  const problem = topicNameProblem(name);
  if (problem !== undefined) throw new Refusal('INVALID_TOPIC_EXCEPTION', problem);
  return name;
}

export function hasRight({ rights }: BrokerApi, right: 'read' | 'manage', topic: string): boolean {
  return rights.admin === true || isCovered(rights[right], topic);
}

/** Predicts the verdict of the API, for a dry run or for one topic among several. It does not replace that check. */
export function expectRight(api: BrokerApi, right: 'read' | 'manage', topic: string): void {
  if (!hasRight(api, right, topic)) throw forbidden(api, `the permission \`${right}\``, topic);
}

function forbidden({ caller }: BrokerApi, what: string, topic: string): Refusal {
  return new Refusal('TOPIC_AUTHORIZATION_FAILED', `User "${caller.name}" needs ${what} on topic ${shown(topic)}.`);
}
