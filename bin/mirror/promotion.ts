/**
 * Ends the copying of a topic, so that applications can write to it. A promotion that was interrupted can be repeated:
 *
 *   1. The work queues are created, at their oldest record that was not settled.
 *   2. The state says that the promotion has begun, and the catalog promotes the topic. From then on the mirror is
 *      refused.
 *   3. The records that wait are sent, or wait in the target. Then the state of the topic is deleted.
 */
import { sleep } from '../../src/base/sleep.ts';
import type { Client, TopicInfo } from '../../src/client/index.ts';
import type { SavedQueue } from '../backup/format.ts';
import { waitAgain } from '../backup/later.ts';
import { restoreQueues } from '../backup/queues.ts';
import { isRefusal } from '../backup/refusal.ts';
import { settingsOf } from '../backup/topic-settings.ts';
import { restoreSchedules } from './schedules.ts';
import { endedRows, type MirrorState, readState, topicRow, writeState } from './state.ts';
import type { MirrorEnv } from './timing.ts';

const LEARN_MS = 5_000;
const RETRY_MS = 50;

/** What the copy has of a partition, and what it may lack. */
export interface PromotedPartition {
  readonly partition: number;
  /** All records of the source below it are here. */
  readonly copied: number;
  /** Of the last one, in ms since the epoch. */
  readonly timestampMs: number | undefined;
  /** As the source last reported it. Undefined: it never did. */
  readonly sourceTail: number | undefined;
}

export interface Promoted {
  readonly topic: string;
  readonly source: string;
  readonly partitions: readonly PromotedPartition[];
  readonly queues: readonly string[];
  /** Records for later. */
  readonly waiting: number;
}

/** Whether something is left to do. */
export function isPromotable({ name, mirror }: TopicInfo, state: MirrorState | undefined): boolean {
  return mirror !== undefined && (mirror.isPromoted !== true || state?.topics.get(name)?.isPromoting === true);
}

export async function promote(
  env: MirrorEnv,
  client: Client,
  topics: readonly TopicInfo[],
  warn: (line: string) => void,
): Promise<readonly Promoted[]> {
  const before = await readState(client);
  const released: Released[] = [];
  for (const topic of topics) released.push(await release(client, topic, stateOf(topic, before), warn));
  // The mirror can have written until now.
  const after = await readState(client);
  const sources = new Set(topics.map(({ mirror }) => mirror!.clusterId));
  for (const source of sources) await restoreSchedules(client, after.get(source));
  const promoted: Promoted[] = [];
  for (const one of released) promoted.push(await complete(env, client, one, stateOf(one.topic, after)));
  return promoted;
}

function stateOf({ mirror }: TopicInfo, states: ReadonlyMap<string, MirrorState>): MirrorState | undefined {
  return states.get(mirror!.clusterId);
}

interface Released {
  readonly topic: TopicInfo;
  /** By partition: the end of what was copied. */
  readonly tails: readonly number[];
  readonly queues: readonly string[];
}

async function release(
  client: Client,
  topic: TopicInfo,
  state: MirrorState | undefined,
  warn: (line: string) => void,
): Promise<Released> {
  const { name, mirror } = topic;
  const last = state?.topics.get(name);
  const ends = await Promise.all(topic.partitions.map(({ partition }) => client.topic(name).tail(partition)));
  const tails = ends.map(({ offset }) => offset);
  // Since the first attempt, applications may have written.
  if (mirror!.isPromoted === true) {
    return { topic, tails: tails.map((tail, at) => last?.progress[at]?.next ?? tail), queues: [] };
  }
  const { queues = [], deadJobs = [], removesSettled = false } = last ?? {};
  const startOf = ({ firstOffsets }: SavedQueue): readonly number[] =>
    tails.map((tail, partition) => Math.min(firstOffsets[partition] ?? 0, tail));
  const wanted = queues.map((queue) => ({ ...queue, firstOffsets: startOf(queue) }));
  const settings = { ...settingsOf(topic), ...(removesSettled && { removesSettled }) };
  for (const queue of queues) await deleteQueue(client, name, queue.name);
  const restored = await restoreQueues(client, { ...settings, queues: wanted, deadJobs }, warn);
  await noteBegun(client, topic, state);
  await client.admin.setMirror(name, { ...mirror!, isPromoted: true });
  return { topic, tails, queues: restored.map((queue) => queue.name) };
}

/** From a time when applications worked here: it does not know what they have settled in the source since. */
async function deleteQueue({ admin }: Client, topic: string, queue: string): Promise<void> {
  try {
    await admin.deleteQueue(topic, queue);
  } catch (error) {
    if (!isRefusal(error, 'QUEUE_NOT_FOUND')) throw error;
  }
}

async function noteBegun(client: Client, { name, mirror }: TopicInfo, state: MirrorState | undefined): Promise<void> {
  const last = state?.topics.get(name);
  if (last === undefined) return;
  await writeState(client, [topicRow(mirror!.clusterId, name, { ...last, isPromoting: true })]);
}

async function complete(
  env: MirrorEnv,
  client: Client,
  { topic, tails, queues }: Released,
  state: MirrorState | undefined,
): Promise<Promoted> {
  const { name, mirror } = topic;
  const { clusterId, source } = mirror!;
  const last = state?.topics.get(name);
  // The mirror may have written its own in the meantime.
  await noteBegun(client, topic, state);
  let waiting = 0;
  for (const one of state?.waiting.get(name) ?? []) {
    waiting += await onceWritable(env, () => waitAgain(client.topic(name), one, one.batch));
    await writeState(client, endedRows(clusterId, name, one.id, one.bytes));
  }
  if (last !== undefined) await writeState(client, [topicRow(clusterId, name, undefined)]);
  const partitions = tails.map(async (copied, partition): Promise<PromotedPartition> => {
    const timestampMs = await timeBefore(client, name, partition, copied);
    return { partition, copied, timestampMs, sourceTail: last?.progress[partition]?.tail };
  });
  return { topic: name, source, partitions: await Promise.all(partitions), queues, waiting };
}

/** The other nodes learn of the promotion a moment later. */
async function onceWritable<T>(env: MirrorEnv, write: () => Promise<T>): Promise<T> {
  for (const untilMs = env.clock.monotonicMs() + LEARN_MS; ; await sleep(env.timers, RETRY_MS)) {
    try {
      return await write();
    } catch (error) {
      if (!isRefusal(error, 'FORBIDDEN') || env.clock.monotonicMs() > untilMs) throw error;
    }
  }
}

/** Of the last record below the offset. Undefined: there is none. */
async function timeBefore(
  client: Client,
  name: string,
  partition: number,
  offset: number,
): Promise<number | undefined> {
  const topic = client.topic(name);
  const { earliest } = await topic.tail(partition);
  if (offset <= earliest) return undefined;
  // The mirror may have gone on until the promotion, so the last record of all can be a later one.
  const { records } = await topic.read({ partition, from: { offset: offset - 1 }, maxRecords: 1 });
  return records[0]?.offset === offset - 1 ? records[0].timestamp : undefined;
}
