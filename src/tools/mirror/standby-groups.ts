/**
 * Finds the groups that already have members on the copies. No import changes the position of an owned partition, so
 * after a switch or promotion such a group repeats records, and a group that commits output appends that
 * output twice.
 */
import type { Client, GroupInfo } from '../../client/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { Lookups } from '../copy/lookups.ts';
import { ignoring, isPartitionError, isRefusal } from '../copy/refusal.ts';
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
    const read = topicsReadBy(await readGroup(inTarget, name));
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

/**
 * Says which of the groups that commit output have members on the copy of their input. It does not need the source.
 * A group that the caller may not inspect is left out.
 */
export async function standbyProblem(
  { admin }: Client,
  topic: string,
  committing: readonly string[],
): Promise<string | undefined> {
  const found: string[] = [];
  try {
    await concurrently(committing, async (name) => {
      const group = await admin.describeGroup(name).catch(ignoring('GROUP_NOT_FOUND', 'FORBIDDEN', 'WRONG_KIND'));
      if (topicsReadBy(group).has(topic)) found.push(`"${name}"`);
    });
  } catch (error) {
    if (isPartitionError(error)) return `Its groups cannot be read in the target. ${error.message}`;
    throw error;
  }
  if (found.length === 0) return undefined;
  const what = `These groups commit output, and already have members in the target: ${found.sort().join(', ')}.`;
  return `${what} They would repeat their output after a promotion. Stop those members until the promotion has ended.`;
}

function topicsReadBy(group: Pick<GroupInfo, 'consumers' | 'partitions'> | undefined): ReadonlySet<string> {
  const { consumers = [], partitions = [] } = group ?? {};
  const owned = partitions.flatMap(({ topic, owner }) => (owner === undefined ? [] : topic));
  return new Set([...consumers.flatMap(({ topics }) => topics), ...owned]);
}
