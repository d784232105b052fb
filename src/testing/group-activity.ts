/** Observes how far the running consumer groups have come, for idle({ groups }). */
import type { Client } from '../client/index.ts';
import type { GroupInfo } from '../protocol/index.ts';
import type { ClientTasks } from './client-tasks.ts';

export interface GroupState {
  /** A description that changes whenever the group makes progress, or its topic grows. */
  readonly state: string;
  readonly isBehind: boolean;
}

/**
 * The consumers of the broker's own clients report their progress directly, because they save it only every second, or
 * never. Of other consumers, only the saved positions are known.
 * @param expected The groups that count as behind while they have no consumer.
 */
export async function observeGroups(
  client: Client,
  tasks: ClientTasks,
  expected: readonly string[],
): Promise<readonly GroupState[]> {
  const described = new Map<string, GroupInfo>();
  for await (const { group, kind, consumers } of client.admin.listGroups()) {
    if (kind === 'group' && consumers > 0) described.set(group, await client.admin.describeGroup(group));
  }
  const foreign = [...described.values()].flatMap(({ group, consumers, partitions }) =>
    consumers
      .filter(({ consumer }) => !tasks.knowsConsumer(consumer))
      // A classic Kafka consumer is stored without topics.
      .flatMap(({ topics }) => (topics.length > 0 ? topics : partitions.map(({ topic }) => topic)))
      .map((topic) => ({ group, topic })),
  );
  const read = new Map(
    [...tasks.consumers, ...foreign].map(({ group, topic }) => [`${topic} ${group}`, { group, topic }]),
  );
  const running = new Set([...read.values()].map(({ group }) => group));
  const states: GroupState[] = expected
    .filter((group) => !running.has(group))
    .map((group) => ({
      state: `group "${group}" has no consumer, so it has not started or has ended`,
      isBehind: true,
    }));
  for (const { group, topic } of read.values()) {
    states.push(await observeGroup(client, tasks, { group, topic, info: described.get(group) }));
  }
  return states;
}

async function observeGroup(
  { admin }: Client,
  tasks: ClientTasks,
  { group, topic, info }: { readonly group: string; readonly topic: string; readonly info: GroupInfo | undefined },
): Promise<GroupState> {
  const { partitions } = await admin.describeTopic(topic);
  const own = tasks.consumers.filter((each) => each.group === group && each.topic === topic);
  const rows = partitions.map(({ partition, earliest, tail, state }) => {
    const row = info?.partitions.find((each) => each.topic === topic && each.partition === partition);
    const isForeign = row?.owner === undefined ? own.length === 0 : !tasks.knowsConsumer(row.owner);
    const reported = own.flatMap((each) => each.handledIn(partition) ?? []).at(0);
    const handled = isForeign ? Math.max(row?.next ?? 0, earliest) : reported;
    return { partition, tail, handled, isBehind: state !== 'ok' || handled === undefined || handled < tail };
  });
  const behind = rows.filter(({ isBehind }) => isBehind);
  const places = (behind.length > 0 ? behind : rows).map(({ partition, tail, handled }) =>
    handled === undefined
      ? `has not started partition ${partition}`
      : `is at offset ${handled} of ${tail} in partition ${partition}`,
  );
  return { state: `group "${group}" of topic "${topic}" ${places.join(', ')}`, isBehind: behind.length > 0 };
}
