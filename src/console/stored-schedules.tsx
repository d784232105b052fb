/** The schedules that the cluster runs itself, on the Schedules screen. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { ScheduleInfo, StoredSchedule } from '../client/browser.ts';
import { count, duration } from './format.ts';
import { useRows } from './polled.ts';
import { may, mayOnStream } from './rights.ts';
import type { Session } from './session.ts';
import { Action, Alert, type Column, State, Table, Time } from './ui.tsx';

/** The columns that both kinds of schedules have. */
export const TIME_COLUMNS: readonly Column<ScheduleInfo | StoredSchedule>[] = [
  {
    title: 'Timing',
    cell: ({ cron, everyMs, timeZone }) => (cron == null ? `every ${duration(everyMs ?? 0)}` : `${cron} ${timeZone}`),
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
  const { value, problem, refresh, more } = useRows(
    (signal) => client.admin.listSchedules({ prefix, signal }),
    [client, prefix],
  );
  const { admin } = client;
  const mayChange = ({ name, topic, record, status }: StoredSchedule): boolean =>
    status !== 'standby' &&
    may(caller, 'names', name) &&
    (may(caller, 'manage', topic) || mayOnStream(caller, 'append', topic, record?.key ?? ''));
  const action = (label: string, run: () => Promise<unknown>, question?: string): JSX.Element => (
    <Action key={label} label={label} {...(question && { question })} run={() => run().then(refresh)} />
  );
  const actions = ({ name, status }: StoredSchedule): JSX.Element => (
    <span class="buttons">
      {status === 'paused'
        ? action('Resume', () => admin.resumeSchedule(name))
        : status !== 'finished' && [
            action('Run now', () => client.runSchedule(name), `This starts a run of ${name} now.`),
            action('Pause', () => admin.pauseSchedule(name)),
          ]}
      {action('Delete', () => admin.deleteSchedule(name), `This deletes the schedule ${name}.`)}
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
        rows={value}
        more={more}
        empty="None found. Store one with logdrive schedule store."
        columns={[
          { title: 'Schedule', cell: ({ name }) => name },
          { title: 'Status', cell: ({ status }) => <State name={status} /> },
          { title: 'Topic', cell: ({ topic }) => topic },
          ...TIME_COLUMNS,
          {
            title: 'Runs',
            cell: ({ runs, maxRuns }) => count(runs) + (maxRuns ? ` of ${count(maxRuns)}` : ''),
            isNumber: true,
          },
          { title: 'Author', cell: ({ author }) => author },
          { title: 'Last error', cell: ({ failure }) => failure ?? '–' },
          { title: 'Actions', cell: (row) => mayChange(row) && actions(row) },
        ]}
      />
    </section>
  );
}
