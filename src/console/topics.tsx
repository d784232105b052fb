/** The Topics screen: all topics on which the caller has a permission. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { count, hasAllOffsets, kept, recordsIn } from './format.ts';
import { useList } from './polled.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { Topic } from './topic.tsx';
import { Action, Alert, Heading, hasText, NameFilter, Table } from './ui.tsx';

export function Topics(now: Session): JSX.Element {
  const [, name] = route.value.path;
  return name === undefined ? <List {...now} /> : <Topic key={name} {...now} name={name} />;
}

function List({ client, caller }: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value, problem, refresh } = useList((signal) => client.admin.listTopics({ signal }), [client]);
  const rows = value?.filter(({ name }) => hasText(name, text));
  return (
    <>
      <Heading title="Topics">
        {(caller.admin === true || (caller.manage ?? []).length > 0) && <Create client={client} refresh={refresh} />}
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Alert text={problem} />
      <Table
        label="Topics"
        rows={rows}
        empty={text === '' ? 'There are no topics yet.' : 'No topic matches the filter.'}
        columns={[
          { title: 'Topic', cell: ({ name }) => <a href={linkTo(['topics', name])}>{name}</a> },
          { title: 'Partitions', cell: ({ partitions }) => partitions.length, isNumber: true },
          { title: 'Replicas', cell: ({ partitions }) => partitions[0]?.replicas.length ?? 0, isNumber: true },
          {
            title: 'Records',
            cell: (topic) => (hasAllOffsets(topic) ? count(recordsIn(topic)) : '?'),
            isNumber: true,
          },
          { title: 'Retention', cell: kept },
          {
            title: 'State',
            cell: ({ partitions }) =>
              partitions.every(({ leader }) => leader != null) ? 'available' : <span class="bad">✖ unavailable</span>,
          },
        ]}
      />
    </>
  );
}

function Create({ client, refresh }: Pick<Session, 'client'> & { refresh: () => void }): JSX.Element {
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
        refresh();
        goTo(['topics', name]);
      }}
    />
  );
}
