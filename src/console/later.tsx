/** The delayed records of one topic. */

import type { JSX } from 'preact';
import type { TopicInfo } from '../client/browser.ts';
import { Action } from './action.tsx';
import { count, counted } from './format.ts';
import { changed, unchanged } from './outcome.tsx';
import { usePolled, useRows } from './query.ts';
import { may } from './rights.ts';
import { linkTo } from './route.ts';
import type { Session } from './session.ts';
import { Table } from './table.tsx';
import { Alert, Time } from './ui.tsx';

/** Counting means listing, so it stops here. */
const COUNTED_MAX = 1_000;
const COUNT_AGAIN_MS = 15_000;

/** Says how many delayed records a topic has. Its queues do not count them as jobs yet. */
export function DelayedCount({ client: { admin }, topic }: Session & { topic: string }): JSX.Element {
  const { value, problem } = usePolled(
    ['delayed count', topic],
    async (signal) => {
      let total = 0;
      for await (const { records } of admin.listLater(topic, { signal })) {
        total += records;
        if (total >= COUNTED_MAX) break;
      }
      return total;
    },
    COUNT_AGAIN_MS,
  );
  if (problem !== undefined) return <Alert text={`Delayed records cannot be counted: ${problem}`} />;
  // The line is always there, so that a late response does not move the buttons below it.
  return (
    <p class="quiet">
      <a href={linkTo(['topics', topic, 'later'])}>Delayed records</a>, not yet jobs:{' '}
      {value === undefined ? '…' : `${count(value)}${value < COUNTED_MAX ? '' : '+'}`}
    </p>
  );
}

export function Later({ client: { admin }, caller, topic: { name } }: Session & { topic: TopicInfo }): JSX.Element {
  const { value, problem, more } = useRows(['delayed', name], (signal) =>
    admin.listLater(name, { destinations: true, signal }),
  );
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Delayed records"
        rowKey={({ id }) => id}
        problem={problem}
        rows={value}
        more={more}
        empty="There are no delayed records."
        columns={[
          { title: 'ID', cell: ({ id }) => id },
          { title: 'Due', cell: ({ dueMs }) => <Time ms={dueMs} /> },
          { title: 'Partition', cell: ({ partition, destinations }) => destinations?.join(', ') ?? partition },
          { title: 'Records', cell: ({ records }) => records, isNumber: true },
          { title: 'Key', cell: ({ key }) => key ?? '–' },
          { title: 'Stall reason', cell: ({ trouble }) => trouble ?? '–' },
          {
            title: 'Actions',
            cell: ({ id, records }) =>
              may(caller, 'append', name) && (
                <Action
                  label="Cancel delivery"
                  plan={async () => ({
                    effect: `${counted(records, 'delayed record')} with the ID ${id} will not be appended. This cannot be undone.`,
                    run: async () =>
                      (await admin.cancelLater(name, id))
                        ? changed(`Canceled ${counted(records, 'delayed record')}.`)
                        : unchanged('It is too late: the delivery has begun, or was canceled before.'),
                  })}
                />
              ),
          },
        ]}
      />
    </>
  );
}
