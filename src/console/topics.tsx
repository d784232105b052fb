/** The Topics screen: all topics on which the caller has a permission. */

import type { JSX } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { TopicInfo } from '../client/browser.ts';
import { Action } from './action.tsx';
import { count, counted, hasAllOffsets, kept, recordsIn, size } from './format.ts';
import { changed } from './outcome.tsx';
import { useDetails, useList } from './query.ts';
import { maySeeAll } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { type Column, Table } from './table.tsx';
import { Topic } from './topic.tsx';
import { Alert, Heading, hasText, NameFilter } from './ui.tsx';

export function Topics(now: Session): JSX.Element {
  const [, name] = route.value.path;
  return name === undefined ? <List {...now} /> : <Topic key={name} {...now} name={name} />;
}

function List({ client, caller }: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value, problem } = useList(['topics'], (signal) => client.admin.listTopics({ signal }));
  const rows = value?.filter(({ name }) => hasText(name, text));
  // The list has no sizes, and only the offsets of one node's replicas.
  const shown = useRef<readonly TopicInfo[]>([]);
  const details = useDetails(
    ['topic totals'],
    value?.map(({ name }) => name) ?? [],
    (name, signal) => client.admin.describeTopic(name, { signal }).then(totalsOf),
    (name) => shown.current.some((topic) => topic.name === name),
  );
  const hasArchives = value?.some(({ archive }) => archive != null) === true;
  const recordsOf = (topic: TopicInfo) => details.get(topic.name)?.value?.records ?? totalsOf(topic).records;
  const bytesOf = ({ name }: TopicInfo) => details.get(name)?.value?.bytes;
  const total = (
    title: string,
    of: typeof bytesOf,
    format: (value: number, topic: TopicInfo) => string,
  ): Column<TopicInfo> => ({
    title,
    cell: (topic) => {
      const amount = of(topic);
      if (amount !== undefined) return <span class="nowrap">{format(amount, topic)}</span>;
      return <span title={details.get(topic.name)?.problem}>{details.has(topic.name) ? 'unknown' : '…'}</span>;
    },
    sortBy: of,
    isNumber: true,
  });
  return (
    <>
      <Heading title="Topics">
        {(caller.admin === true || (caller.manage ?? []).length > 0) && <Create client={client} />}
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Alert text={problem} />
      <Table
        label="Topics"
        rowKey={({ name }) => name}
        problem={problem}
        filter={text}
        onShown={(topics) => {
          shown.current = topics;
        }}
        rows={rows}
        empty={maySeeAll(caller) ? 'There are no topics yet.' : 'There are no topics that you may see.'}
        columns={[
          {
            title: 'Topic',
            cell: ({ name }) => <a href={linkTo(['topics', name])}>{name}</a>,
            sortBy: ({ name }) => name.toLowerCase(),
          },
          {
            title: 'Partitions',
            cell: ({ partitions }) => partitions.length,
            sortBy: ({ partitions }) => partitions.length,
            isNumber: true,
          },
          { title: 'Replicas', cell: ({ partitions }) => partitions[0]?.replicas.length ?? 0, isNumber: true },
          total('Records', recordsOf, describeRecords),
          total(hasArchives ? 'Local size' : 'Size', bytesOf, size),
          { title: 'Retention', cell: kept },
          {
            title: 'State',
            // A long list is polled less often than the details of the rows on the screen.
            cell: (topic) => {
              const { value: totals = totalsOf(topic), problem } = details.get(topic.name) ?? {};
              if (!totals.isAvailable) return <span class="bad">✖ unavailable</span>;
              return problem === undefined ? 'available' : <span title={problem}>unknown</span>;
            },
          },
        ]}
      />
    </>
  );
}

/** Compaction and deleted streams leave offsets without a record, which no node counts. */
function describeRecords(offsets: number, { compaction, streams }: TopicInfo): string {
  return compaction != null || streams === true ? counted(offsets, 'offset') : count(offsets);
}

/** The records and bytes of one replica of each partition. A total is undefined if it would miss a partition. */
function totalsOf(topic: TopicInfo): {
  readonly isAvailable: boolean;
  readonly records: number | undefined;
  readonly bytes: number | undefined;
} {
  const sizes = topic.partitions.flatMap(({ storedBytes }) => storedBytes ?? []);
  return {
    isAvailable: topic.partitions.every(({ leader }) => leader != null),
    records: hasAllOffsets(topic) ? recordsIn(topic) : undefined,
    bytes: sizes.length === topic.partitions.length ? sizes.reduce((sum, bytes) => sum + bytes, 0) : undefined,
  };
}

function Create({ client }: Pick<Session, 'client'>): JSX.Element {
  return (
    <Action
      label="Create topic"
      fields={[
        { name: 'name', label: 'Name', isRequired: true },
        { name: 'partitions', label: 'Partitions', type: 'number', value: '1' },
        { name: 'streams', label: 'Enable streams (one per key)', type: 'checkbox' },
      ]}
      run={async ({ name = '', partitions, streams }) => {
        await client.admin.createTopic({ name, partitions: Number(partitions || 1), streams: streams === 'on' });
        goTo(['topics', name]);
        return changed(`Created the topic ${name}.`);
      }}
    />
  );
}
