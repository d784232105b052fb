/**
 * Observes queues, delayed records, schedules and outboxes, to tell when a test broker is idle and what is due next.
 * Only their state decides, never the time without progress, so a slow machine gets the same answer.
 */

import { backoffMs } from '../base/backoff.ts';
import { sleep } from '../base/sleep.ts';
import { type Client, LogError, nodePlatform } from '../client/index.ts';
import type { JobInfo, JobState, QueueInfo } from '../protocol/index.ts';
import type { ClientTasks } from './client-tasks.ts';
import { type GroupState, observeGroups } from './group-activity.ts';

/** The pause between two observations grows while nothing changes. */
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 25;
/** The interval between stops until the process of a schedule has polled for a requested run. */
const REQUESTED_MS = 1_000;

/** The state of one source of work. */
interface Observation {
  /** A description that changes whenever the work makes progress. */
  readonly state: string;
  /** Whether work is in progress, or is about to start. */
  readonly isBusy: boolean;
  readonly nextDueMs: number;
}

export interface ActivityParts {
  /** A client with all permissions. */
  readonly client: Client;
  readonly tasks: ClientTasks;
  /** Whether there may be workers that `tasks` does not know. */
  readonly isListening: boolean;
  /** The consumer groups that must run. If it is undefined, no group counts. */
  readonly groups: readonly string[] | undefined;
  nowMs(): number;
}

/**
 * Waits until there is nothing left to do at the current time.
 * @returns the next due time in ms since the epoch, or Infinity.
 * @throws LogError TIMEOUT that names the remaining work.
 */
export async function untilIdle(parts: ActivityParts, timeoutMs: number): Promise<number> {
  const { clock, timers } = nodePlatform;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  let last: { readonly states: string; readonly isIdle: boolean } | undefined;
  for (let repeats = 0; ;) {
    const observations = await observe(parts);
    const states = observations.map(({ state }) => state).join('\n');
    const busy = observations.filter(({ isBusy }) => isBusy).map(({ state }) => state);
    const [wasIdle, isIdle, isSame] = [last?.isIdle === true, busy.length === 0, last?.states === states];
    // An observation is not atomic, so a job that causes another one could hide from a single one.
    if (wasIdle && isIdle && isSame) return Math.min(...observations.map(({ nextDueMs }) => nextDueMs));
    if (clock.monotonicMs() >= deadlineMs && (wasIdle || !isIdle)) {
      const what = busy.join('; ') || 'new work keeps arriving';
      throw new LogError('TIMEOUT', `The test broker is not idle after ${timeoutMs} ms: ${what}.`);
    }
    last = { states, isIdle };
    repeats = isSame ? repeats + 1 : 0;
    await sleep(timers, backoffMs(PAUSE_MS_MIN, PAUSE_MS_MAX, repeats));
  }
}

async function observe(parts: ActivityParts): Promise<readonly Observation[]> {
  const { topics } = await parts.client.admin.run('listTopics', {});
  const ofTopics = await Promise.all(topics.map(({ name }) => observeTopic(parts, name).catch(unlessDeleted)));
  const groups = parts.groups ? await observeGroups(parts.client, parts.tasks, parts.groups).catch(unlessGone) : [];
  const ofGroups = groups.map(({ state, isBehind }) => ({ state, isBusy: isBehind, nextDueMs: Infinity }));
  return [...ofTopics.flat(), ...ofGroups, ...(await observeTasks(parts)), ...(await observeStoredSchedules(parts))];
}

/** The retries of a failing schedule are not waited for, because they may never succeed. */
async function observeStoredSchedules(parts: ActivityParts): Promise<readonly Observation[]> {
  const schedules = await collect(parts.client.admin.listSchedules());
  return schedules.map(({ name, runs, nextMs = Infinity, upcomingMs, requestedMs }) => {
    const state = `stored schedule "${name}" has run ${runs} times, and is due at ${nextMs}`;
    return dueAt(parts, state, upcomingMs ?? requestedMs ?? nextMs);
  });
}

function unlessDeleted(error: unknown): never[] {
  if (LogError.is(error) && (error.code === 'TOPIC_NOT_FOUND' || error.code === 'QUEUE_NOT_FOUND')) return [];
  throw error;
}

/** The consumers of a deleted topic or group are about to end, so the next observation can succeed. */
function unlessGone(error: unknown): readonly GroupState[] {
  if (!LogError.is(error) || !['TOPIC_NOT_FOUND', 'GROUP_NOT_FOUND'].includes(error.code)) throw error;
  return [{ state: error.message, isBehind: true }];
}

function dueAt({ nowMs }: ActivityParts, state: string, nextDueMs: number): Observation {
  return { state, isBusy: nextDueMs <= nowMs(), nextDueMs };
}

async function observeTasks(parts: ActivityParts): Promise<readonly Observation[]> {
  const { client, tasks, nowMs } = parts;
  const schedules = await collect(client.schedules());
  const prepared = await client.admin.listPrepared();
  // Nothing is awaited from here on, so each task either runs or has its timer.
  if (tasks.isRunning) return [dueAt(parts, 'a scheduled run or an outbox check is in progress', 0)];
  const observations = schedules.map(({ name, nextMs, runs, requestedMs }) => {
    const dueMs = tasks.nextDueMs('schedule', name);
    const isRequested = requestedMs !== undefined && dueMs < Infinity;
    // The stored time is the earlier one if another process has changed the schedule.
    const storedMs = nextMs > nowMs() ? nextMs : Infinity;
    const state = `schedule "${name}" has run ${runs} times, and is due at ${dueMs}`;
    return dueAt(parts, state, Math.min(dueMs, storedMs, isRequested ? nowMs() + REQUESTED_MS : Infinity));
  });
  // Only the oldest attempt of a transaction is checked.
  const oldest = new Map(prepared.toReversed().map((one) => [`${one.outbox} ${one.ref}`, one]));
  for (const { outbox, id, checkMs, checks } of oldest.values()) {
    const state = `transaction ${id} of outbox "${outbox}" was checked ${checks} times`;
    observations.push(dueAt(parts, state, Math.max(checkMs, tasks.nextDueMs('outbox', outbox))));
  }
  return observations;
}

async function observeTopic(parts: ActivityParts, topic: string): Promise<readonly Observation[]> {
  const { admin } = parts.client;
  const observations: Observation[] = [];
  for await (const { id, dueMs, trouble } of admin.listLater(topic)) {
    if (trouble !== undefined) continue;
    observations.push(dueAt(parts, `delayed record ${id} has not reached topic "${topic}"`, dueMs));
    break;
  }
  for await (const { name } of admin.listQueues(topic)) {
    observations.push(await observeQueue(parts, await admin.describeQueue(topic, name)));
  }
  return observations;
}

async function observeQueue({ client, tasks, isListening }: ActivityParts, queue: QueueInfo): Promise<Observation> {
  const { topic, name, partitions, paused, workers } = queue;
  const jobs = `${countOf(queue, 'running')} running and ${countOf(queue, 'waiting')} waiting jobs`;
  const offsets = partitions.map(({ firstOpen }) => firstOpen).join(', ');
  const state = `queue "${name}" of topic "${topic}" has ${jobs}, from offset ${offsets}`;
  const busy = { state, isBusy: true, nextDueMs: 0 };
  if (partitions.some(({ held, leaving, stopped }) => held > 0 || (leaving > 0 && stopped === undefined))) return busy;
  const postponed =
    countOf(queue, 'postponed') === 0 ? [] : await collect(client.admin.listJobs(topic, name, { state: 'postponed' }));
  // The cluster does not know a worker that is still connecting, and counts a closed one until its lease expires.
  const hasWorker = tasks.hasWorker(topic, name) ?? (isListening && workers > 0);
  if (hasWorker && paused !== true && !(await waitsOnlyForTime(client, queue, postponed))) return busy;
  const nextDueMs = postponed.reduce((first, { dueMs = Infinity }) => Math.min(first, dueMs), Infinity);
  return { state: `${state}, and ${postponed.length} postponed until ${nextDueMs}`, isBusy: false, nextDueMs };
}

/** Whether every waiting job is held behind a postponed one. All other blockers end without advance(). */
async function waitsOnlyForTime(client: Client, queue: QueueInfo, postponed: readonly JobInfo[]): Promise<boolean> {
  const waiting = countOf(queue, 'waiting');
  if (waiting === 0 || postponed.length === 0) return waiting === 0;
  let held = 0;
  for await (const { blockedBy, key, partition } of client.admin.listJobs(queue.topic, queue.name, {
    state: 'waiting',
  })) {
    // A leader polls the other partitions, so this blocker briefly outlasts its cause.
    const isHeldElsewhere =
      blockedBy === 'added-partition' &&
      key !== undefined &&
      postponed.some((job) => job.key === key && job.partition !== partition);
    if (blockedBy !== 'order' && !isHeldElsewhere) return false;
    held += 1;
  }
  // A job that has started since the count is missing from the list.
  return held >= waiting;
}

function countOf({ partitions }: QueueInfo, state: JobState): number {
  return partitions.reduce((sum, { jobs }) => sum + (jobs?.[state] ?? 0), 0);
}

async function collect<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
