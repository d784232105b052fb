/** The Groups tab of a topic: the consumer groups that read it, and their lag in it. */

import type { JSX } from 'preact';
import type { GroupInfo, TopicInfo } from '../client/browser.ts';
import { counted } from './format.ts';
import { GroupFailures } from './group-failures.tsx';
import { lagOf, TotalLag } from './groups.tsx';
import { type Detail, useDetails, useList } from './query.ts';
import { maySeeAll } from './rights.ts';
import { linkTo } from './route.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Time } from './ui.tsx';

export function TopicGroups({ client, caller, topic }: Session & { topic: TopicInfo }): JSX.Element {
  const { value, problem } = useList(['groups'], (signal) => client.admin.listGroups({ signal }));
  // The list does not name the topics of a group, so every group is described.
  const names = value?.filter(({ kind }) => kind === 'group').map(({ group }) => group) ?? [];
  const details: ReadonlyMap<string, Detail<GroupInfo | undefined>> = useDetails(
    ['groups of topic', topic.name],
    names,
    async (name, signal) => partIn(topic.name, await client.admin.describeGroup(name, { details: true, signal })),
    (name) => details.get(name)?.value !== undefined,
  );
  const groups = names.flatMap((name) => details.get(name)?.value ?? []);
  const pending = names.filter((name) => !details.has(name)).length;
  const failed = names.filter((name) => details.get(name)?.problem !== undefined);
  const isWhole = pending === 0 && failed.length === 0 && problem === undefined && maySeeAll(caller);
  return (
    <>
      <Alert text={problem} />
      {failed.length > 0 && (
        <Alert
          text={`${counted(failed.length, 'group')} could not be checked. ${failed[0]}: ${details.get(failed[0]!)?.problem}`}
        />
      )}
      <Table
        label="Consumer groups of the topic"
        rowKey={({ group }) => group}
        problem={problem}
        rows={value && groups}
        empty={isWhole ? 'No consumer group reads this topic.' : 'No consumer group of this topic was found.'}
        columns={[
          {
            title: 'Group',
            cell: ({ group }) => <a href={linkTo(['groups', group])}>{group}</a>,
            sortBy: ({ group }) => group.toLowerCase(),
          },
          { title: 'Members', cell: ({ consumers }) => consumers.length, isNumber: true },
          {
            title: 'Positions',
            cell: (group) => `${positionsOf(group)} of ${counted(topic.partitions.length, 'partition')}`,
            isNumber: true,
          },
          {
            title: 'Lag',
            cell: (group) => <TotalLag group={group} />,
            sortBy: (group) => (group.partitions.some(({ lag }) => lag != null) ? lagOf(group).records : undefined),
            isNumber: true,
          },
          {
            title: 'Last saved',
            cell: ({ partitions }) => <Time ms={Math.max(0, ...partitions.map((row) => row.savedAtMs ?? 0)) || null} />,
          },
        ]}
      />
      <GroupFailures client={client} caller={caller} groups={groups} />
      {pending > 0 && <p class="quiet">Checking {counted(pending, 'more group')}…</p>}
      {!maySeeAll(caller) && <p class="quiet">Without the “monitor” permission, you see only your own groups.</p>}
    </>
  );
}

/** Reduces a group to its members and partitions in one topic. Undefined if it has none. */
function partIn(topic: string, group: GroupInfo): GroupInfo | undefined {
  const consumers = group.consumers.filter(({ topics }) => topics.includes(topic));
  const partitions = group.partitions.filter((row) => row.topic === topic);
  return consumers.length + partitions.length === 0 ? undefined : { ...group, consumers, partitions };
}

function positionsOf({ partitions }: GroupInfo): number {
  return partitions.filter(({ next }) => next != null).length;
}
