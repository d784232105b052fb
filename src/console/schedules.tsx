/** The Schedules screen: each schedule with its status and runs, and the errors of those that fail. */

import type { JSX } from 'preact';
import type { ScheduleInfo } from '../client/browser.ts';
import { Action } from './action.tsx';
import { ErrorDetails } from './error-details.tsx';
import { count } from './format.ts';
import { changed } from './outcome.tsx';
import { useList } from './query.ts';
import { may } from './rights.ts';
import type { Session } from './session.ts';
import { StoredSchedules, TIME_COLUMNS } from './stored-schedules.tsx';
import { Table } from './table.tsx';
import { Alert, Heading, State, Time } from './ui.tsx';

const ERRORS_MAX = 20;

export function Schedules(session: Session): JSX.Element {
  const { client, caller } = session;
  const { value, problem } = useList(['schedules'], () => client.schedules());
  // Schedules that need attention come first, so that a long list does not hide them.
  const rows = value && [...value].sort((a, b) => Number(needsAttention(b)) - Number(needsAttention(a)));
  const failed = (rows ?? []).filter(({ error }) => error !== undefined).slice(0, ERRORS_MAX);
  return (
    <>
      <Heading title="Schedules" />
      <Alert text={problem} />
      <Table
        label="Schedules"
        rowKey={({ name }) => name}
        problem={problem}
        rows={rows}
        empty="No application runs a schedule. Create one with client.schedule()."
        columns={[
          { title: 'Schedule', cell: ({ name }) => name },
          { title: 'Status', cell: (row) => <Status schedule={row} /> },
          ...TIME_COLUMNS,
          { title: 'Runs', cell: ({ runs }) => count(runs), isNumber: true },
          { title: 'Last error', cell: ({ failure }) => failure ?? '–' },
          {
            title: 'Actions',
            cell: (row) =>
              may(caller, 'names', row.name) && (
                <span class="buttons">
                  <Action
                    label="Run now"
                    question={
                      needsAttention(row)
                        ? `This attempts the due run of ${row.name} now.`
                        : `This adds one run of ${row.name} to the scheduled ones.`
                    }
                    run={() =>
                      client
                        .runSchedule(row.name)
                        .then(() =>
                          changed(
                            `Requested a run of ${row.name}. It starts when a process of the schedule takes it up.`,
                          ),
                        )
                    }
                  />
                </span>
              ),
          },
        ]}
      />
      {failed.length > 0 && (
        <section class="card">
          <h2>Errors</h2>
          {failed.map(({ name, error, failedAtMs }, at) => (
            <ErrorDetails key={name} error={error!} isOpen={at === 0}>
              <strong>{name}</strong>{' '}
              <span class="quiet">
                <Time ms={failedAtMs} />
              </span>
              <br />
            </ErrorDetails>
          ))}
        </section>
      )}
      <StoredSchedules {...session} />
    </>
  );
}

function needsAttention({ status }: ScheduleInfo): boolean {
  return status === 'failing' || status === 'overdue';
}

function Status({ schedule: { status, requestedMs } }: { schedule: ScheduleInfo }): JSX.Element {
  return (
    <>
      <State name={status} />
      {status === 'overdue' && <div class="quiet">no process is running it</div>}
      {requestedMs !== undefined && <div class="quiet">run requested</div>}
    </>
  );
}
