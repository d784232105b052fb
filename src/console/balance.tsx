/** Balancing on the Nodes screen: the preview of a run, and the moves in progress. */

import type { JSX } from 'preact';
import type { BalancePlan, BalanceStatus, Client } from '../client/browser.ts';
import { Action } from './action.tsx';
import { count, counted, duration, size } from './format.ts';
import { changed } from './outcome.tsx';
import { usePolled } from './query.ts';
import { type Column, Table } from './table.tsx';
import { Alert } from './ui.tsx';

/** The poll interval of the preview is long, because a plan can cost a node seconds of CPU time. */
const PLAN_AGAIN_MS = 60_000;

type PlannedNode = BalancePlan['nodes'][number];

interface BalanceProps {
  readonly client: Client;
  readonly status: BalanceStatus;
}

export function BalanceActions({ client, status }: BalanceProps): JSX.Element {
  const { admin } = client;
  return (
    <div class="buttons">
      <Action
        label="Balance"
        obstacle={status.isRunning ? 'A run is in progress.' : undefined}
        question={<Preview client={client} />}
        run={() => admin.startBalance().then(() => changed('Balancing has started.'))}
      />
      {!status.isDone && (
        <Action
          label="Stop balancing"
          question="Completed moves are kept and the others are canceled, except moves off a removed or emptied node."
          run={() => admin.stopBalance().then(() => changed('Balancing has been stopped.'))}
        />
      )}
    </div>
  );
}

function changeColumn(title: string, field: keyof PlannedNode['after'], format = count): Column<PlannedNode> {
  return { title, cell: ({ before, after }) => `${format(before[field])} → ${format(after[field])}`, isNumber: true };
}

const PLAN_COLUMNS: readonly Column<PlannedNode>[] = [
  { title: 'Node', cell: ({ node }) => node },
  changeColumn('Replicas', 'replicas'),
  changeColumn('Leaders', 'leaders'),
  changeColumn('Stored', 'bytes', size),
];

function Preview({ client }: Pick<BalanceProps, 'client'>): JSX.Element {
  const { value: plan, problem } = usePolled(
    ['balance plan'],
    (signal) => client.admin.planBalance({ signal }),
    PLAN_AGAIN_MS,
    { isDetail: true },
  );
  if (problem !== undefined) return <Alert text={problem} />;
  return (
    <>
      <Table
        label="Before and after"
        rowKey={({ node }) => node}
        problem={problem}
        columns={PLAN_COLUMNS}
        rows={plan?.nodes}
        empty="There are no nodes."
      />
      {plan && <p>{summaryOf(plan)}</p>}
    </>
  );
}

function summaryOf({ moves, leaderChanges, bytes, seconds }: BalancePlan): string {
  if (moves === 0) return `${leaderChanges === 0 ? 'Nothing' : counted(leaderChanges, 'leadership')} would move.`;
  const time = duration(1_000 * Math.max(1, seconds));
  return `${counted(moves, 'replica')} would move: ${size(bytes)} to copy, about ${time}.`;
}

const MOVE_COLUMNS: readonly Column<BalanceStatus['moves'][number]>[] = [
  { title: 'Topic', cell: ({ topic }) => topic },
  { title: 'Partition', cell: ({ partition }) => partition, isNumber: true },
  { title: 'From', cell: ({ from }) => from ?? '–' },
  { title: 'To', cell: ({ to }) => to ?? '–' },
  {
    title: 'Copied',
    cell: ({ bytes, copiedBytes }) => (bytes && copiedBytes != null ? `${size(copiedBytes)} of ${size(bytes)}` : '–'),
    isNumber: true,
  },
];

export function Moves({ status, problem }: { status: BalanceStatus; problem: string | undefined }): JSX.Element {
  const { isRunning, movesLeft, bytesLeft, bytesPerSecond, waitsFor, moves } = status;
  const left =
    movesLeft == null || bytesLeft == null ? '' : `: ${counted(movesLeft, 'move')} and ${size(bytesLeft)} left`;
  const rate = bytesPerSecond == null ? '' : `, at up to ${size(bytesPerSecond)}/s from each node`;
  return (
    <>
      <p>{`${isRunning ? 'Balancing' : 'Moving replicas'}${left}${rate}.`}</p>
      <Alert text={waitsFor && `Waiting: ${waitsFor}`} />
      <Table
        label="Moves"
        rowKey={({ topic, partition }) => `${topic}/${partition}`}
        problem={problem}
        columns={MOVE_COLUMNS}
        rows={moves}
        empty="No move is in progress."
      />
    </>
  );
}
