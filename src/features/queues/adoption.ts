/**
 * Dead letters of earlier versions, and of a backup, become dead jobs of their queue. The leader of the jobs looks
 * through the topic of the dead letters once. If it ends on the way, the next one begins again: a job that is dead
 * already stays as it is.
 */

import { expectAppended } from '../../broker/leader-requests.ts';
import type { Catalog } from '../../machines/index.ts';
import type { TopicLog } from '../../node/index.ts';
import type { Relays } from './dead-letters/relays.ts';
import { type Adopted, encodeQueueCommand } from './machine/index.ts';

export interface AdoptionParts {
  readonly relays: Pick<Relays, 'lettersOf'>;
  readonly catalog: Pick<Catalog, 'topic' | 'topicOfGroup'>;
  /** Of the jobs. */
  readonly groupId: number;
  readonly log: TopicLog;
}

/**
 * @param target The queue of the state machine that gets the dead jobs.
 * @throws LogError when a partition cannot be read now.
 */
export async function adoptLetters(parts: AdoptionParts, queue: string, target: string): Promise<void> {
  const { relays, catalog, groupId, log } = parts;
  const propose = async (dead: readonly Adopted[], isLast: boolean): Promise<void> => {
    expectAppended(await log.propose(encodeQueueCommand({ kind: 'adopt', queue: target, isLast, dead })));
  };
  const topic = catalog.topicOfGroup(groupId);
  const { partition = 0 } = topic?.partitions.find((placed) => placed.groupId === groupId) ?? {};
  const { deadLetters = false } = topic?.queues?.find(({ name }) => name === queue) ?? {};
  const letters = deadLetters === false ? [] : (catalog.topic(deadLetters)?.partitions ?? []);
  for (const place of letters) {
    for (let from: number | undefined = 0; from !== undefined; ) {
      const { dead, next } = await relays.lettersOf(place.groupId, { topic: topic!.name, queue, partition, from });
      if (dead.length > 0) await propose(dead, false);
      from = next;
    }
  }
  await propose([], true);
}
