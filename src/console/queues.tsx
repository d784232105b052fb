/** The Queues screen: the list of work queues, and the page of one queue with its jobs. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { JobState, QueueInfo } from '../client/browser.ts';
import { capitalized, count, counted, duration, short } from './format.ts';
import { Job } from './job.tsx';
import { JobFinder, JobsOfKey } from './job-search.tsx';
import { Jobs } from './jobs.tsx';
import { useOverview } from './overview.tsx';
import { usePolled } from './polled.ts';
import { may, maySeeAll } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { Action, Alert, Facts, Heading, hasText, NameFilter, Table, Tabs } from './ui.tsx';

const AGAIN_MS = 5_000;
/** A node sends this in place of a dead-letter topic that the user may not know. */
const HIDDEN_TOPIC = '(hidden)';
const STATES: readonly JobState[] = ['waiting', 'running', 'postponed', 'dead'];

export function Queues(now: Session): JSX.Element {
  const [, topic, queue, id] = route.value.path;
  if (topic === undefined || queue === undefined) return <List {...now} />;
  if (id !== undefined) return <Job key={`${topic}/${queue}/${id}`} {...now} topic={topic} queue={queue} id={id} />;
  return <Queue key={`${topic}/${queue}`} {...now} topic={topic} name={queue} />;
}

function List(now: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value, problem } = useOverview(now, 0, AGAIN_MS);
  return (
    <>
      <Heading title="Queues">
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Alert text={problem} />
      {maySeeAll(now.caller) ? (
        <Table
          label="Work queues"
          rows={value?.queues.filter(({ topic, queue }) => hasText(`${topic} ${queue}`, text))}
          empty="There are no work queues. Create one with ensureQueue() or logdrive queue create."
          columns={[
            { title: 'Queue', cell: ({ topic, queue }) => <a href={linkTo(['queues', topic, queue])}>{queue}</a> },
            { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
            { title: 'Waiting', cell: ({ waiting }) => count(waiting), isNumber: true },
            { title: 'Running', cell: ({ running }) => count(running), isNumber: true },
            { title: 'Postponed', cell: ({ postponed }) => count(postponed), isNumber: true },
            { title: 'Dead', cell: ({ dead }) => count(dead), isNumber: true },
            { title: 'Completed/s', cell: ({ donePerSecond }) => short(donePerSecond), isNumber: true },
            { title: 'Oldest job', cell: ({ oldestSeconds }) => age(oldestSeconds), isNumber: true },
          ]}
        />
      ) : (
        <p class="quiet">
          This list requires the “monitor” permission. Each of your <a href={linkTo(['topics'])}>topics</a> lists its
          own queues.
        </p>
      )}
    </>
  );
}

interface QueueProps extends Session {
  readonly topic: string;
  readonly name: string;
}

function Queue({ topic, name, ...now }: QueueProps): JSX.Element {
  const { client, caller } = now;
  const { value, problem, refresh } = usePolled(
    (signal) => client.admin.describeQueue(topic, name, { partial: true, signal }),
    AGAIN_MS,
    [client],
  );
  const state = STATES.find((one) => one === route.value.query.get('state')) ?? 'dead';
  const key = route.value.query.get('key');
  const mayManage = may(caller, 'manage', topic);
  const isPartial = (value?.missing?.length ?? 0) > 0;
  return (
    <>
      <Heading title={name}>
        <p class="quiet">
          work queue of <a href={linkTo(['topics', topic])}>{topic}</a>
          {value?.paused === true && ', paused: no jobs are delivered'}
        </p>
        {value && mayManage && (
          <Action
            label={value.paused === true ? 'Resume' : 'Pause'}
            run={() => client.admin.setQueue(topic, name, { paused: value.paused !== true }).then(refresh)}
          />
        )}
      </Heading>
      <Alert text={problem} />
      {value && <Stalls queue={value} />}
      {may(caller, 'work', topic) && <JobFinder topic={topic} queue={name} />}
      <Tabs
        tabs={STATES.map((one) => ({
          title: capitalized(one),
          badge: value && `${count(jobsIn(value, one))}${isPartial ? '+' : ''}`,
          href: linkTo(['queues', topic, name], { state: one }),
          isCurrent: key === null && one === state,
        }))}
      />
      {key !== null ? (
        <JobsOfKey key={key} {...now} topic={topic} queue={name} jobKey={key} />
      ) : (
        <Jobs
          key={state}
          {...now}
          topic={topic}
          name={name}
          state={state}
          total={value ? jobsIn(value, state) : 0}
          onChanged={refresh}
        />
      )}
      {value && <Numbers queue={value} />}
      {value && mayManage && (
        <p>
          <Action
            label="Delete queue"
            question={`This deletes the queue and its ${isPartial ? 'at least ' : ''}${counted(
              STATES.reduce((sum, one) => sum + jobsIn(value, one), 0),
              'job',
            )}. The topic keeps its records.`}
            typed={name}
            run={async () => {
              await client.admin.deleteQueue(topic, name);
              goTo(['topics', topic, 'queues']);
            }}
          />
        </p>
      )}
    </>
  );
}

/** Formats the age of the oldest job, which is 0 if there is no job. */
function age(seconds: number): string {
  return seconds === 0 ? '–' : duration(1_000 * seconds);
}

/** Counts the jobs in a state, in the partitions that responded. */
function jobsIn({ partitions }: QueueInfo, state: JobState): number {
  const counts = partitions.map(({ jobs, lag, held, waiting, leaving, dead = 0 }) => {
    // A leader of version 0.3.0 reports no `jobs`.
    return jobs ?? { waiting: lag, running: held, postponed: waiting, dead: dead + leaving };
  });
  return counts.reduce((sum, row) => sum + row[state], 0);
}

/** Shows why partitions deliver nothing, cannot write dead letters, or did not respond. */
function Stalls({ queue: { partitions, missing = [] } }: { queue: QueueInfo }): JSX.Element {
  const stalls = partitions.flatMap(({ stopped, blocked }) => stopped ?? blocked ?? []);
  return (
    <>
      {[...new Set([...stalls, ...missing.map(({ reason }) => reason)])].map((text) => (
        <Alert key={text} text={text} />
      ))}
    </>
  );
}

function Numbers({ queue }: { queue: QueueInfo }): JSX.Element {
  const { partitions, workers, maxDeliveries, holdMs, ratePerSecond, expiresAfterMs, deadLetters } = queue;
  return (
    <div class="cards">
      <section class="card">
        <h2>Activity</h2>
        <Facts
          rows={[
            ['Workers', count(workers)],
            ['Completed per second', short(partitions.reduce((total, row) => total + (row.donePerSecond ?? 0), 0))],
            ['Oldest job', age(Math.max(0, ...partitions.map((row) => row.oldestSeconds ?? 0)))],
          ]}
        />
      </section>
      <section class="card">
        <h2>Settings</h2>
        <Facts
          rows={[
            ['Max. attempts', count(maxDeliveries)],
            ['Lease', duration(holdMs)],
            ['Rate limit', ratePerSecond == null ? 'none' : `${count(ratePerSecond)} per second`],
            ['Expires when idle', expiresAfterMs == null ? 'never' : `after ${duration(expiresAfterMs)}`],
            ['Dead letters', deadLetterTopic(deadLetters)],
          ]}
        />
      </section>
    </div>
  );
}

function deadLetterTopic(name: string | false): JSX.Element | string {
  if (name === false) return 'dropped';
  return name === HIDDEN_TOPIC ? name : <a href={linkTo(['topics', name])}>{name}</a>;
}
