/** The schedules that the cluster runs itself, on the Schedules screen. */

import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { formatDuration } from '../base/format.ts';
import type { ScheduleInfo, StoredSchedule } from '../client/browser.ts';
import { Action } from './action.tsx';
import { count } from './format.ts';
import { changed } from './outcome.tsx';
import { useRows } from './query.ts';
import { may, mayOnStream } from './rights.ts';
import type { Session } from './session.ts';
import { type Column, Table } from './table.tsx';
import { Alert, State, Time } from './ui.tsx';

/** The columns that both kinds of schedules have. */
export const TIME_COLUMNS: readonly Column<ScheduleInfo | StoredSchedule>[] = [
  {
    title: 'Timing',
    cell: ({ cron, everyMs, timeZone }) =>
      cron == null ? `every ${formatDuration(everyMs ?? 0)}` : `${cron} ${timeZone}`,
  },
  { title: 'Last run', cell: ({ lastMs }) => <Time ms={lastMs} /> },
  {
    title: 'Next run',
    cell: ({ nextMs, upcomingMs = nextMs }) => (
      <>
        <Time ms={upcomingMs} />
        {nextMs! < upcomingMs! && (
          <div class="quiet">
            still due: <Time ms={nextMs} />
          </div>
        )}
      </>
    ),
  },
];

export function StoredSchedules({ client, caller }: Session): JSX.Element {
  const [prefix, setPrefix] = useState('');
  const { value, problem, more } = useRows(['stored schedules', prefix], (signal) =>
    client.admin.listSchedules({ prefix, signal }),
  );
  const { admin } = client;
  const mayChange = ({ name, topic, record, status }: StoredSchedule): boolean =>
    status !== 'standby' &&
    may(caller, 'names', name) &&
    (may(caller, 'manage', topic) || mayOnStream(caller, 'append', topic, record?.key ?? ''));
  const actions = ({ name, status }: StoredSchedule): JSX.Element => (
    <span class="buttons">
      {status === 'paused' && (
        <Action
          label="Resume"
          question={`This resumes the schedule ${name}.`}
          run={() => admin.resumeSchedule(name).then(() => changed(`Resumed the schedule ${name}.`))}
        />
      )}
      {status !== 'paused' && status !== 'finished' && (
        <>
          <Action
            label="Run now"
            question={`This starts a run of ${name} now.`}
            run={() => client.runSchedule(name).then(() => changed(`Requested a run of ${name}.`))}
          />
          <Action
            label="Pause"
            question={`This pauses the schedule ${name}.`}
            run={() => admin.pauseSchedule(name).then(() => changed(`Paused the schedule ${name}.`))}
          />
        </>
      )}
      <Action
        label="Delete"
        plan={async () => ({
          effect: `This deletes the schedule ${name}. It cannot be undone.`,
          run: () => admin.deleteSchedule(name).then(() => changed(`Deleted the schedule ${name}.`)),
        })}
      />
    </span>
  );
  return (
    <section>
      <h2>Stored in the cluster</h2>
      <input
        type="search"
        aria-label="Names that begin with"
        placeholder="Names that begin with"
        onInput={({ currentTarget }) => setPrefix(currentTarget.value)}
      />
      <Alert text={problem} />
      <Table
        label="Stored schedules"
        rowKey={({ name }) => name}
        problem={problem}
        filter={prefix}
        rows={value}
        more={more}
        empty="None found. Store one with logdrive schedule store."
        columns={[
          {
            title: 'Schedule',
            cell: ({ name, failure }) => (
              <>
                {name}
                {failure != null && <div class="bad">Last error: {failure}</div>}
              </>
            ),
          },
          { title: 'Status', cell: ({ status }) => <State name={status} /> },
          {
            title: 'Topic and author',
            cell: ({ topic, author }) => (
              <>
                {topic}
                <div class="quiet">by {author}</div>
              </>
            ),
          },
          ...TIME_COLUMNS,
          {
            title: 'Runs',
            cell: ({ runs, maxRuns }) => count(runs) + (maxRuns ? ` of ${count(maxRuns)}` : ''),
            isNumber: true,
          },
          { title: 'Actions', cell: (row) => mayChange(row) && actions(row) },
        ]}
      />
    </section>
  );
}
