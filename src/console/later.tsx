/** The delayed records of one topic. */
import type { JSX } from 'preact';
import type { TopicInfo } from '../client/browser.ts';
import { counted } from './format.ts';
import { useRows } from './polled.ts';
import { may } from './rights.ts';
import type { Session } from './session.ts';
import { Action, Alert, Table, Time } from './ui.tsx';

export function Later({ client: { admin }, caller, topic: { name } }: Session & { topic: TopicInfo }): JSX.Element {
  const { value, problem, refresh, more } = useRows((signal) => admin.listLater(name, { signal }), [admin, name]);
  return (
    <>
      <Alert text={problem} />
      <Table
        label="Delayed records"
        rows={value}
        more={more}
        empty="There are no delayed records."
        columns={[
          { title: 'Due', cell: ({ dueMs }) => <Time ms={dueMs} /> },
          { title: 'Partition', cell: ({ partition }) => partition },
          { title: 'Records', cell: ({ records }) => records, isNumber: true },
          { title: 'Key', cell: ({ key }) => key ?? '–' },
          { title: 'Stall reason', cell: ({ trouble }) => trouble ?? '–' },
          {
            title: 'Actions',
            cell: ({ id, records }) =>
              may(caller, 'append', name) && (
                <Action
                  label="Cancel delivery"
                  isDestructive
                  question={`${counted(records, 'delayed record')} will not be appended. This cannot be undone.`}
                  run={() => admin.cancelLater(name, id).then(refresh)}
                />
              ),
          },
        ]}
      />
    </>
  );
}
