/**
 * Work queues in a backup: their settings, and the first open record of each partition, read before the records. A
 * restored queue continues there. So some records come again, and none is missing.
 */
import type { Client } from '../../src/client/index.ts';
import { deadLettersOf, HIDDEN_TOPIC, LogError, type QueueInfo, type QueueSettings } from '../../src/protocol/index.ts';
import { dropHandled, readDeadJobs } from './dead-jobs.ts';
import type { SavedDeadJobs, SavedQueue, SavedTopic } from './format.ts';
import type { PlannedTopic, StateRead } from './positions.ts';
import { isOfPartition, isRefusal } from './refusal.ts';
import { boundsOf } from './topic-settings.ts';

export interface QueuesRead extends StateRead<SavedQueue> {
  /** By topic name. */
  readonly deadJobs: ReadonlyMap<string, readonly SavedDeadJobs[]>;
}

/** Topics without queues are left out. */
export async function readQueues(client: Pick<Client, 'admin'>, topics: readonly PlannedTopic[]): Promise<QueuesRead> {
  const found = new Map<string, readonly SavedQueue[]>();
  const deadJobs = new Map<string, readonly SavedDeadJobs[]>();
  const problems: LogError[] = [];
  for (const topic of topics) {
    const queues: SavedQueue[] = [];
    const dead: SavedDeadJobs[] = [];
    for (const settings of await settingsOf(client, topic.name)) {
      const info = await describe(client, topic.name, settings.name, problems);
      if (info === 'deleted') continue;
      const firstOpen = new Map(info?.partitions.map((partition) => [partition.partition, partition.firstOpen]));
      // Partitions that were added to the topic since it was described are not saved.
      const before = topic.queues?.find(({ name }) => name === settings.name)?.firstOffsets;
      const firstOffsets = Array.from(topic.partitions, (_, at) => firstOpen.get(at) ?? before?.[at] ?? 0);
      queues.push({ ...settings, firstOffsets });
      const jobs = info && (await readDeadJobs(client, info));
      if (jobs !== undefined) dead.push(jobs);
    }
    if (queues.length > 0) found.set(topic.name, queues);
    if (dead.length > 0) deadJobs.set(topic.name, dead);
  }
  return { found, deadJobs, problem: problems[0] };
}

async function settingsOf({ admin }: Pick<Client, 'admin'>, topic: string): Promise<readonly QueueSettings[]> {
  const queues: QueueSettings[] = [];
  try {
    for await (const queue of admin.listQueues(topic)) queues.push(queue);
  } catch (error) {
    // A cluster with nodes of version 0.1 has no queues, and the topic may be deleted in the meantime.
    if (!isRefusal(error, 'UNSUPPORTED', 'TOPIC_NOT_FOUND')) throw error;
  }
  return queues;
}

/** Undefined: it cannot be read now. */
async function describe(
  { admin }: Pick<Client, 'admin'>,
  topic: string,
  queue: string,
  problems: LogError[],
): Promise<QueueInfo | 'deleted' | undefined> {
  try {
    const info = await admin.describeQueue(topic, queue, { partial: true });
    for (const { reason } of info.missing ?? []) {
      problems.push(new LogError('NO_LEADER', `What queue "${queue}" has settled is not known. ${reason}`));
    }
    return info;
  } catch (error) {
    if (isRefusal(error, 'QUEUE_NOT_FOUND', 'TOPIC_NOT_FOUND')) return 'deleted';
    if (!isOfPartition(error)) throw error;
    problems.push(error);
    return undefined;
  }
}

export type TopicWithQueues = Pick<SavedTopic, 'name' | 'retention' | 'queues' | 'deadJobs' | 'removesSettled'>;

/** @returns the queues that were created. */
export async function restoreQueues(
  client: Client,
  topic: TopicWithQueues,
  warn: (line: string) => void,
): Promise<readonly SavedQueue[]> {
  const { name, queues = [], deadJobs = [] } = topic;
  const restored: SavedQueue[] = [];
  for (const saved of queues) {
    const isHidden = saved.deadLetters === HIDDEN_TOPIC;
    const queue = isHidden ? { ...saved, deadLetters: deadLettersOf(name, undefined) } : saved;
    if (isHidden)
      warn(
        `${name}: queue ${queue.name} gets the default dead-letter topic. Its own was hidden from the user who saved it.`,
      );
    const problem = await restoreQueue(client, name, queue);
    if (problem === undefined) {
      restored.push(queue);
      const dead = deadJobs.find((jobs) => jobs.queue === queue.name);
      if (dead !== undefined) await dropHandled(client, name, dead);
    } else warn(`${name}: queue ${queue.name} was not restored. ${problem}`);
  }
  // Not earlier: it would remove records that one of the queues still needs.
  if (topic.removesSettled === true && restored.length === queues.length) {
    await client.admin.setRetention(name, { ...boundsOf(topic), settled: true });
  }
  return restored;
}

/** @returns why the queue was not created, if so. */
export async function restoreQueue(
  { admin }: Pick<Client, 'admin'>,
  topic: string,
  queue: SavedQueue,
): Promise<string | undefined> {
  try {
    await admin.ensureQueue({ topic, ...queue });
    return undefined;
  } catch (error) {
    // The cluster has nodes of version 0.1, or a topic that cannot take the dead letters.
    if (isRefusal(error, 'UNSUPPORTED', 'INVALID')) return error.message;
    throw error;
  }
}
