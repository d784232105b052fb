/** Consumer groups: who reads which partition, and how much is left. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { GroupInfo, PositionUpdate, StartAt } from '../client/browser.ts';
import { Chart } from './chart.tsx';
import { count, counted, dateTime, duration } from './format.ts';
import { useList, usePolled } from './polled.ts';
import { may } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { startOf } from './start-place.ts';
import { Action, Heading, hasText, NameFilter, Table, Trouble } from './ui.tsx';

const AGAIN_MS = 5_000;
/** The chart begins when the page does. */
const MINUTES = 10;

export function Groups(now: Session): JSX.Element {
  const [, name] = route.value.path;
  return name === undefined ? <List {...now} /> : <Group key={name} {...now} name={name} />;
}

function List({ client }: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value, problem } = useList((signal) => client.admin.listGroups({ signal }), [client]);
  return (
    <>
      <Heading title="Groups">
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Trouble text={problem} />
      <Table
        label="Consumer groups and locks"
        rows={value?.filter(({ group }) => hasText(group, text))}
        empty={text === '' ? 'No consumer group has read anything yet.' : 'There is no such group.'}
        columns={[
          { title: 'Name', cell: ({ group }) => <a href={linkTo(['groups', group])}>{group}</a> },
          { title: 'Kind', cell: ({ kind }) => kind },
          { title: 'Consumers', cell: ({ consumers }) => consumers, isNumber: true },
          { title: 'Partitions', cell: ({ positions }) => positions, isNumber: true },
          { title: 'Saved', cell: ({ savedAtMs }) => (savedAtMs == null ? '–' : dateTime(savedAtMs)) },
        ]}
      />
    </>
  );
}

function Group({ client, caller, name }: Session & { name: string }): JSX.Element {
  const { value, problem, refresh } = usePolled((signal) => client.admin.describeGroup(name, { signal }), AGAIN_MS, [
    client,
    name,
  ]);
  const [lags, setLags] = useState<readonly Lag[]>([]);
  useEffect(() => {
    const nowMs = Date.now();
    const isShown = ({ atMs }: Lag): boolean => atMs > nowMs - 60_000 * MINUTES && atMs <= nowMs;
    if (value) setLags((before) => [...before.filter(isShown), { atMs: nowMs, ...lagOf(value) }]);
  }, [value]);
  const hasPositions = value?.kind === 'group' && value.partitions.length > 0;
  const topics = [...new Set(value?.partitions.map(({ topic }) => topic))];
  const mayUse = may(caller, 'names', name);
  return (
    <>
      <Heading title={name}>
        <p>
          {hasPositions && behind(lagOf(value))}
          {value?.expiresAfterMs != null && `, deleted after ${duration(value.expiresAfterMs)} without use`}
        </p>
      </Heading>
      <Trouble text={problem} />
      {hasPositions && (
        <Chart title="Records behind" values={inSteps(lags)} stepMs={AGAIN_MS} minutes={MINUTES} format={count} />
      )}
      <Table
        label="Members"
        rows={value?.consumers}
        empty="Nobody reads in this group now."
        columns={[
          { title: 'Member', cell: ({ consumer, instance }) => instance ?? consumer },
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
          rows={value.partitions}
          empty="It has read no topic that you have a right on."
          columns={[
            { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
            { title: 'Partition', cell: ({ partition }) => partition, isNumber: true },
            { title: 'Member', cell: ({ owner }) => owner ?? '–' },
            { title: 'Next', cell: ({ next }) => (next == null ? '–' : count(next)), isNumber: true },
            { title: 'Behind', cell: ({ lag }) => (lag == null ? '–' : count(lag)), isNumber: true },
            { title: 'Saved', cell: ({ savedAtMs }) => (savedAtMs == null ? '–' : dateTime(savedAtMs)) },
          ]}
        />
      )}
      {value && mayUse && (
        <p class="buttons">
          {topics.map((topic) => (
            <Move key={topic} client={client} group={value} topic={topic} refresh={refresh} />
          ))}
          {value.kind === 'group' && (
            <Action
              label="Delete the group"
              question="Its positions are deleted. Consumers that come back begin anew."
              typed={name}
              run={async () => {
                await client.admin.deleteGroup(name);
                goTo(['groups']);
              }}
            />
          )}
        </p>
      )}
    </>
  );
}

interface GroupLag {
  readonly records: number;
  /** No leader answers for some partitions. */
  readonly isPart: boolean;
}

interface Lag extends GroupLag {
  readonly atMs: number;
}

function lagOf({ partitions }: GroupInfo): GroupLag {
  const records = partitions.reduce((sum, { lag }) => sum + (lag ?? 0), 0);
  return { records, isPart: partitions.some(({ next, lag }) => next != null && lag == null) };
}

function behind({ records, isPart }: GroupLag): string {
  return `${isPart ? 'at least ' : ''}${counted(records, 'record')} behind`;
}

/** While nobody looked, or the node did not answer, there are none. */
function inSteps(lags: readonly Lag[]): readonly (number | null)[] {
  const stepOf = (atMs: number): number => Math.round((atMs - (lags[0]?.atMs ?? 0)) / AGAIN_MS);
  const values = new Array<number | null>(1 + stepOf(lags.at(-1)?.atMs ?? 0)).fill(null);
  for (const { atMs, records, isPart } of lags) values[stepOf(atMs)] = isPart ? null : records;
  return values;
}

interface MoveProps extends Pick<Session, 'client'> {
  readonly group: GroupInfo;
  readonly topic: string;
  readonly refresh: () => void;
}

/** Shows the new positions before it saves them; they count only if nobody has moved them meanwhile. */
function Move({ client, group, topic, refresh }: MoveProps): JSX.Element {
  const [planned, setPlanned] = useState<readonly PositionUpdate[]>();
  const rows = group.partitions.filter((row) => row.topic === topic);
  const plan = async (start: StartAt): Promise<readonly PositionUpdate[]> => {
    const subscription = client.topic(topic).subscribe({ from: start });
    try {
      const starts = await subscription.started();
      return [...starts].map(([partition, next]) => {
        const before = rows.find((row) => row.partition === partition)?.next;
        return { topic, partition, next, ifWas: before ?? null };
      });
    } finally {
      await subscription.close();
    }
  };
  if (planned === undefined) {
    return (
      <Action
        label={`Move its positions in ${topic}`}
        isDisabled={group.consumers.length > 0}
        question="The next step shows the new positions. The group must have no members meanwhile."
        fields={[
          { name: 'to', label: 'To: earliest, latest, an offset, or a time', value: 'earliest', isRequired: true },
        ]}
        run={async ({ to = '' }) => setPlanned(await plan(startOf(to)))}
      />
    );
  }
  return (
    <section class="card">
      <h2>New positions in {topic}</h2>
      <ul>
        {planned.map(({ partition, next, ifWas }) => (
          <li key={partition}>
            Partition {partition}: from {ifWas == null ? 'none' : count(ifWas)} to {count(next)}
          </li>
        ))}
      </ul>
      <p class="buttons">
        <Action
          label="Save these positions"
          run={async () => {
            await client.admin.savePositions(group.group, planned);
            setPlanned(undefined);
            refresh();
          }}
        />
        <button type="button" onClick={() => setPlanned(undefined)}>
          Cancel
        </button>
      </p>
    </section>
  );
}
