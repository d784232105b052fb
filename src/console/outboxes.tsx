/** The Outboxes screen: prepared transactions that have no verdict yet, which an operator can commit or roll back. */

import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { PreparedInfo } from '../client/browser.ts';
import { DELIVERY_WAIT_MS_MAX, type Delivery } from '../client/connection/wire-constants.ts';
import { Action } from './action.tsx';
import { count, counted } from './format.ts';
import { changed, type Outcome, unchanged } from './outcome.tsx';
import { usePolled } from './query.ts';
import { may, maySeeAll } from './rights.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Heading, hasText, NameFilter, Time } from './ui.tsx';

const POLL_MS = 5_000;
/** A node lists at most this many transactions per partition of `.later`. */
const LISTED_MAX = 1_000;

const COMMITS: Readonly<Record<Delivery, (name: string) => Outcome>> = {
  delivered: (name) => changed(`Committed ${name}. Its records are in their topics.`),
  pending: (name) => changed(`Committed ${name}. The arrival of its records is not confirmed yet.`),
  dropped: (name) =>
    changed(`Committed ${name}, but records were dropped, because their topic was deleted or their stream is closed.`),
  repeated: (name) => unchanged(`Another attempt of ${name} was committed before, so no record was appended.`),
};

export function Outboxes({ client: { admin }, caller }: Session): JSX.Element {
  const [text, setText] = useState('');
  const { value: list, problem } = usePolled(
    ['prepared'],
    (signal) => admin.run('listPrepared', { partial: true }, { signal }),
    POLL_MS,
  );
  const missing = list?.missing?.[0];
  const value = list?.prepared;
  const decision = ({ outbox, id, ref, records }: PreparedInfo, verdict: 'commit' | 'rollback'): JSX.Element => (
    <Action
      label={verdict === 'commit' ? 'Commit' : 'Roll back'}
      plan={async () => ({
        effect: (
          <>
            This {verdict === 'commit' ? 'appends' : 'discards'} the {counted(records, 'record')} of{' '}
            <strong>{ref || id}</strong> (outbox {outbox}, id {id}). Check first that its database transaction{' '}
            {verdict === 'commit' ? 'has committed' : 'has failed'}: a verdict cannot be undone.
          </>
        ),
        run: async () => {
          const { delivery = 'pending' } = await admin.run('decide', {
            outbox,
            id,
            verdict,
            ...(verdict === 'commit' && { waitMs: DELIVERY_WAIT_MS_MAX }),
          });
          return verdict === 'commit' ? COMMITS[delivery](ref || id) : changed(`Rolled back ${ref || id}.`);
        },
      })}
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
        rowKey={({ outbox, id }) => `${outbox}/${id}`}
        problem={problem ?? missing?.reason}
        filter={text}
        rows={value?.filter(({ outbox, ref, id }) => hasText(`${outbox} ${ref} ${id}`, text))}
        empty={
          maySeeAll(caller)
            ? 'No transaction is waiting for a verdict.'
            : 'No transaction that you may see is waiting for a verdict.'
        }
        columns={[
          { title: 'Outbox', cell: ({ outbox }) => outbox },
          { title: 'Ref', cell: ({ ref }) => ref || '–' },
          { title: 'ID', cell: ({ id }) => id },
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
