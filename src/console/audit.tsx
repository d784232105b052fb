/** The audit log of the Access screen, with its search by user, target and time. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { type AuditEvent, type AuditFilter, type AuditResult, AuditSearch, targetOf } from './audit-search.ts';
import { counted, dateTime } from './format.ts';
import { refresh, usePolled } from './query.ts';
import type { Session } from './session.ts';
import { type Column, Table } from './table.tsx';
import { Alert, Time } from './ui.tsx';

const AGAIN_MS = 5_000;
const WHILE_SEARCHING_MS = 1;
const MINUTE_MS = 60_000;
const ALL: AuditFilter = { user: '', text: '', fromMs: Number.NEGATIVE_INFINITY, untilMs: Number.POSITIVE_INFINITY };

const COLUMNS: readonly Column<AuditEvent>[] = [
  { title: 'Time', cell: ({ time }) => <Time ms={Date.parse(time)} /> },
  {
    title: 'User',
    cell: ({ user, address, protocol, node }) => (
      <>
        {user}
        <p class="quiet">
          {address} {protocol} to {node}
        </p>
      </>
    ),
  },
  { title: 'Action', cell: ({ action, result }) => `${action} ${result}` },
  {
    title: 'Target',
    cell: (event) => (
      <div>
        <p>{targetOf(event)}</p>
        <p>{event.reason}</p>
        {event.count !== undefined && <p class="quiet">{repeatsOf(event, event.count)}</p>}
      </div>
    ),
  },
];

function repeatsOf(event: AuditEvent, times: number): string {
  const more = counted(times, 'more time');
  // A summary from before 0.12.0 counts all targets together, and has the time at which its minute ended.
  if (event.first === undefined) return `${more} in the minute before, on this or other targets`;
  const hasTarget = targetOf(event) !== '' || event.reason !== undefined;
  return `${more} since ${dateTime(Date.parse(event.first))}${hasTarget ? '' : ', on targets that were not recorded'}`;
}

export function Audit({ client }: Session): JSX.Element {
  const [filter, setFilter] = useState(ALL);
  const key = Object.values(filter).join('\n');
  const search = useMemo(() => new AuditSearch(client, filter), [client, key]);
  const { value, problem } = usePolled(
    ['audit', key],
    async (signal) => (await search.step(signal)) ?? 'none',
    (result) => (result !== 'none' && result.isSearching ? WHILE_SEARCHING_MS : AGAIN_MS),
  );
  if (value === 'none') return <p class="quiet">The audit log starts when the first user is created.</p>;
  const submit = (event: Event): void => {
    event.preventDefault();
    setFilter(filterIn(new FormData(event.currentTarget as HTMLFormElement)));
  };
  const more = (): void => {
    search.extend();
    void refresh();
  };
  return (
    <>
      <form class="controls" onSubmit={submit}>
        <label>
          User <input name="user" size={14} />
        </label>
        <label>
          Target or action <input name="text" size={18} />
        </label>
        <label>
          From <input name="from" type="datetime-local" />
        </label>
        <label>
          Through <input name="through" type="datetime-local" />
        </label>
        <button type="submit">Search</button>
      </form>
      <Alert text={problem} />
      {value !== undefined && problem === undefined && <p role="status">{summaryOf(value)}</p>}
      <Table
        key={key}
        label="Audit events"
        rowKey={({ offset }) => offset}
        problem={problem}
        rows={value?.events}
        columns={COLUMNS}
        empty="No event was found."
        more={value !== undefined && value.unsearched > 0 ? more : undefined}
      />
    </>
  );
}

function filterIn(form: FormData): AuditFilter {
  const text = (name: string): string => String(form.get(name)).trim();
  return {
    user: text('user'),
    text: text('text'),
    fromMs: text('from') === '' ? ALL.fromMs : Date.parse(text('from')),
    untilMs: text('through') === '' ? ALL.untilMs : Date.parse(text('through')) + MINUTE_MS,
  };
}

function summaryOf({ events, unsearched, isSearching }: AuditResult): string {
  const found = `Found ${counted(events.length, 'event')}.`;
  if (unsearched === 0) return found;
  const older = counted(unsearched, 'older event');
  return isSearching ? `${found} Searching ${older}…` : `${found} Not searched yet: ${older}.`;
}
