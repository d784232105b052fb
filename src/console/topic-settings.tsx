/** The Settings tab of a topic: retention, partitions, replicas and deletion. */
import type { JSX } from 'preact';
import type { TopicInfo } from '../client/browser.ts';
import { previewDeletion } from '../client/deletion-preview.ts';
import { kept } from './format.ts';
import { usePolled } from './polled.ts';
import { may } from './rights.ts';
import { goTo } from './route.ts';
import type { Session } from './session.ts';
import { Action, type Entered, Facts } from './ui.tsx';

const HOUR_MS = 3_600_000;
/** The time limit of the preview of a deletion, and the pause before the next one. */
const PREVIEW_MS = 10_000;
const MB = 1e6;

type Flag = 'settled' | 'trimDeleted';

interface SettingsProps extends Session {
  readonly topic: TopicInfo;
  readonly refresh: () => void;
}

export function TopicSettings({ client: { admin }, caller, topic, refresh }: SettingsProps): JSX.Element {
  const { name, partitions, retention, compaction, streams } = topic;
  const { maxAgeMs, maxBytes, maxRecords } = retention;
  const replicas = partitions[0]?.replicas.length ?? 1;
  const isFixed = streams === true || compaction != null;
  const part = (value: number | null | undefined, unit: number): string => (value == null ? '' : String(value / unit));
  const shown = { hours: part(maxAgeMs, HOUR_MS), megabytes: part(maxBytes, MB), records: part(maxRecords, 1) };
  const checked = (flag: Flag): string => (retention[flag] === true ? 'on' : '');
  const checkbox = (flag: Flag, label: string) =>
    ({ name: flag, label, type: 'checkbox', value: checked(flag) }) as const;
  const keep = async (entered: Entered): Promise<void> => {
    // Fields that the user did not edit keep their current values, which someone else may have changed meanwhile.
    const { retention: now } = await admin.describeTopic(name);
    const bound = (field: keyof typeof shown, unit: number, current: number | null | undefined): number | undefined => {
      const text = entered[field] ?? '';
      if (text === shown[field]) return current ?? undefined;
      return text === '' ? undefined : Math.round(Number(text) * unit);
    };
    const isOn = (flag: Flag): boolean =>
      (entered[flag] ?? '') === checked(flag) ? now[flag] === true : entered[flag] === 'on';
    await admin.setRetention(name, {
      ...now,
      maxAgeMs: bound('hours', HOUR_MS, now.maxAgeMs),
      maxBytes: bound('megabytes', MB, now.maxBytes),
      maxRecords: bound('records', 1, now.maxRecords),
      settled: isOn('settled'),
      trimDeleted: isOn('trimDeleted'),
    });
    refresh();
  };
  return (
    <section class="card settings">
      <Facts
        rows={[
          ['Retention', kept(topic)],
          ['Partitions', `${partitions.length}${isFixed ? ', fixed' : ''}`],
          ['Replicas', replicas],
          ['Streams', streams === true ? 'yes' : 'no'],
        ]}
      />
      {may(caller, 'manage', name) ? (
        <p class="buttons">
          <Action
            label="Change retention"
            question="An empty field means no limit. Records beyond a limit are deleted shortly."
            fields={[
              { name: 'hours', label: 'Hours', type: 'number', value: shown.hours },
              { name: 'megabytes', label: 'MB per partition', type: 'number', value: shown.megabytes },
              { name: 'records', label: 'Records per partition', type: 'number', value: shown.records },
              checkbox('settled', 'Delete records once all queues have settled them'),
              ...(streams === true ? [checkbox('trimDeleted', 'Trim the log of deleted streams')] : []),
            ]}
            run={keep}
          />
          {!isFixed && (
            <Action
              label="Add partitions"
              question="Later records of a key may go to another partition. Partitions cannot be removed."
              fields={[
                { name: 'partitions', label: 'Total partitions', type: 'number', value: String(partitions.length) },
              ]}
              run={(entered) => admin.setPartitions(name, Number(entered.partitions)).then(refresh)}
            />
          )}
          <Action
            label="Add replicas"
            fields={[{ name: 'replicas', label: 'Replicas per partition', type: 'number', value: String(replicas) }]}
            run={(entered) => admin.setReplicas(name, Number(entered.replicas)).then(refresh)}
          />
          {!isFixed && (
            <Action
              label="Enable streams"
              isDestructive
              question="The records of each key become a stream. This cannot be undone."
              run={() => admin.enableStreams(name).then(refresh)}
            />
          )}
          <Action
            label="Delete topic"
            question={<TopicDeletion admin={admin} name={name} />}
            typed={name}
            run={async () => {
              await admin.deleteTopic(name);
              goTo(['topics']);
            }}
          />
        </p>
      ) : (
        <p class="quiet">Changing settings requires the “manage” permission on this topic.</p>
      )}
    </section>
  );
}

function TopicDeletion({ admin, name }: Pick<Session['client'], 'admin'> & { name: string }): JSX.Element {
  const { value, problem } = usePolled(
    () => previewDeletion(admin, name, AbortSignal.timeout(PREVIEW_MS)),
    PREVIEW_MS,
    [admin, name],
  );
  const lines = problem === undefined ? (value ?? ['Counting what would be lost…']) : [`Unknown: ${problem}`];
  return (
    <>
      This deletes the topic on all nodes. It cannot be undone.
      <ul>
        {lines.map((line) => (
          <li key={line}>{line}</li>
        ))}
      </ul>
    </>
  );
}
