/**
 * Moves the positions of a consumer group: past one record, or to any place.
 *
 * Invariant: a position moves only to where its preview said, and only if it is still the one that the preview read.
 */
import type { JSX } from 'preact';
import { isOfProjection } from '../base/failure-text.ts';
import type { Client, GroupInfo, PositionMove } from '../client/browser.ts';
import { Action, type Entered, type Plan } from './action.tsx';
import { count, counted, zonedTime } from './format.ts';
import { changed } from './outcome.tsx';
import type { Entry } from './record-text.ts';
import { Preview } from './record-view.tsx';
import { startOf } from './start-place.ts';
import { Facts } from './ui.tsx';

export type GroupPartition = GroupInfo['partitions'][number];
export type Failure = NonNullable<GroupPartition['failure']>;

const ALL = 'all';

/** The cluster cannot tell which other consumers than projections ignore the positions that it stores. */
const OWN_POSITIONS = 'This has no effect on a consumer that keeps its positions in its own database.';

interface SkipProps {
  readonly client: Client;
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
  /** The last failure that the screen has seen in the partition. */
  readonly failure: Failure | undefined;
}

export function SkipRecord(props: SkipProps): JSX.Element {
  return <Action label="Skip one record" plan={(_, signal) => planSkip(props, signal)} />;
}

async function planSkip({ client, group, topic, partition, ...seen }: SkipProps, signal: AbortSignal): Promise<Plan> {
  const info = await client.admin.describeGroup(group, { details: true, signal });
  const row = info.partitions.find((one) => one.topic === topic && one.partition === partition);
  const refused = (effect: string): Plan => ({ effect, run: undefined });
  if (row?.next == null) {
    const remedy = 'If its consumers keep their own positions, make their handler ignore the record.';
    return refused(`The group has no saved position in partition ${partition}. ${remedy}`);
  }
  if (isOfProjection(row)) {
    const remedy = 'Make its handler ignore the record. If the record cannot be decoded, set onUndecodable.';
    return refused(`The group is a projection, which reads from the cursors in its database. ${remedy}`);
  }
  const { next, owner, failure = seen.failure } = row;
  if (failure !== undefined && next > (failure.records?.badOffset ?? failure.records?.lastOffset ?? failure.offset))
    return refused(`The group has passed the failing record. Its position is ${count(next)}.`);
  const record = await firstRecord(client, topic, partition, next, signal);
  if (record === undefined) return refused(`The group has no unread record in partition ${partition}.`);
  const { offset, key, value, isNull, timestamp } = record;
  const obstacle = owner == null ? failure && obstacleOf(failure, offset) : stopFirst(info, owner);
  const run = async () => {
    await client.admin.savePositions(group, [{ topic, partition, next: offset + 1, ifWas: next }]);
    return changed(`Skipped record ${partition}/${offset} of ${topic}. Start the consumers of ${group} again.`);
  };
  const isGuess = failure?.records?.badOffset === undefined && failure?.records?.count !== 1;
  return {
    effect: (
      <div class="column">
        <p>
          The next record of the group {group} is <strong>{`${partition}/${offset}`}</strong> of {topic}.
        </p>
        <Facts
          rows={[
            ['Time', zonedTime(timestamp)],
            ['Key', <Preview key="key" bytes={key} />],
            ['Value', <Preview key="value" bytes={value} isNull={isNull} />],
          ]}
        />
        <p class={obstacle === undefined ? '' : 'fair'}>
          {obstacle ??
            `This skips exactly that record: the position moves from ${count(next)} to ${count(offset + 1)}. No other partition moves, and the topic keeps the record.`}
        </p>
        {isGuess && (
          <p>
            No consumer has named this record as the cause. With maxRecords set to 1, a consumer reports which one
            fails.
          </p>
        )}
        <p class="quiet">
          {OWN_POSITIONS} Make its handler ignore offset {offset} of partition {partition} instead. If the record cannot
          be decoded, set onUndecodable.
        </p>
      </div>
    ),
    run: obstacle === undefined ? run : undefined,
  };
}

/** Why skipping the group's next record would not pass exactly the record that fails. */
function obstacleOf({ offset, records }: Failure, nextRecord: number): string | undefined {
  const failing = records?.badOffset ?? offset;
  if (failing <= nextRecord) return undefined;
  return `The failure is at offset ${count(failing)}, and the group has not saved the records before it as handled. Run a consumer with maxRecords set to 1 until it fails again, and stop it gracefully. Then come back here.`;
}

function stopFirst({ consumers }: GroupInfo, owner: string): string {
  const { process } = consumers.find(({ consumer }) => consumer === owner) ?? {};
  return `The consumer ${owner}${process == null ? '' : ` in ${process}`} reads this partition, and would not notice a new position. Stop all consumers of the group, skip the record, and start them again. A consumer that was killed counts until its session ends.`;
}

/** The first record that a consumer would get at a position. Compaction and markers can leave pages without one. */
async function firstRecord(
  client: Client,
  topic: string,
  partition: number,
  position: number,
  signal: AbortSignal,
): Promise<Entry | undefined> {
  for (let offset = position; ;) {
    const first = { partition, from: { offset }, maxBytes: 1, maxRecords: 1, onMissedDeletions: 'ignore' } as const;
    const { records, nextOffset } = await client.topic(topic).read({ ...first, signal });
    if (records.length > 0 || nextOffset === offset) return records[0];
    offset = nextOffset;
  }
}

interface ResetProps {
  readonly client: Client;
  readonly group: GroupInfo;
  readonly topic: string;
}

export function ResetPositions({ client: { admin }, group, topic }: ResetProps): JSX.Element {
  const rows = group.partitions.filter((row) => row.topic === topic);
  const plan = async ({ to = '', partition = ALL }: Entered, signal: AbortSignal): Promise<Plan> => {
    if (to === '') throw new Error('Enter earliest, latest, an offset or a time.');
    const where = { topic, to: startOf(to), partition: partition === ALL ? undefined : Number(partition) };
    const { partitions } = await admin.resetGroup(group.group, { ...where, dryRun: true, signal });
    const moves = partitions.filter((move) => move.from !== move.to);
    const positions = moves.map(({ partition, from = null, to: next }) => ({ topic, partition, next, ifWas: from }));
    const sumOf = (kind: 'skipped' | 'repeated'): string =>
      counted(
        moves.reduce((sum, move) => sum + (move[kind] ?? 0), 0),
        'record',
      );
    const run = async () => {
      await admin.savePositions(group.group, positions);
      return changed(`Moved ${counted(positions.length, 'position')} in ${topic}.`);
    };
    if (moves.length === 0) return { effect: 'The group is at that place already.', run: undefined };
    return {
      effect: (
        <div class="column">
          <strong>
            The group skips {sumOf('skipped')}, and handles {sumOf('repeated')} again.
          </strong>
          <ul>
            {moves.map((move) => (
              <li key={move.partition}>
                Partition {move.partition}: {describeMove(move)}
              </li>
            ))}
          </ul>
          <p class="quiet">{OWN_POSITIONS}</p>
        </div>
      ),
      run,
    };
  };
  return (
    <Action
      label={`Reset positions in ${topic}`}
      obstacle={rows.some(({ owner }) => owner != null) ? 'Stop the group’s consumers first.' : undefined}
      fields={[
        { name: 'partition', label: 'Partition', choices: [ALL, ...rows.map(({ partition }) => `${partition}`)] },
        { name: 'to', label: 'To: earliest, latest, an offset, or a time', value: 'earliest', isRequired: true },
      ]}
      plan={plan}
    />
  );
}

function describeMove({ from, to, skipped = 0, repeated = 0 }: PositionMove): string {
  if (from === undefined) return `first position ${count(to)}`;
  const effect = to < from ? `repeats ${counted(repeated, 'record')}` : `skips ${counted(skipped, 'record')}`;
  return `from ${count(from)} to ${count(to)}, ${effect}`;
}
