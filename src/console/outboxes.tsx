/** The Outboxes screen: prepared transactions that have no verdict yet, which an operator can commit or roll back. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { PreparedInfo } from '../client/browser.ts';
import { count, counted } from './format.ts';
import { usePolled } from './polled.ts';
import { may } from './rights.ts';
import type { Session } from './session.ts';
import { Action, Alert, Heading, hasText, NameFilter, Table, Time } from './ui.tsx';

const POLL_MS = 5_000;
/** A node lists at most this many transactions per partition of `.later`. */
const LISTED_MAX = 1_000;

export function Outboxes({ client: { admin }, caller }: Session): JSX.Element {
  const [text, setText] = useState('');
  const {
    value: list,
    problem,
    refresh,
  } = usePolled((signal) => admin.run('listPrepared', { partial: true }, { signal }), POLL_MS, [admin]);
  const missing = list?.missing?.[0];
  // An empty list that is not complete must not read as "no transaction is waiting".
  const value = missing !== undefined && list?.prepared.length === 0 ? undefined : list?.prepared;
  const decision = ({ outbox, id, ref, records }: PreparedInfo, verdict: 'commit' | 'rollback'): JSX.Element => (
    <Action
      label={verdict === 'commit' ? 'Commit' : 'Roll back'}
      isDestructive
      question={
        <>
          This {verdict === 'commit' ? 'appends' : 'discards'} the {counted(records, 'record')} of{' '}
          <strong>{ref || id}</strong>. Check first that its database transaction{' '}
          {verdict === 'commit' ? 'has committed' : 'has failed'}: a verdict cannot be undone.
        </>
      }
      run={() => admin.decidePrepared(outbox, id, verdict).then(refresh)}
    />
  );
  return (
    <>
      <Heading title="Outboxes">
        <NameFilter text={text} onText={setText} />
      </Heading>
      <Alert text={problem ?? (missing && `The list is not complete: ${missing.reason}`)} />
      {value !== undefined && value.length > 0 && <p class="quiet">{summaryOf(value)}</p>}
      <Table
        label="Undecided transactions"
        rows={value?.filter(({ outbox, ref, id }) => hasText(`${outbox} ${ref} ${id}`, text))}
        empty={text === '' ? 'No transaction is waiting for a verdict.' : 'No listed transaction matches the filter.'}
        columns={[
          { title: 'Outbox', cell: ({ outbox }) => outbox },
          { title: 'Ref', cell: ({ ref, id }) => <span title={`ID ${id}`}>{ref || id}</span> },
          { title: 'Records', cell: ({ records }) => count(records), isNumber: true },
          { title: 'Prepared', cell: ({ preparedMs }) => <Time ms={preparedMs} /> },
          { title: 'Status', cell: (row) => <Status prepared={row} /> },
          { title: 'Next check', cell: ({ checkMs }) => <Time ms={checkMs} /> },
          {
            title: 'Actions',
            cell: (row) =>
              may(caller, 'names', row.outbox) && (
                <span class="buttons">
                  {decision(row, 'commit')}
                  {decision(row, 'rollback')}
                </span>
              ),
          },
        ]}
      />
    </>
  );
}

function isOverdue({ checks, checkMs }: PreparedInfo): boolean {
  return checks > 0 || checkMs < Date.now();
}

function summaryOf(prepared: readonly PreparedInfo[]): string {
  const atLeast = prepared.length < LISTED_MAX ? '' : 'At least ';
  const overdue = prepared.filter(isOverdue).length;
  return `${atLeast}${counted(prepared.length, 'transaction')} without a verdict, ${count(overdue)} overdue. The oldest come first.`;
}

function Status({ prepared }: { prepared: PreparedInfo }): JSX.Element {
  if (!isOverdue(prepared)) return <span>open</span>;
  return (
    <span class="fair">
      <span aria-hidden="true">▲ </span>
      overdue, {prepared.checks === 0 ? 'not checked yet' : `checked ${counted(prepared.checks, 'time')}`}
    </span>
  );
}
