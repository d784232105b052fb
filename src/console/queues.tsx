/** Work queues with their jobs: what waits, runs, was postponed, or is dead. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { JobState, QueueInfo } from '../client/browser.ts';
import { count, duration, short } from './format.ts';
import { Jobs } from './jobs.tsx';
import { useOverview } from './overview.tsx';
import { usePolled } from './polled.ts';
import { may, maySeeAll } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { Action, Facts, Heading, hasText, NameFilter, Table, Tabs, Trouble } from './ui.tsx';

const AGAIN_MS = 5_000;
/** A node sends this in place of a dead-letter topic that the user may not know. */
const HIDDEN_TOPIC = '(hidden)';
const STATES: readonly JobState[] = ['dead', 'running', 'postponed', 'waiting'];

export function Queues(now: Session): JSX.Element {
  const [, topic, queue] = route.value.path;
  if (topic === undefined || queue === undefined) return <List {...now} />;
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
      <Trouble text={problem} />
      {maySeeAll(now.caller) ? (
        <Table
          label="Work queues"
          rows={value?.queues.filter(({ topic, queue }) => hasText(`${topic} ${queue}`, text))}
          empty="There are no work queues. A worker creates one, or logdrive queue create."
          columns={[
            { title: 'Queue', cell: ({ topic, queue }) => <a href={linkTo(['queues', topic, queue])}>{queue}</a> },
            { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
            { title: 'New', cell: ({ waiting }) => count(waiting), isNumber: true },
            { title: 'Running', cell: ({ running }) => count(running), isNumber: true },
            { title: 'For another attempt', cell: ({ postponed }) => count(postponed), isNumber: true },
            { title: 'Dead', cell: ({ dead }) => count(dead), isNumber: true },
            { title: 'Done/s', cell: ({ donePerSecond }) => short(donePerSecond), isNumber: true },
            { title: 'Oldest', cell: ({ oldestSeconds }) => age(oldestSeconds), isNumber: true },
          ]}
        />
      ) : (
        <p class="quiet">
          The list needs the right “monitor”. Each of your <a href={linkTo(['topics'])}>topics</a> shows its own queues.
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
  const mayManage = may(caller, 'manage', topic);
  return (
    <>
      <Heading title={name}>
        <p class="quiet">
          work queue of <a href={linkTo(['topics', topic])}>{topic}</a>
          {value?.paused === true && ', paused: no job is given out'}
        </p>
        {value && mayManage && (
          <Action
            label={value.paused === true ? 'Go on' : 'Pause'}
            run={() => client.admin.setQueue(topic, name, { paused: value.paused !== true }).then(refresh)}
          />
        )}
      </Heading>
      <Trouble text={problem} />
      {value && <Numbers queue={value} />}
      <Tabs
        tabs={STATES.map((one) => ({
          title: one[0]!.toUpperCase() + one.slice(1),
          href: linkTo(['queues', topic, name], { state: one }),
          isCurrent: one === state,
        }))}
      />
      <Jobs key={state} {...now} topic={topic} name={name} state={state} onChanged={refresh} />
      {mayManage && (
        <p>
          <Action
            label="Delete the queue"
            question="Its jobs are forgotten. The records of the topic stay."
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

/** Of the oldest job; 0: there is none. */
function age(seconds: number): string {
  return seconds === 0 ? '–' : duration(1_000 * seconds);
}

function Numbers({ queue }: { queue: QueueInfo }): JSX.Element {
  const { partitions, workers, maxDeliveries, holdMs, ratePerSecond, expiresAfterMs, deadLetters } = queue;
  const { missing = [] } = queue;
  const sum = (of: (row: QueueInfo['partitions'][number]) => number | undefined): string =>
    count(partitions.reduce((total, row) => total + (of(row) ?? 0), 0));
  const stopped = partitions.flatMap(({ stopped: reason, blocked }) => reason ?? blocked ?? []);
  return (
    <>
      {[...new Set(stopped), ...missing.map(({ reason }) => reason)].map((text) => (
        <Trouble key={text} text={text} />
      ))}
      <div class="cards">
        <section class="card">
          <h2>Jobs</h2>
          <Facts
            rows={[
              ['New', sum(({ lag }) => lag)],
              ['Running', sum(({ held }) => held)],
              ['For another attempt', sum(({ waiting }) => waiting)],
              ['Dead', sum(({ dead = 0, leaving }) => dead + leaving)],
              ['Done a second', short(partitions.reduce((total, row) => total + (row.donePerSecond ?? 0), 0))],
              ['Oldest', age(Math.max(0, ...partitions.map((row) => row.oldestSeconds ?? 0)))],
            ]}
          />
        </section>
        <section class="card">
          <h2>Rules</h2>
          <Facts
            rows={[
              ['Workers', count(workers)],
              ['Deliveries at most', count(maxDeliveries)],
              ['Lost after a silence of', duration(holdMs)],
              ['Jobs a second', ratePerSecond == null ? 'no limit' : count(ratePerSecond)],
              ['Deleted without workers', expiresAfterMs == null ? 'never' : `after ${duration(expiresAfterMs)}`],
              ['Dead letters', deadLetterTopic(deadLetters)],
            ]}
          />
        </section>
      </div>
    </>
  );
}

function deadLetterTopic(name: string | false): JSX.Element | string {
  if (name === false) return 'dropped';
  return name === HIDDEN_TOPIC ? name : <a href={linkTo(['topics', name])}>{name}</a>;
}
