/** The jobs of a work queue in one state. Dead jobs can be retried or dropped individually or by error. */

import type { JSX } from 'preact';
import type { JobState, ListedJob } from '../client/browser.ts';
import { Action } from './action.tsx';
import { count, counted, duration } from './format.ts';
import { JobActions, PostponedActions } from './job-actions.tsx';
import { planDrop, planRetry } from './job-plans.tsx';
import { hasAttemptCount, ownKeyOf } from './job-state.ts';
import { useRows } from './query.ts';
import { may, mayRetry } from './rights.ts';
import { linkTo, replaceQuery, route } from './route.ts';
import type { Session } from './session.ts';
import { type Column, Table } from './table.tsx';
import { Alert, State, Time } from './ui.tsx';

/** The number of error buttons is limited, because an error that contains an id is unique to its job. */
const REASONS_MAX = 8;
const UNKNOWN = <span class="quiet">unknown</span>;

interface JobsProps extends Session {
  readonly topic: string;
  readonly name: string;
  readonly state: JobState;
}

export function Jobs({ topic, name, state, ...now }: JobsProps): JSX.Element {
  const { admin } = now.client;
  const isDead = state === 'dead';
  // A queue keeps the errors of its newest dead jobs only, so these come first.
  const { value, problem, more } = useRows(['jobs', topic, name, state], (signal) =>
    admin.listJobs(topic, name, { state, newest: isDead || undefined, signal }),
  );
  const Actions = state === 'postponed' ? PostponedActions : JobActions;
  const reason = route.value.query.get('reason') ?? '';
  const chosen = reason === '' ? value : value?.filter(({ error }) => error === reason);
  const jobs = state === 'postponed' ? chosen?.toSorted((a, b) => (a.dueMs ?? 0) - (b.dueMs ?? 0)) : chosen;

  const mayDrop = may(now.caller, 'work', topic);
  const selection = { admin, topic, queue: name, state, error: reason || undefined };
  const loaded = more === undefined ? '' : ` of the first ${count(value?.length ?? 0)}`;
  return (
    <>
      <Alert text={problem} />
      {isDead && value && <Reasons jobs={value} current={reason} loaded={loaded} />}
      {value !== undefined && value.length > 0 && (
        <p class="buttons">
          {isDead && mayRetry(now.caller, topic) && (
            <Action label="Retry all" plan={(_, signal) => planRetry(selection, signal)} />
          )}
          {mayDrop && <Action label="Drop all" plan={(_, signal) => planDrop(selection, signal)} />}
        </p>
      )}
      {state === 'postponed' && more !== undefined && (
        <p class="quiet">Only the loaded jobs are sorted by their due time. Others may be due earlier.</p>
      )}
      <Table
        label={`Jobs: ${state}`}
        rowKey={({ job }) => job}
        problem={problem}
        filter={reason}
        rows={jobs}
        more={more}
        empty={`There are no ${state} jobs.`}
        columns={[
          ...jobColumns<ListedJob>(topic, name, state),
          ...(TIME_COLUMNS[state] ?? []),
          {
            title: 'Actions',
            cell: (job) => (
              <span class="buttons">
                <Actions {...now} topic={topic} queue={name} job={job} />
              </span>
            ),
          },
        ]}
      />
    </>
  );
}

/** The history of a queue, newest first. */
export function FinishedJobs({
  client: { admin },
  topic,
  name,
}: Pick<JobsProps, 'client' | 'topic' | 'name'>): JSX.Element {
  const { value, problem, more } = useRows(['jobs', topic, name, 'finished'], (signal) =>
    admin.listJobs(topic, name, { state: 'finished', signal }),
  );
  const [id, ...rest] = jobColumns<ListedJob>(topic, name, 'finished');
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Jobs: finished"
        rowKey={({ job }) => job}
        problem={problem}
        rows={value}
        more={more}
        empty="The history has no finished jobs."
        columns={[
          id!,
          { title: 'Outcome', cell: ({ outcome, state }) => <State name={outcome ?? state} /> },
          ...rest,
          { title: 'Finished', cell: ({ finishedMs }) => <Time ms={finishedMs} /> },
        ]}
      />
    </>
  );
}

/** The columns that all lists of jobs have. */
export function jobColumns<Row extends ListedJob>(
  topic: string,
  queue: string,
  state?: JobState | 'finished',
): readonly Column<Row>[] {
  return [
    {
      title: 'Job',
      cell: ({ job }) => (
        <a class="nowrap" href={linkTo(['queues', topic, queue, job])}>
          {job}
        </a>
      ),
    },
    {
      title: 'Name or key',
      cell: (job) => (job.isKeyUnknown ? UNKNOWN : nameOrKeyOf(job)),
    },
    { title: 'Attempts', cell: (job) => (hasAttemptCount(job) ? job.deliveries : '–'), isNumber: true },
    {
      title: state === 'postponed' ? 'Reason' : 'Last error',
      cell: (job) => job.error ?? (job.state === 'dead' ? UNKNOWN : '–'),
    },
    ...(state === 'finished' ? [] : [{ title: 'Worker', cell: ({ worker }: Row) => worker ?? '–' }]),
  ];
}

function nameOrKeyOf(job: ListedJob): string {
  const key = ownKeyOf(job);
  if (job.name == null) return key ?? '–';
  return key == null ? job.name : `${job.name} (key ${key})`;
}

const AGE: Column<ListedJob> = {
  title: 'Age',
  cell: ({ createdMs }) => (
    <span class="nowrap">{createdMs == null ? '–' : duration(Math.max(0, Date.now() - createdMs))}</span>
  ),
  isNumber: true,
};

const TIME_COLUMNS: Partial<Record<JobState, readonly Column<ListedJob>[]>> = {
  dead: [{ title: 'Dead since', cell: ({ deadSinceMs }) => <Time ms={deadSinceMs} /> }],
  waiting: [AGE],
  postponed: [AGE, { title: 'Due', cell: ({ dueMs }) => <Time ms={dueMs} /> }],
};

interface ReasonsProps {
  readonly jobs: readonly ListedJob[];
  readonly current: string;
  /** Qualifies the counts if only a part of the list is loaded. */
  readonly loaded: string;
}

/** Buttons that filter dead jobs by their most common errors. */
function Reasons({ jobs, current, loaded }: ReasonsProps): JSX.Element | null {
  const counts = new Map<string, number>();
  for (const { error = '' } of jobs) counts.set(error, (counts.get(error) ?? 0) + 1);
  counts.delete('');
  const reasons = [...counts].sort(([, a], [, b]) => b - a).slice(0, REASONS_MAX);
  if (reasons.length === 0 && current === '') return null;
  const choose = (reason: string): void => replaceQuery({ state: 'dead', reason });
  return (
    <p class="buttons reasons">
      <button type="button" aria-pressed={current === ''} onClick={() => choose('')}>
        All errors
      </button>
      {reasons.map(([reason, total]) => (
        <button key={reason} type="button" aria-pressed={reason === current} onClick={() => choose(reason)}>
          <bdi>{reason}</bdi>{' '}
          <span class="quiet nowrap">
            {counted(total, 'job')}
            {loaded}
          </span>
        </button>
      ))}
    </p>
  );
}
