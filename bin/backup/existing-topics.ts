/** A restore only creates topics. This file finds those that exist but hold nothing, so that it can replace them. */
import type { Client, TopicInfo } from '../../src/client/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { ignoring } from '../copy/refusal.ts';

/** The `mirror.source` of a topic until its restore is complete. */
export const RESTORE_SOURCE = 'a backup that is being restored';

/**
 * An unused dead-letter topic, such as an earlier restore creates with a queue, can always be replaced.
 * @param replacesUnused So can any topic that never had a record, and the copy that an interrupted restore has left.
 * @throws LogError TOPIC_EXISTS if any other topic has one of these names.
 */
export async function replaceableTopics(
  client: Client,
  names: Iterable<string>,
  replacesUnused: boolean,
): Promise<ReadonlySet<string>> {
  const replaceable = new Set<string>();
  const taken: string[] = [];
  await concurrently(names, async (name) => {
    const topic = await client.admin.describeTopic(name).catch(ignoring('TOPIC_NOT_FOUND'));
    if (topic === undefined) return;
    const isReplaceable = replacesUnused
      ? isUnfinished(topic) || (await isEmpty(client, topic))
      : await isUnusedForDeadLetters(client, topic);
    if (isReplaceable) replaceable.add(name);
    else taken.push(name);
  });
  const [first, ...others] = taken.sort();
  if (first === undefined) return replaceable;
  const more = others.length === 0 ? '' : ` The same is true of ${others.join(', ')}.`;
  const rule = replacesUnused ? 'replaces only topics that never had a record' : 'only creates new topics';
  throw new LogError('TOPIC_EXISTS', `Topic "${first}" already exists.${more} A restore ${rule}.`);
}

/** Deletes one of replaceableTopics(). An application may have begun to use it since, so it is checked again. */
export async function removeReplaceable(client: Client, name: string, replacesUnused: boolean): Promise<void> {
  if (replacesUnused && (await replaceableTopics(client, [name], true)).size === 0) return;
  await client.admin.deleteTopic(name);
}

/** A copy that was promoted by hand still names its source, but applications may have written to it. */
function isUnfinished({ mirror }: TopicInfo): boolean {
  return mirror?.source === RESTORE_SOURCE && mirror.isPromoted !== true;
}

async function isEmpty(client: Client, { name, partitions, mirror }: TopicInfo): Promise<boolean> {
  if (mirror !== undefined) return false;
  const tails = await Promise.all(partitions.map(({ partition }) => client.topic(name).tail(partition)));
  return tails.every(({ offset }) => offset === 0) && (await hasNone(client.admin.listLater(name)));
}

async function isUnusedForDeadLetters(client: Client, topic: TopicInfo): Promise<boolean> {
  if (topic.partitions.length > 1 || !(await isEmpty(client, topic))) return false;
  return (await hasNone(client.admin.listQueues(topic.name))) && (await takesDeadLetters(client, topic.name));
}

async function hasNone(rows: AsyncIterable<unknown>): Promise<boolean> {
  const first = await rows[Symbol.asyncIterator]().next().catch(ignoring('UNSUPPORTED'));
  return first?.done !== false;
}

async function takesDeadLetters({ admin }: Client, name: string): Promise<boolean> {
  let isFound = false;
  await concurrently((await admin.run('listTopics', {})).topics, async ({ name: topic }) => {
    if (isFound) return;
    const listed = await admin
      .run('listQueues', { topic })
      .catch(ignoring('TOPIC_NOT_FOUND', 'FORBIDDEN', 'UNSUPPORTED'));
    if (listed?.queues.some(({ deadLetters }) => deadLetters === name) === true) isFound = true;
  });
  return isFound;
}
