/** The Queues screen: the list of work queues, and the page of one queue with its jobs. */

import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { formatDuration } from '../base/format.ts';
import { readableRate } from '../base/rates.ts';
import type { JobState, QueueInfo, QueueSettings } from '../client/browser.ts';
import { Action, type Plan } from './action.tsx';
import { capitalized, count, counted, duration, short } from './format.ts';
import { Job } from './job.tsx';
import { JobFinder, SearchedJobs, searchIn } from './job-search.tsx';
import { FinishedJobs, Jobs } from './jobs.tsx';
import { DelayedCount } from './later.tsx';
import { changed } from './outcome.tsx';
import { useOverview } from './overview.tsx';
import { usePolled } from './query.ts';
import { may, maySeeAll } from './rights.ts';
import { goTo, linkTo, route } from './route.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Facts, Heading, hasText, NameFilter, Tabs } from './ui.tsx';

const AGAIN_MS = 5_000;
/** A node sends this in place of a dead-letter topic that the user may not know. */
const HIDDEN_TOPIC = '(hidden)';
/** A node reports at most this many queues, those with the most jobs. */
const REPORTED_MAX = 1_000;
const STATES: readonly JobState[] = ['waiting', 'running', 'postponed', 'dead'];
const TABS = [...STATES, 'finished'] as const;
/** A queue's page opens on the first of these states that has jobs. Running jobs are the soonest to be gone. */
const OPENING_ORDER: readonly JobState[] = ['dead', 'waiting', 'postponed', 'running'];

export function Queues(now: Session): JSX.Element {
  const [, topic, queue, id] = route.value.path;
  if (topic === undefined || queue === undefined) return <List {...now} />;
  if (id !== undefined) return <Job key={`${topic}/${queue}/${id}`} {...now} topic={topic} queue={queue} id={id} />;
  return <Queue key={`${topic}/${queue}`} {...now} topic={topic} name={queue} />;
}

function List(now: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value, problem } = useOverview(now, 0, AGAIN_MS);
  // Each queue is reported by the leaders of its partitions.
  const gap =
    value?.problems.find(({ kind }) => kind === 'no-leader' || kind === 'no-report')?.text ??
    ((value?.queues.length ?? 0) < REPORTED_MAX ? undefined : 'Each node reports only its 1,000 fullest queues.');
  return (
    <>
      <Heading title="Queues">
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Alert text={problem ?? (gap && `Queues or jobs may be missing here. ${gap}`)} />
      {maySeeAll(now.caller) ? (
        <Table
          label="Work queues"
          rowKey={({ topic, queue }) => `${topic}/${queue}`}
          problem={problem ?? gap}
          filter={text}
          rows={value?.queues.filter(({ topic, queue }) => hasText(`${topic} ${queue}`, text))}
          empty="There are no work queues. Create one with ensureQueue() or logdrive queue create."
          columns={[
            { title: 'Queue', cell: ({ topic, queue }) => <a href={linkTo(['queues', topic, queue])}>{queue}</a> },
            { title: 'Topic', cell: ({ topic }) => <a href={linkTo(['topics', topic])}>{topic}</a> },
            { title: 'Waiting', cell: ({ jobs }) => count(jobs.waiting), isNumber: true },
            { title: 'Running', cell: ({ jobs }) => count(jobs.running), isNumber: true },
            { title: 'Postponed', cell: ({ jobs }) => count(jobs.postponed), isNumber: true },
            { title: 'Dead', cell: ({ jobs }) => count(jobs.dead), isNumber: true },
            { title: 'Completed/s', cell: ({ donePerSecond }) => short(donePerSecond), isNumber: true },
            { title: 'Oldest active job', cell: ({ oldestSeconds }) => age(oldestSeconds), isNumber: true },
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
  const { value, problem } = usePolled(
    ['queue', topic, name],
    (signal) => client.admin.describeQueue(topic, name, { partial: true, completed: true, signal }),
    AGAIN_MS,
  );
  // Only the first response chooses the tab, so that it does not change under the user's pointer.
  const opening = useMemo(() => value && openingTab(value), [value === undefined]);
  const { query } = route.value;
  const state = TABS.find((one) => one === query.get('state')) ?? opening;
  const search = searchIn(query);
  const mayManage = may(caller, 'manage', topic);
  const isPartial = (value?.missing?.length ?? 0) > 0;
  const jobs = (): JSX.Element => {
    if (search !== undefined)
      return <SearchedJobs key={`${query}`} {...now} topic={topic} queue={name} search={search} />;
    if (state !== undefined && state !== 'finished') {
      return <Jobs key={state} {...now} topic={topic} name={name} state={state} />;
    }
    if (value === undefined) return <p class="quiet loading">Loading…</p>;
    if (value.history === true) return <FinishedJobs client={client} topic={topic} name={name} />;
    return (
      <p class="quiet">
        This queue keeps no finished jobs. To keep them, run{' '}
        <code>{`logdrive queue set ${topic} ${name} --history`}</code>.
      </p>
    );
  };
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
            question={`This ${value.paused === true ? 'resumes' : 'pauses'} the queue ${name}.`}
            run={() =>
              client.admin
                .setQueue(topic, name, { paused: value.paused !== true })
                .then(({ paused }) =>
                  changed(`The queue ${name} is ${paused === true ? 'paused' : 'delivering jobs'}.`),
                )
            }
          />
        )}
      </Heading>
      <Alert text={problem} />
      {value && <Stalls queue={value} />}
      {may(caller, 'work', topic) && <JobFinder topic={topic} queue={name} />}
      {value && may(caller, 'read', topic) && <DelayedCount {...now} topic={topic} />}
      <Tabs
        tabs={TABS.map((one) => ({
          title: capitalized(one),
          badge: one === 'finished' ? undefined : value && `${count(jobsIn(value, one))}${isPartial ? '+' : ''}`,
          href: linkTo(['queues', topic, name], { state: one }),
          isCurrent: search === undefined && one === state,
        }))}
      />
      {jobs()}
      {value && <Numbers queue={value} />}
      {value && mayManage && (
        <p>
          <Action label="Delete queue" plan={(_, signal) => planDeletion(client, topic, name, signal)} />
        </p>
      )}
    </>
  );
}

async function planDeletion(
  { admin }: Session['client'],
  topic: string,
  name: string,
  signal: AbortSignal,
): Promise<Plan> {
  const queue = await admin.describeQueue(topic, name, { partial: true, signal });
  const jobs = counted(
    STATES.reduce((sum, state) => sum + jobsIn(queue, state), 0),
    'job',
  );
  const unknown = queue.missing?.length
    ? ` The jobs of ${counted(queue.missing.length, 'partition')} could not be counted, and are deleted too.`
    : '';
  return {
    effect: `This deletes the queue and its ${jobs}.${unknown} The topic keeps its records.`,
    typed: name,
    run: async () => {
      await admin.deleteQueue(topic, name);
      goTo(['topics', topic, 'queues']);
      return changed(`Deleted the queue ${name}.`);
    },
  };
}

function openingTab(queue: QueueInfo): (typeof TABS)[number] {
  return OPENING_ORDER.find((state) => jobsIn(queue, state) > 0) ?? (queue.history === true ? 'finished' : 'waiting');
}

/** Formats the age of the oldest job that is not deliberately postponed, which is 0 if there is none. */
function age(seconds: number): string {
  return seconds === 0 ? '–' : duration(1_000 * seconds);
}

/** Counts the jobs in a state, in the partitions that responded. */
function jobsIn({ partitions }: QueueInfo, state: JobState): number {
  return partitions.reduce((sum, { jobs }) => sum + jobs[state], 0);
}

/** Shows why partitions deliver nothing, cannot write dead letters, have stuck handlers, or did not respond. */
function Stalls({ queue: { partitions, missing = [] } }: { queue: QueueInfo }): JSX.Element {
  const stalls = partitions.flatMap(({ stopped, blocked, stuck }) => [stopped ?? blocked ?? [], stuck ?? []].flat());
  return (
    <>
      {[...new Set([...stalls, ...missing.map(({ reason }) => reason)])].map((text) => (
        <Alert key={text} text={text} />
      ))}
    </>
  );
}

function completedIn({ completed }: QueueInfo): string {
  return completed === undefined ? 'unknown' : count(completed);
}

function rate(limit: number | undefined): string {
  if (limit == null) return 'none';
  const { count: jobs, unit } = readableRate(limit);
  return `${Number.isInteger(jobs) ? count(jobs) : jobs} per ${unit}`;
}

function Numbers({ queue }: { queue: QueueInfo }): JSX.Element {
  const { partitions, workers } = queue;
  return (
    <div class="cards">
      <section class="card">
        <h2>Activity</h2>
        <Facts
          rows={[
            ['Workers', count(workers)],
            ['Completed, in history', queue.history === true ? completedIn(queue) : 'no history'],
            ['Completed per second', short(partitions.reduce((total, row) => total + row.donePerSecond, 0))],
            ['Oldest active job', age(Math.max(0, ...partitions.map((row) => row.oldestSeconds)))],
          ]}
        />
      </section>
      <section class="card">
        <h2>Settings</h2>
        <Facts rows={Object.values(settingRows(queue))} />
      </section>
    </div>
  );
}

/** The jitter is shown with the backoff, and a pause in the heading. */
type ListedSetting = Exclude<keyof QueueSettings, 'name' | 'jitterPercent' | 'paused'>;

function settingRows(queue: QueueSettings): Record<ListedSetting, readonly [string, JSX.Element | string]> {
  const running = (limit: number | undefined): string => (limit == null ? 'unlimited' : count(limit));
  const { expiresAfterMs, order } = queue;
  return {
    from: ['Started from', queue.from],
    maxDeliveries: ['Max. attempts', count(queue.maxDeliveries)],
    retries: ['Attempts count per', queue.retries ?? 'job'],
    maxCrashes: ['Max. crashes', queue.maxCrashes == null ? 'count as attempts' : count(queue.maxCrashes)],
    backoffMs: ['Backoff', backoff(queue)],
    holdMs: ['Lease', formatDuration(queue.holdMs)],
    order: ['Order', order == null ? 'none' : 'by key'],
    share: ['Fair share', queue.share == null ? 'none' : 'by key'],
    ratePerSecond: ['Rate limit', rate(queue.ratePerSecond)],
    ratePerKey: ['Rate per key', rate(queue.ratePerKey)],
    concurrency: ['Concurrency', running(queue.concurrency)],
    perKey: ['Concurrency per key', running(order == null ? queue.perKey : 1)],
    history: ['History', queue.history === true ? 'on' : 'off'],
    expiresAfterMs: ['Expires when idle', expiresAfterMs == null ? 'never' : `after ${formatDuration(expiresAfterMs)}`],
    deadLetters: ['Dead letters', deadLetterTopic(queue.deadLetters)],
  };
}

function backoff({ backoffMs, jitterPercent }: QueueSettings): string {
  if (backoffMs.length === 0) return 'none';
  const delays = backoffMs.map(formatDuration).join(', ');
  return jitterPercent ? `${delays}; ${jitterPercent}% jitter` : delays;
}

function deadLetterTopic(name: string | false): JSX.Element | string {
  if (name === false) return 'dropped';
  return name === HIDDEN_TOPIC ? name : <a href={linkTo(['topics', name])}>{name}</a>;
}
