/**
 * The first part of a backup: the state of the features, and then the plan with the tails. In this order, a job that is
 * settled or a delayed record that is delivered meanwhile is repeated after a restore, and nothing is skipped.
 */
import type { Env } from '../../src/base/env.ts';
import type { Client, Tail, TailOptions, TopicInfo } from '../../src/client/index.ts';
import { historyOf, LogError, SCHEDULES_TOPIC } from '../../src/protocol/index.ts';
import { groupDigits } from '../cli/render.ts';
import { concurrently } from '../state/concurrently.ts';
import { exportState, type Gap, type StateItem } from '../state/index.ts';
import type { Lookups } from '../state/lookups.ts';
import { type SavedTopic, TAIL_UNKNOWN } from './format.ts';
import { ignoring, isPartitionError, isRefusal } from './refusal.ts';
import type { PlannedRange } from './save-partition.ts';
import type { Report } from './summary.ts';
import { settingsOf } from './topic-settings.ts';
import type { BackupWriter } from './writer.ts';

export interface Saving {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly client: Client;
  readonly lookups: Lookups;
  readonly writer: BackupWriter;
  readonly withoutMajority: boolean;
  readonly report: Report;
}

/** Time limit of a request for the tail of a partition. */
const TAIL_WAIT_MS = 3_000;
/** A state block is written when its items have this many characters. */
const BLOCK_CHARS = 1024 * 1024;

/**
 * @param selected The names of the topics. Empty selects all topics and the schedules.
 * @returns the state that could not be read.
 */
export async function writePlan(
  saving: Saving,
  clusterId: string,
  selected: readonly string[],
): Promise<readonly Gap[]> {
  const { env, lookups, writer, withoutMajority, report } = saving;
  const takenAtMs = env.clock.nowMs();
  const hasSchedules = selected.length === 0 || selected.includes(SCHEDULES_TOPIC);
  const before = await describeAll(lookups, selected);
  const names = [...before.map(({ name }) => name), ...(hasSchedules ? [SCHEDULES_TOPIC] : [])];
  const gaps = await writeState(saving, names);
  const isLacking = (name: string): boolean => !withoutMajority && gaps.some(({ topic = name }) => topic === name);
  const planned = new Map<string, SavedTopic | undefined>();
  await concurrently(before, async (topic) => {
    const plan = planTopic(saving, clusterId, topic, isLacking(topic.name));
    planned.set(topic.name, await plan.catch(ignoring('TOPIC_NOT_FOUND')));
  });
  const topics = before.flatMap(({ name }) => {
    if (planned.get(name) === undefined) report.warn(deletedWarning(name));
    return planned.get(name) ?? [];
  });
  const lacking = names.filter(isLacking);
  const state = { ...(hasSchedules && { hasSchedules }), ...(lacking.length > 0 && { lacking }) };
  await writer.write({ kind: 'plan', plan: { clusterId, takenAtMs, ...state, topics } });
  return gaps;
}

async function describeAll(lookups: Lookups, selected: readonly string[]): Promise<readonly TopicInfo[]> {
  const topics = selected.length === 0 ? [...(await lookups.run('listTopics', {})).topics] : [];
  await concurrently(new Set(selected), async (topic) => {
    if (topic !== SCHEDULES_TOPIC) topics.push(await lookups.run('describeTopic', { topic }));
  });
  return topics.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Exports the state of these topics into the backup. @returns what could not be read, except for deleted topics. */
export async function writeState(
  { client, writer, withoutMajority }: Saving,
  topics: readonly string[],
): Promise<readonly Gap[]> {
  const pending: StateItem[] = [];
  let chars = 0;
  const flush = async (): Promise<void> => {
    chars = 0;
    if (pending.length > 0) await writer.write({ kind: 'state', state: { items: pending.splice(0) } });
  };
  const gaps = await exportState({ client, topics, withoutMajority }, async (items) => {
    for (const item of items) {
      pending.push(item);
      chars += JSON.stringify(item).length;
      if (chars >= BLOCK_CHARS) await flush();
    }
  });
  await flush();
  return gaps.filter(({ error }) => error.code !== 'TOPIC_NOT_FOUND');
}

/**
 * @param isLacking The topic's state will be exported again, and the tails must be read after that.
 * @returns undefined if the topic was recreated.
 */
async function planTopic(
  saving: Saving,
  clusterId: string,
  { name, id, partitions: known }: TopicInfo,
  isLacking: boolean,
): Promise<SavedTopic | undefined> {
  const partitions: PlannedRange[] = [];
  let info: TopicInfo | undefined;
  // A delayed record may have gone to a partition that was added meanwhile.
  for (let { length } = known; partitions.length < length; length = info.partitions.length) {
    const added = Array.from({ length: length - partitions.length }, (_, at) => partitions.length + at);
    partitions.push(...(await Promise.all(added.map((at) => (isLacking ? UNKNOWN : rangeOf(saving, name, at))))));
    // If the topic is being switched to streams, no record before these tails closes or deletes a stream.
    info = await saving.lookups.run('describeTopic', { topic: name });
    if (info.id !== id) return undefined;
  }
  const timelines = historyOf(info!, clusterId);
  const isOrdinary = timelines.length === 1 && timelines[0]!.clusterId === clusterId && timelines[0]!.number === id;
  return { ...settingsOf(info!), id, ...(!isOrdinary && { timelines }), partitions };
}

/** The placeholder for a range that is read only when the partition's records are saved. */
export const UNKNOWN: PlannedRange = { earliest: 0, tail: TAIL_UNKNOWN };

async function rangeOf(saving: Saving, topic: string, partition: number): Promise<PlannedRange> {
  try {
    const { earliest, offset: tail } = await tailOf(saving, topic, partition);
    return { earliest, tail };
  } catch (error) {
    if (!isPartitionError(error)) throw error;
    return UNKNOWN;
  }
}

/**
 * Reads the tail, and waits only briefly for a partition without a leader.
 * @throws LogError that isPartitionError() accepts, if the partition is unavailable.
 */
export async function tailOf(saving: Saving, topic: string, partition: number): Promise<Tail> {
  const { env, client, withoutMajority, report } = saving;
  const timeout = new AbortController();
  const timer = env.timers.after(TAIL_WAIT_MS, () => timeout.abort());
  try {
    const tail = await client.topic(topic).tail(partition, { ...levelOf(saving), signal: timeout.signal });
    if (withoutMajority) report.warn(lossWarning(topic, partition, tail.offset));
    return tail;
  } catch (error) {
    if (!isRefusal(error, 'ABORTED')) throw error;
    const what = `No leader of partition ${partition} of topic "${topic}" answers.`;
    throw new LogError('NO_LEADER', what, { cause: error });
  } finally {
    timer.cancel();
  }
}

/** Without a majority, `any` is the only read level that works. */
export function levelOf({ withoutMajority }: Saving): TailOptions {
  return withoutMajority ? { level: 'any' } : {};
}

export function deletedWarning(topic: string): string {
  return `${topic} was deleted during the backup, which leaves it out`;
}

function lossWarning(name: string, partition: number, tail: number): string {
  const saved = `${name}/${partition}: saving the records below offset ${groupDigits(tail)}, which are known to be committed`;
  return `${saved}; later records that the lost nodes acknowledged are not saved`;
}
