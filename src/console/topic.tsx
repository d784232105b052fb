/** The page of one topic: records, partitions, groups, streams, queues, delayed records and settings. */

import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { describeFollowers } from '../base/replica-text.ts';
import type { TopicInfo } from '../client/browser.ts';
import { Action, type Plan } from './action.tsx';
import { capitalized, count, counted, kept, size, visible } from './format.ts';
import { Later } from './later.tsx';
import { changed } from './outcome.tsx';
import { ONCE, useList, usePolled, useRows } from './query.ts';
import { Records } from './records.tsx';
import { useReplicaLag } from './replica-lag.ts';
import { may, mayOnStream } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { type Column, Table } from './table.tsx';
import { TopicGroups } from './topic-groups.tsx';
import { TopicSettings } from './topic-settings.tsx';
import { Alert, Heading, Tabs, Time } from './ui.tsx';

const AGAIN_MS = 5_000;
/** How long typing must pause before the streams are searched. */
const TYPING_MS = 300;
const PARTS = ['records', 'partitions', 'groups', 'streams', 'queues', 'later', 'settings'] as const;

const ARCHIVE_COLUMNS: readonly Column<TopicInfo['partitions'][number]>[] = [
  { title: 'Archived', cell: ({ archived }) => (archived ? size(archived.bytes) : '–'), isNumber: true },
  { title: 'Local from', cell: ({ archived }) => (archived ? count(archived.firstLocalOffset) : '–'), isNumber: true },
];

interface PartProps extends Session {
  readonly topic: TopicInfo;
  /** Why `topic` may be stale. */
  readonly problem: string | undefined;
}

export function Topic({ name, ...now }: Session & { name: string }): JSX.Element {
  const { client, caller } = now;
  const { value: topic, problem } = usePolled(
    ['topic', name],
    (signal) => client.admin.describeTopic(name, { signal }),
    AGAIN_MS,
  );
  const first = topic?.streams === true && !may(caller, 'read', name) ? 'streams' : 'records';
  const part = PARTS.find((one) => one === route.value.path[2]) ?? first;
  const closure = topic && closureOf(topic);
  const parts = PARTS.filter((one) => one !== 'streams' || topic?.streams === true);
  return (
    <>
      <Heading title={name}>
        {topic && (
          <p class="quiet">
            {counted(topic.partitions.length, 'partition')},{' '}
            {counted(topic.partitions[0]?.replicas.length ?? 0, 'replica')}, retention: {kept(topic)}
            {topic.archive && ', archived'}
            {closure && `, ${closure}`}
          </p>
        )}
        {may(caller, 'append', name) && !closure && (
          <Append {...now} name={name} isCompacted={topic?.compaction !== undefined} />
        )}
      </Heading>
      <Tabs
        tabs={parts.map((one) => ({
          title: one === 'later' ? 'Delayed' : capitalized(one),
          href: linkTo(['topics', name, one]),
          isCurrent: one === part,
        }))}
      />
      <Alert text={problem} />
      {topic && <Part {...now} topic={topic} problem={problem} part={part} />}
    </>
  );
}

/** Why applications cannot write to a topic. Undefined if they can. */
function closureOf({ mirror, demotion, isPromoting }: TopicInfo): string | undefined {
  if (mirror !== undefined && mirror.isPromoted !== true) return `a read-only copy from ${mirror.source}`;
  if (demotion !== undefined) return `read-only, demoted by a ${demotion.reason}`;
  return isPromoting && 'read-only until its promotion is repeated';
}

function Part({ part, ...props }: PartProps & { part: (typeof PARTS)[number] }): JSX.Element {
  if (part === 'records') return <Records {...props} />;
  if (part === 'partitions') return <Partitions {...props} />;
  if (part === 'groups') return <TopicGroups {...props} />;
  if (part === 'streams') return <Streams {...props} />;
  if (part === 'queues') return <Queues {...props} />;
  if (part === 'later') return <Later {...props} />;
  return <TopicSettings {...props} />;
}

function Append({ client, name, isCompacted }: Session & { name: string; isCompacted: boolean }): JSX.Element {
  const text = new TextEncoder();
  return (
    <Action
      label="Append record"
      fields={[
        { name: 'key', label: 'Key (optional)' },
        { name: 'value', label: 'Value', type: 'long text' },
        ...(isCompacted ? [{ name: 'isNull', label: 'Delete the key', type: 'checkbox' } as const] : []),
      ]}
      run={async ({ key = '', value = '', isNull }) => {
        const { partition } = await client.topic(name).append({
          value: text.encode(value),
          ...(key !== '' && { key: text.encode(key) }),
          ...(isCompacted && { isNull: isNull === 'on' }),
        });
        return changed(`Appended the record to partition ${partition} of ${name}.`);
      }}
    />
  );
}

function Partitions({ client, caller, topic, problem }: PartProps): JSX.Element {
  const mayManage = may(caller, 'manage', topic.name);
  const lag = useReplicaLag({ client, caller }, topic.name);
  return (
    <Table
      label="Partitions"
      rowKey={({ partition }) => partition}
      problem={problem}
      rows={topic.partitions}
      empty="There are no partitions."
      columns={[
        { title: 'Partition', cell: ({ partition }) => partition, isNumber: true },
        { title: 'Leader', cell: ({ leader }) => leader ?? <span class="bad">✖ none</span> },
        {
          title: 'Replicas',
          cell: ({ replicas, move }) => `${replicas.join(', ')}${move?.to ? ` (copying to ${move.to})` : ''}`,
        },
        {
          title: 'Start offset',
          cell: ({ state, earliest }) => (state === 'unknown' ? '?' : count(earliest)),
          isNumber: true,
        },
        { title: 'Tail', cell: ({ state, tail }) => (state === 'unknown' ? '?' : count(tail)), isNumber: true },
        {
          title: topic.archive ? 'Local size' : 'Size',
          cell: ({ storedBytes }) => (storedBytes === undefined ? '–' : size(storedBytes)),
          isNumber: true,
        },
        {
          title: 'On disk',
          cell: ({ diskBytes }) => (diskBytes === undefined ? '–' : size(diskBytes)),
          isNumber: true,
        },
        ...(topic.archive ? ARCHIVE_COLUMNS : []),
        { title: 'State', cell: ({ state }) => state },
        { title: 'Follower lag', cell: ({ partition }) => (lag ? describeFollowers(lag, partition) : '–') },
        {
          title: 'Actions',
          cell: ({ partition, leader, replicas }) =>
            mayManage &&
            replicas.length > 1 && (
              <Action
                label="Transfer leadership"
                fields={[
                  {
                    name: 'node',
                    label: `New leader of partition ${partition}`,
                    choices: replicas.filter((node) => node !== leader),
                  },
                ]}
                run={({ node = '' }) =>
                  client.admin
                    .transferLeader(topic.name, partition, node)
                    .then(() => changed(`Transferred the leadership of partition ${partition} to ${node}.`))
                }
              />
            ),
        },
      ]}
    />
  );
}

function Streams({ client, caller, topic }: PartProps): JSX.Element {
  const [name, setName] = useState('');
  const [prefix, setPrefix] = useState('');
  useEffect(() => {
    const timer = setTimeout(() => setPrefix(name), TYPING_MS);
    return () => clearTimeout(timer);
  }, [name]);
  const { value, problem, more } = useRows(
    ['streams', topic.name, prefix],
    (signal) => client.admin.listStreams(topic.name, { prefix: prefix || undefined, signal }),
    // A node scans all streams for a prefix.
    prefix === '' ? undefined : ONCE,
  );
  const streamOf = (name: string) => client.topic(topic.name).stream(name);
  return (
    <>
      <form
        class="controls"
        onSubmit={(event) => {
          event.preventDefault();
          goTo(['topics', topic.name, 'records'], { stream: name });
        }}
      >
        <label>
          Stream name, or its beginning
          <input value={name} required onInput={({ currentTarget }) => setName(currentTarget.value)} />
        </label>
        <button type="submit">Show records</button>
      </form>
      <Alert text={problem} />
      <Table
        label="Streams, most recently written first"
        rowKey={({ stream }) => stream}
        filter={prefix}
        problem={problem}
        rows={value}
        more={more}
        empty="There are no streams."
        columns={[
          {
            title: 'Stream',
            cell: ({ stream }) => <a href={linkTo(['topics', topic.name, 'records'], { stream })}>{visible(stream)}</a>,
          },
          { title: 'Version', cell: ({ version }) => version, isNumber: true },
          { title: 'Last write', cell: ({ writtenAtMs }) => <Time ms={writtenAtMs} /> },
          { title: 'State', cell: ({ isClosed }) => (isClosed ? 'closed' : 'open') },
          {
            title: 'Actions',
            cell: ({ stream, isClosed }) => (
              <span class="buttons">
                {!isClosed && mayOnStream(caller, 'append', topic.name, stream) && (
                  <Action
                    label="Close"
                    plan={async () => ({
                      effect: `The stream ${visible(stream)} will accept no more records. This cannot be undone.`,
                      run: () =>
                        streamOf(stream)
                          .close()
                          .then(() => changed(`Closed the stream ${visible(stream)}.`)),
                    })}
                  />
                )}
                {mayOnStream(caller, 'manage', topic.name, stream) && (
                  <Action label="Delete" plan={() => planStreamDeletion(client, topic.name, stream)} />
                )}
              </span>
            ),
          },
        ]}
      />
    </>
  );
}

async function planStreamDeletion(client: Session['client'], topic: string, name: string): Promise<Plan> {
  const stream = client.topic(topic).stream(name);
  const { records, etag } = await stream.info();
  const what = `the stream ${visible(name)} and its ${counted(records, 'record')}`;
  return {
    effect: `This deletes ${what}. It cannot be undone.`,
    run: () => stream.delete({ ifVersion: etag }).then(() => changed(`Deleted ${what}.`)),
  };
}

function Queues({ client, topic: { name } }: PartProps): JSX.Element {
  const { value, problem } = useList(['queues', name], (signal) => client.admin.listQueues(name, { signal }));
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Queues"
        rowKey={(row) => row.name}
        problem={problem}
        rows={value}
        empty="The topic has no work queues. Create one with ensureQueue() or logdrive queue create."
        columns={[
          { title: 'Queue', cell: (row) => <a href={linkTo(['queues', name, row.name])}>{row.name}</a> },
          { title: 'Max. attempts', cell: (row) => row.maxDeliveries, isNumber: true },
          { title: 'Dead letters', cell: (row) => row.deadLetters || 'dropped' },
        ]}
      />
    </>
  );
}
