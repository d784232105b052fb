/** A restore imports delayed records before it opens their topic, unless something prevents that. */
import type { Client, TopicInfo } from '../../src/client/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { demotionObstacle } from '../copy/demotion.ts';
import { DELAYED, isImportable, type StateItem } from '../state/index.ts';

/**
 * @param topics The topics in the cluster, by the name that their items have.
 * @returns an entry for each topic with delayed records: why they must follow its promotion, if so.
 */
export async function delayObstacles(
  client: Client,
  topics: ReadonlyMap<string, TopicInfo>,
  items: AsyncIterable<StateItem>,
): Promise<ReadonlyMap<string, string | undefined>> {
  const obstacles = new Map<string, string | undefined>();
  for await (const item of items) {
    const topic = topics.get(item.topic);
    if (item.feature !== DELAYED || topic === undefined) continue;
    obstacles.set(item.topic, isImportable(item, topic) ? obstacles.get(item.topic) : 'Some of them need new ids.');
  }
  await concurrently(obstacles, async ([name, obstacle]) => {
    obstacles.set(name, obstacle ?? (await demotionObstacle(client, topics.get(name)!.name)));
  });
  return obstacles;
}
