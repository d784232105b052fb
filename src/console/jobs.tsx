/** The jobs of a work queue in one state. Dead jobs can be retried or dropped individually or by error. */
import type { JSX } from 'preact';
import type { JobInfo, JobState, ListedJob } from '../client/browser.ts';
import { count, counted, duration } from './format.ts';
import { JobActions, PostponedActions } from './job-actions.tsx';
import { hasAttemptCount, ownKeyOf } from './job-state.ts';
import { useRows } from './polled.ts';
import { may, mayRetry } from './rights.ts';
import { linkTo, replaceQuery, route } from './route.ts';
import type { Session } from './session.ts';
import { Action, Alert, type Column, State, Table, Time } from './ui.tsx';

/** The number of error buttons is limited, because an error that contains an id is unique to its job. */
const REASONS_MAX = 8;

interface JobsProps extends Session {
  readonly topic: string;
  readonly name: string;
  readonly state: JobState;
  /** The number of jobs in this state, in the partitions that responded. */
  readonly total: number;
  readonly onChanged: () => void;
}

export function Jobs({ topic, name, state, total, onChanged, ...now }: JobsProps): JSX.Element {
  const { admin } = now.client;
  const { value, problem, refresh, more } = useRows(
    (signal) => admin.listJobs(topic, name, { state, signal }),
    [admin, topic, name, state],
  );
  const isDead = state === 'dead';
  const Actions = state === 'postponed' ? PostponedActions : JobActions;
  const reason = route.value.query.get('reason') ?? '';
  const jobs = reason === '' ? value : value?.filter(({ error }) => error?.includes(reason));

  const mayDrop = may(now.caller, 'work', topic);
  const done = (): void => {
    refresh();
    onChanged();
  };
  const chosen = reason === '' ? {} : { reason };
  const listed = jobs?.length ?? 0;
  // The queue counts jobs by state only, so the count for one error is exact only if the whole list is loaded.
  const isExact = problem === undefined && (more === undefined || (reason === '' && total >= listed));
  const affected = more !== undefined && reason === '' ? Math.max(total, listed) : listed;
  const amount = `${isExact ? '' : 'at least '}${counted(affected, `${state} job`)}`;
  const which =
    reason === '' ? (
      amount
    ) : (
      <>
        {amount} whose error contains “<bdi>{reason}</bdi>”
      </>
    );
  const loaded = more === undefined ? '' : ` of the first ${count(value?.length ?? 0)}`;
  return (
    <>
      <Alert text={problem} />
      {isDead && value && <Reasons jobs={value} current={reason} loaded={loaded} />}
      {listed > 0 && (
        <p class="buttons">
          {isDead && mayRetry(now.caller, topic) && (
            <Action
              label="Retry all"
              question={<>This delivers {which} to the workers again.</>}
              run={() => admin.redriveQueue(topic, name, chosen).then(done)}
            />
          )}
          {mayDrop && (
            <Action
              label="Drop all"
              isDestructive
              question={<>This drops {which}, and any that join them before you confirm. It cannot be undone.</>}
              run={() => admin.dropJobs(topic, name, { state, ...chosen }).then(done)}
            />
          )}
        </p>
      )}
      <Table
        label={`Jobs: ${state}`}
        rows={jobs}
        more={more}
        empty={reason === '' ? `There are no ${state} jobs.` : `No job${loaded} has this error.`}
        columns={[
          ...jobColumns<JobInfo>(topic, name, state),
          ...(TIME_COLUMNS[state] ?? []),
          {
            title: 'Actions',
            cell: (job) => (
              <span class="buttons">
                <Actions {...now} topic={topic} queue={name} job={job} onChanged={done} />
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
  const { value, problem, more } = useRows(
    (signal) => admin.listJobs(topic, name, { state: 'finished', signal }),
    [admin, topic, name],
  );
  const [id, ...rest] = jobColumns<ListedJob>(topic, name, 'finished');
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Jobs: finished"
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
      cell: (job) => (job.isKeyUnknown ? <span class="quiet">unknown</span> : nameOrKeyOf(job)),
    },
    { title: 'Attempts', cell: (job) => (hasAttemptCount(job) ? job.deliveries : '–'), isNumber: true },
    { title: state === 'postponed' ? 'Reason' : 'Last error', cell: ({ error }) => error ?? '–' },
    ...(state === 'finished' ? [] : [{ title: 'Worker', cell: ({ worker }: Row) => worker ?? '–' }]),
  ];
}

function nameOrKeyOf(job: ListedJob): string {
  const key = ownKeyOf(job);
  if (job.name == null) return key ?? '–';
  return key == null ? job.name : `${job.name} (key ${key})`;
}

const AGE: Column<JobInfo> = {
  title: 'Age',
  cell: ({ createdMs }) => (
    <span class="nowrap">{createdMs == null ? '–' : duration(Math.max(0, Date.now() - createdMs))}</span>
  ),
  isNumber: true,
};

const TIME_COLUMNS: Partial<Record<JobState, readonly Column<JobInfo>[]>> = {
  dead: [{ title: 'Dead since', cell: ({ deadSinceMs }) => <Time ms={deadSinceMs} /> }],
  waiting: [AGE],
  postponed: [AGE, { title: 'Due', cell: ({ dueMs }) => <Time ms={dueMs} /> }],
};

interface ReasonsProps {
  readonly jobs: readonly JobInfo[];
  readonly current: string;
  /** Qualifies the counts if only a part of the list is loaded. */
  readonly loaded: string;
}

/** Buttons that filter dead jobs by their most common errors. As on the node, an error matches by substring. */
function Reasons({ jobs, current, loaded }: ReasonsProps): JSX.Element | null {
  const counts = new Map<string, number>();
  for (const { error = '' } of jobs) counts.set(error, (counts.get(error) ?? 0) + 1);
  counts.delete('');
  const reasons = [...counts].sort(([, a], [, b]) => b - a).slice(0, REASONS_MAX);
  if (reasons.length === 0) return null;
  const choose = (reason: string): void => replaceQuery({ state: 'dead', reason });
  return (
    <p class="buttons reasons">
      <button type="button" aria-pressed={current === ''} onClick={() => choose('')}>
        All errors
      </button>
      {reasons.map(([reason]) => (
        <button key={reason} type="button" aria-pressed={reason === current} onClick={() => choose(reason)}>
          <bdi>{reason}</bdi>{' '}
          <span class="quiet nowrap">
            {counted(jobs.filter(({ error }) => error?.includes(reason)).length, 'job')}
            {loaded}
          </span>
        </button>
      ))}
    </p>
  );
}
