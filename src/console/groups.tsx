/** The Groups screen: consumer groups with their members, positions and lag. */

import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { formatDuration } from '../base/format.ts';
import type { GroupInfo } from '../client/browser.ts';
import { Action } from './action.tsx';
import { Chart } from './chart.tsx';
import { count, counted, duration } from './format.ts';
import { failureOf, GroupFailures, maySkip } from './group-failures.tsx';
import { type GroupPartition, ResetPositions, SkipRecord } from './group-moves.tsx';
import { changed } from './outcome.tsx';
import { detailSlots, useList, usePolled } from './query.ts';
import { may, maySeeAll } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Heading, hasText, NameFilter, State, Time } from './ui.tsx';

const AGAIN_MS = 5_000;
/** The time span of the lag chart, whose samples are collected only while the page is open. */
const MINUTES = 10;
const LIST_LAG_MS = 10_000;

export function Groups(now: Session): JSX.Element {
  const [, name] = route.value.path;
  return name === undefined ? <List {...now} /> : <Group key={name} {...now} name={name} />;
}

function List({ client, caller }: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value, problem } = useList(['groups'], (signal) => client.admin.listGroups({ signal }));
  return (
    <>
      <Heading title="Groups">
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Alert text={problem} />
      <Table
        label="Consumer groups and locks"
        rowKey={({ group }) => group}
        problem={problem}
        filter={text}
        rows={value?.filter(({ group }) => hasText(group, text))}
        empty={
          maySeeAll(caller) ? 'There are no consumer groups yet.' : 'There are no consumer groups that you may see.'
        }
        columns={[
          { title: 'Name', cell: ({ group }) => <a href={linkTo(['groups', group])}>{group}</a> },
          { title: 'Kind', cell: ({ kind }) => kind },
          { title: 'Members', cell: ({ consumers }) => consumers, isNumber: true },
          { title: 'Partitions', cell: ({ positions }) => positions, isNumber: true },
          {
            title: 'Lag',
            cell: ({ group, kind, positions, consumers }) =>
              positions + consumers === 0 || kind === 'lock' ? '–' : <LagCell client={client} group={group} />,
            isNumber: true,
          },
          { title: 'Last saved', cell: ({ savedAtMs }) => <Time ms={savedAtMs} /> },
        ]}
      />
    </>
  );
}

/** The list of groups has no lag, so each visible row loads its own. */
function LagCell({ client, group }: Pick<Session, 'client'> & { group: string }): JSX.Element {
  const { value, problem } = usePolled(
    ['group lag', group],
    (signal) => detailSlots.run(() => client.admin.describeGroup(group, { details: true, signal })),
    LIST_LAG_MS,
    { isDetail: true },
  );
  if (problem !== undefined) return <span title={problem}>unknown</span>;
  if (value === undefined) return <span class="quiet">…</span>;
  return <TotalLag group={value} />;
}

/** The lag of a group in all its partitions, in records and in time. A group without positions has none. */
export function TotalLag({ group }: { group: GroupInfo }): JSX.Element {
  const { partitions } = group;
  const { records, isPart } = lagOf(group);
  const total = `${isPart ? 'at least ' : ''}${count(records)}${oldest(group)}`;
  // The caller may not see the topics of a group that has no partitions here.
  const isUnknown = isPart || partitions.length === 0;
  return (
    <>
      {partitions.some(({ failure }) => failure) && <State name="failing" />}{' '}
      <span class="nowrap">{partitions.some(({ lag }) => lag != null) ? total : isUnknown ? 'unknown' : '–'}</span>
    </>
  );
}

function oldest({ partitions }: GroupInfo): string {
  const ages = partitions.filter(({ lag }) => lag).map(({ lagMs }) => lagMs);
  const known = ages.filter((age) => age != null);
  if (known.length === 0) return '';
  return `, oldest ${known.length < ages.length ? 'at least ' : ''}${duration(Math.max(...known))}`;
}

function Group({ client, caller, name }: Session & { name: string }): JSX.Element {
  const { value, problem } = usePolled(
    ['group', name],
    (signal) => client.admin.describeGroup(name, { details: true, signal }),
    AGAIN_MS,
  );
  const [lags, setLags] = useState<readonly Lag[]>([]);
  useEffect(() => {
    const nowMs = Date.now();
    const isShown = ({ atMs }: Lag): boolean => atMs > nowMs - 60_000 * MINUTES && atMs <= nowMs;
    if (value) setLags((before) => [...before.filter(isShown), { atMs: nowMs, ...lagOf(value) }]);
  }, [value]);
  const hasPositions = value?.kind === 'group' && value.partitions.length > 0;
  const topics = [...new Set(value?.partitions.map(({ topic }) => topic))];
  const mayUse = may(caller, 'names', name);
  const skipOf = (row: GroupPartition): JSX.Element | false => {
    const { topic, partition, lag } = row;
    if (!lag || !maySkip({ caller }, name, topic)) return false;
    return (
      <span class="buttons">
        <SkipRecord client={client} group={name} topic={topic} partition={partition} failure={failureOf(name, row)} />
      </span>
    );
  };
  return (
    <>
      <Heading title={name}>
        <p>
          {hasPositions && behind(lagOf(value)) + oldest(value)}
          {value?.expiresAfterMs != null && `, deleted after ${formatDuration(value.expiresAfterMs)} of inactivity`}
        </p>
      </Heading>
      <Alert text={problem} />
      {value && <GroupFailures client={client} caller={caller} groups={[value]} />}
      {hasPositions && (
        <Chart
          title="Lag in records"
          values={inSteps(lags)}
          stepMs={AGAIN_MS}
          minutes={MINUTES}
          problem={problem}
          format={count}
        />
      )}
      <Table
        label="Members"
        rowKey={({ consumer }) => consumer}
        problem={problem}
        rows={value?.consumers}
        empty="The group has no members."
        columns={[
          { title: 'Member', cell: ({ consumer, instance }) => instance ?? consumer },
          { title: 'Host and process', cell: (row) => row.process ?? 'unknown' },
          {
            title: 'Last heartbeat',
            cell: ({ heartbeatAgeMs: ms }) => (ms == null ? 'unknown' : `${duration(ms)} ago`),
          },
          { title: 'Topics', cell: (row) => row.topics.join(', ') },
          {
            title: 'Partitions',
            cell: ({ consumer }) => value?.partitions.filter(({ owner }) => owner === consumer).length,
            isNumber: true,
          },
        ]}
      />
      {value?.kind === 'group' && (
        <Table
          label="Partitions"
          rowKey={({ topic, partition }) => `${topic}/${partition}`}
          problem={problem}
          rows={value.partitions}
          empty="The group has no positions in topics that you may see."
          columns={[
            { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
            { title: 'Partition', cell: ({ partition }) => partition, isNumber: true },
            { title: 'Member', cell: ({ owner }) => owner ?? '–' },
            { title: 'Position', cell: ({ next }) => (next == null ? '–' : count(next)), isNumber: true },
            {
              title: 'Lag',
              cell: ({ next, lag }) => (next == null ? '–' : lag == null ? 'unknown' : count(lag)),
              isNumber: true,
            },
            {
              title: 'Oldest unread',
              cell: ({ lag, lagMs }) => (!lag ? '–' : lagMs == null ? 'unknown' : duration(lagMs)),
              isNumber: true,
            },
            { title: 'Last saved', cell: ({ savedAtMs }) => <Time ms={savedAtMs} /> },
            ...(value.partitions.some(({ waitsFor }) => waitsFor) ? [{ title: 'Waits for', cell: awaitedBy }] : []),
            { title: 'Actions', cell: skipOf },
          ]}
        />
      )}
      {value && mayUse && (
        <p class="buttons">
          {topics.map((topic) => (
            <ResetPositions key={topic} client={client} group={value} topic={topic} />
          ))}
          {value.kind === 'group' && (
            <Action
              label="Delete group"
              plan={async (_, signal) => {
                const { partitions } = await client.admin.describeGroup(name, { signal });
                const positions = counted(partitions.filter(({ next }) => next != null).length, 'saved position');
                return {
                  effect: `This deletes ${positions}. Consumers that rejoin start as a new group.`,
                  typed: name,
                  run: async () => {
                    await client.admin.deleteGroup(name);
                    goTo(['groups']);
                    return changed(`Deleted the group ${name}.`);
                  },
                };
              }}
            />
          )}
        </p>
      )}
    </>
  );
}

/** An added partition starts after the records that preceded it. */
function awaitedBy({ waitsFor }: GroupPartition): string {
  if (!waitsFor) return '–';
  if (waitsFor.offset == null) return 'the tails of the earlier partitions';
  return `partition ${waitsFor.partition} to reach offset ${count(waitsFor.offset)}`;
}

interface GroupLag {
  readonly records: number;
  /** Whether the count omits partitions whose leader did not respond. */
  readonly isPart: boolean;
}

interface Lag extends GroupLag {
  readonly atMs: number;
}

export function lagOf({ partitions }: GroupInfo): GroupLag {
  const records = partitions.reduce((sum, { lag }) => sum + (lag ?? 0), 0);
  return { records, isPart: partitions.some(({ next, lag }) => next != null && lag == null) };
}

function behind({ records, isPart }: GroupLag): string {
  if (isPart && records === 0) return 'lag unknown';
  return `${isPart ? 'at least ' : ''}${counted(records, 'record')} behind`;
}

/** Spaces the samples evenly. A sample is null if the page was hidden or a leader did not respond. */
function inSteps(lags: readonly Lag[]): readonly (number | null)[] {
  const stepOf = (atMs: number): number => Math.round((atMs - (lags[0]?.atMs ?? 0)) / AGAIN_MS);
  const values = new Array<number | null>(1 + stepOf(lags.at(-1)?.atMs ?? 0)).fill(null);
  for (const { atMs, records, isPart } of lags) values[stepOf(atMs)] = isPart ? null : records;
  return values;
}
