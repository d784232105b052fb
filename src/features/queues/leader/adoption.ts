/**
 * Imports the dead letters of earlier releases, and of a backup, as dead jobs of their queue. The leader of the jobs'
 * partition scans the dead-letter topic once. If it is interrupted, the next leader starts over, which is harmless
 * because a job that is already dead stays as it is.
 */
import { expectAppended } from '../../../broker/leaders/leader-requests.ts';
import type { TopicLog } from '../../../node/index.ts';
import type { QueueContext } from '../context.ts';
import { type Adopted, encodeQueueCommand } from '../machine/index.ts';
import { queueIn } from '../settings/settings.ts';

/**
 * @param target The queue in the state machine that gets the dead jobs: `queue` itself, or its archive.
 * @throws LogError if a partition cannot be read now.
 */
export async function adoptLetters(
  { deadLetters, host: { catalog } }: Pick<QueueContext, 'deadLetters' | 'host'>,
  { groupId, log }: { readonly groupId: number; readonly log: TopicLog },
  queue: string,
  target: string,
): Promise<void> {
  const propose = async (dead: readonly Adopted[], isLast: boolean): Promise<void> => {
    expectAppended(await log.propose(encodeQueueCommand({ kind: 'adopt', queue: target, isLast, dead })));
  };
  const topic = catalog.topicOfGroup(groupId);
  const { partition = 0 } = topic?.partitions.find((other) => other.groupId === groupId) ?? {};
  const { deadLetters: name = false } = queueIn(topic, queue) ?? {};
  const sources = name === false ? [] : (catalog.topic(name)?.partitions ?? []);
  for (const source of sources) {
    for (let from: number | undefined = 0; from !== undefined;) {
      const { dead, next } = await deadLetters.scan(source.groupId, { topic: topic!.name, queue, partition, from });
      if (dead.length > 0) await propose(dead, false);
      from = next;
    }
  }
  await propose([], true);
}
