/**
 * Moves the positions of a group in one topic. A position moves only if it is still the one that the result reports,
 * and only while no consumer of the group reads the partition. All positions move in one step.
 */

import { isOfProjection } from '../../base/failure-text.ts';
import {
  FIELD_CHECKS,
  type GroupInfo,
  LogError,
  type MissingPartition,
  type PositionUpdate,
} from '../../protocol/index.ts';
import { checkOptions, type OptionNames } from '../connection/options.ts';
import { checkedCount, type StartAt, wireStartAt } from '../connection/start-at.ts';

/** The options of `resetGroup()`. */
export interface ResetGroupOptions {
  /** The record that the group reads next, in each partition. */
  readonly to: StartAt;
  /** The topic whose positions move. Default: the group's only topic. */
  readonly topic?: string | undefined;
  /** Default: all partitions. An offset other than 0 needs it, unless the topic has only one partition. */
  readonly partition?: number | undefined;
  /** Returns the moves, and changes nothing. Default: false. */
  readonly dryRun?: boolean | undefined;
  /** Creates the group if it does not exist. Default: false. */
  readonly create?: boolean | undefined;
  /** Leaves out the partitions that have no leader, and lists them in `missing`, instead of failing. Default: false. */
  readonly partial?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface PositionMove {
  readonly partition: number;
  /** The saved position, if there was one. */
  readonly from: number | undefined;
  readonly to: number;
  /** The records that the group reads again. Undefined without a saved position. */
  readonly repeated: number | undefined;
  /** The records that the group skips. Undefined without a saved position. */
  readonly skipped: number | undefined;
}

export interface GroupReset {
  readonly group: string;
  readonly topic: string;
  readonly dryRun: boolean;
  readonly partitions: readonly PositionMove[];
  /** The partitions that `partial` has left at their positions. Absent if there is none. */
  readonly missing?: readonly MissingPartition[];
}

/** Finds the first record at or after a start. @throws LogError TRIMMED or OUT_OF_RANGE for a missing offset. */
export type Locate = (
  topic: string,
  where: { readonly partition: number; readonly from: StartAt; readonly signal: AbortSignal | undefined },
) => Promise<{ readonly offset: number; readonly earliest: number }>;

/** The calls that a reset makes. */
export interface ResetParts {
  describeGroup(): Promise<GroupInfo>;
  partitionsOf(topic: string): Promise<number>;
  locate(topic: string, partition: number): ReturnType<Locate>;
  save(positions: readonly PositionUpdate[]): Promise<void>;
}

const OPTIONS: OptionNames<ResetGroupOptions> = {
  to: true,
  topic: true,
  partition: true,
  dryRun: true,
  create: true,
  partial: true,
  signal: true,
};

export async function resetGroup(parts: ResetParts, name: string, options: ResetGroupOptions): Promise<GroupReset> {
  checkOptions('resetGroup()', options, OPTIONS);
  if (options.to === undefined) throw new LogError('INVALID', "resetGroup() needs to, such as { to: 'earliest' }.");
  const start = wireStartAt(options.to);
  const isOn = (flag: 'dryRun' | 'create' | 'partial'): boolean => FIELD_CHECKS.flag(options[flag] ?? false, flag);
  const dryRun = isOn('dryRun');
  const isPartial = isOn('partial');
  const group = await groupOf(parts, name, isOn('create'));
  const topic = options.topic ?? onlyTopicOf(group);
  const count = await parts.partitionsOf(topic);
  const only = options.partition === undefined ? undefined : checkedCount(options.partition, 'A partition');
  const wanted = only === undefined ? Array.from({ length: count }, (_, partition) => partition) : [only];
  if (start.kind === 'offset' && start.offset > 0 && wanted.length > 1) {
    const what = `An offset belongs to one partition, and topic "${topic}" has ${wanted.length}.`;
    throw new LogError('INVALID', `${what} Name the partition whose position moves.`, { details: { topic } });
  }
  expectNoProjection(group, topic);
  expectUnread(group, topic, wanted);
  const missing: MissingPartition[] = [];
  // The partitions are read concurrently, because each one without a leader costs a request timeout.
  const found = await Promise.all(
    wanted.map(async (partition): Promise<readonly PositionMove[]> => {
      try {
        return [await moveOf(parts, group, topic, partition)];
      } catch (error) {
        if (!isPartial || !LogError.is(error) || !error.retriable) throw error;
        missing.push({ partition, reason: error.message });
        return [];
      }
    }),
  );
  const partitions = found.flat();
  const changes = partitions.filter(({ from, to }) => from !== to);
  const positions = changes.map(({ partition, from = null, to }) => ({ topic, partition, next: to, ifWas: from }));
  if (!dryRun && positions.length > 0) await parts.save(positions);
  return { group: name, topic, dryRun, partitions, ...(missing.length > 0 && { missing }) };
}

async function groupOf(parts: ResetParts, group: string, mayBeNew: boolean): Promise<GroupInfo> {
  try {
    const info = await parts.describeGroup();
    if (info.kind === 'lock') throw new LogError('WRONG_KIND', `"${group}" is a lock, which has no positions.`);
    return info;
  } catch (error) {
    if (!mayBeNew || !LogError.is(error) || error.code !== 'GROUP_NOT_FOUND') throw error;
    return { group, kind: 'group', consumers: [], partitions: [] };
  }
}

function onlyTopicOf({ group, partitions }: GroupInfo): string {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  if (topics.length === 1) return topics[0]!;
  const has = topics.length === 0 ? 'no positions' : `positions in the topics ${topics.join(', ')}`;
  throw new LogError('INVALID', `Group "${group}" has ${has}. Name the topic whose positions move.`);
}

function expectNoProjection({ group, partitions }: GroupInfo, topic: string): void {
  if (!partitions.some((row) => row.topic === topic && isOfProjection(row))) return;
  const what = `Group "${group}" is a projection, which reads from the cursors in its database.`;
  const remedy = 'To skip a record, make its handler ignore that record. To replay, rebuild it with a new group.';
  throw new LogError('WRONG_KIND', `${what} ${remedy}`, { details: { group, topic } });
}

/** The node refuses this too, but a dry run does not get that far. */
function expectUnread({ group, partitions }: GroupInfo, topic: string, wanted: readonly number[]): void {
  const busy = partitions.filter((row) => row.topic === topic && wanted.includes(row.partition) && row.owner);
  if (busy.length === 0) return;
  const owners = [...new Set(busy.map(({ owner }) => owner))].join(', ');
  const why = 'A consumer that has not drained, or that has an instance, counts until its session ends.';
  throw new LogError('GROUP_IN_USE', `Consumers of "${group}" read topic "${topic}": ${owners}. ${why}`, {
    details: { group, topic },
  });
}

async function moveOf(parts: ResetParts, group: GroupInfo, topic: string, partition: number): Promise<PositionMove> {
  const { offset: to, earliest } = await parts.locate(topic, partition);
  const from = group.partitions.find((row) => row.topic === topic && row.partition === partition)?.next;
  if (from === undefined) return { partition, from, to, repeated: undefined, skipped: undefined };
  // Retention may have deleted records since the position was saved.
  const next = Math.max(from, earliest);
  return { partition, from, to, repeated: Math.max(0, next - to), skipped: Math.max(0, to - next) };
}
