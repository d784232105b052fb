/**
 * Finds the groups that already have members on the copies. No import changes the position of an owned partition, so
 * after a switch such a group repeats records, and a group that commits output appends that output twice.
 */
import type { Client } from '../../client/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { Lookups } from '../copy/lookups.ts';
import { isRefusal } from '../copy/refusal.ts';
import { groupsWith, readGroup } from '../state/index.ts';

export interface StandbyGroup {
  readonly name: string;
  /** One of the topics that it reads in the target. */
  readonly topic: string;
  readonly commitsOutput: boolean;
}

/** Returns the groups of the source whose members in the target read one of the topics, in the order of their names. */
export async function standbyGroups(
  { source, target }: { readonly source: Client; readonly target: Client },
  topics: readonly string[],
): Promise<readonly StandbyGroup[]> {
  const [inSource, inTarget] = [new Lookups(source), new Lookups(target)];
  const found: StandbyGroup[] = [];
  await concurrently(await groupsWith(target, 'consumers'), async (name) => {
    const { consumers = [], partitions = [] } = (await readGroup(inTarget, name)) ?? {};
    const owned = partitions.flatMap(({ topic, owner }) => (owner === undefined ? [] : topic));
    const read = new Set([...consumers.flatMap((consumer) => consumer.topics), ...owned]);
    const topic = topics.find((one) => read.has(one));
    if (topic === undefined) return;
    try {
      const original = await readGroup(inSource, name);
      if (original?.partitions.some((row) => read.has(row.topic) && topics.includes(row.topic)) !== true) return;
      found.push({ name, topic, commitsOutput: original.targets.length > 0 });
    } catch (error) {
      // A group that the caller may not inspect in the source gets a warning.
      if (!isRefusal(error, 'FORBIDDEN')) throw error;
      found.push({ name, topic, commitsOutput: false });
    }
  });
  return found.sort((a, b) => (a.name < b.name ? -1 : 1));
}
