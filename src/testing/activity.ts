/** Observes queues, delayed records and schedules, to tell when a test broker is idle and what is due next. */
import { type Client, LogError, nodePlatform } from '../client/index.ts';
import type { JobState, QueueInfo } from '../protocol/index.ts';

/** The pause between two observations grows while nothing changes. Only pauses count, so a stall shortens no wait. */
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 25;
/** An observation is not atomic, so a job that causes another one could hide from a single one. */
const QUIET_MS = 2 * PAUSE_MS_MIN;
/** Waiting jobs without a worker get this long, because a worker may be connecting. */
const CONNECTING_MS = 50;
/** Waiting jobs that may be blocked by an earlier job of their key get more than a tick of nodes and workers. */
const BLOCKED_MS = 300;
/** Other waiting jobs get more than the interval of the lowest rate limit. After that, their workers take no jobs. */
const WAITING_MS = 2_000;

/** The state of one source of work. */
interface Observation {
  /** A description that changes whenever the work makes progress. */
  readonly state: string;
  /** The time without a change after which it is idle. Infinity while work is in progress. */
  readonly quietMs: number;
  readonly nextDueMs: number;
}

export interface ActivityParts {
  /** A client with all permissions. */
  readonly client: Client;
  nowMs(): number;
  /** Whether a scheduled run or an outbox check is in progress. */
  hasScheduledWork(): boolean;
}

/**
 * Waits until there is nothing left to do at the current time.
 * @returns the next due time in ms since the epoch, or Infinity.
 * @throws LogError TIMEOUT that names the remaining work.
 */
export async function untilIdle(parts: ActivityParts, timeoutMs: number): Promise<number> {
  const { clock, timers } = nodePlatform;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  let [last, unchangedMs, pauseMs] = ['', 0, 0];
  for (;;) {
    // Work that ends during the observation may have added a job to a queue that was already observed.
    const hadScheduledWork = parts.hasScheduledWork();
    const observations = await observe(parts);
    const current = JSON.stringify(observations);
    unchangedMs = current === last ? unchangedMs + pauseMs : 0;
    last = current;
    const busy = observations.filter(({ quietMs }) => quietMs > unchangedMs).map(({ state }) => state);
    if (hadScheduledWork || parts.hasScheduledWork()) busy.push('a scheduled run or an outbox check is in progress');
    if (busy.length === 0 && unchangedMs >= QUIET_MS) return Math.min(...observations.map((one) => one.nextDueMs));
    if (clock.monotonicMs() >= deadlineMs && (busy.length > 0 || unchangedMs === 0)) {
      const what = busy.join('; ') || 'new work keeps arriving';
      throw new LogError('TIMEOUT', `The test broker is not idle after ${timeoutMs} ms: ${what}.`);
    }
    pauseMs = Math.min(Math.max(unchangedMs, PAUSE_MS_MIN), PAUSE_MS_MAX);
    await new Promise<void>((resolve) => timers.after(pauseMs, resolve));
  }
}

async function observe(parts: ActivityParts): Promise<readonly Observation[]> {
  const { client, nowMs } = parts;
  const { topics } = await client.admin.run('listTopics', {});
  const ofTopics = await Promise.all(topics.map(({ name }) => observeTopic(parts, name).catch(unlessDeleted)));
  const observations = ofTopics.flat();
  for await (const { name, nextMs, runs } of client.schedules()) {
    // An overdue schedule is running, is failing, or has no process.
    const nextDueMs = nextMs > nowMs() ? nextMs : Infinity;
    observations.push({ state: `schedule "${name}" has run ${runs} times`, quietMs: 0, nextDueMs });
  }
  return observations;
}

function unlessDeleted(error: unknown): never[] {
  if (LogError.is(error) && (error.code === 'TOPIC_NOT_FOUND' || error.code === 'QUEUE_NOT_FOUND')) return [];
  throw error;
}

async function observeTopic({ client, nowMs }: ActivityParts, topic: string): Promise<readonly Observation[]> {
  const observations: Observation[] = [];
  for await (const { id, dueMs, trouble } of client.admin.listLater(topic)) {
    if (trouble !== undefined) continue;
    const state = `delayed record ${id} has not reached topic "${topic}"`;
    observations.push({ state, quietMs: dueMs > nowMs() ? 0 : Infinity, nextDueMs: dueMs });
    break;
  }
  for await (const { name } of client.admin.listQueues(topic)) {
    observations.push(await observeQueue(client, await client.admin.describeQueue(topic, name)));
  }
  return observations;
}

async function observeQueue({ admin }: Client, queue: QueueInfo): Promise<Observation> {
  const { topic, name, partitions } = queue;
  let nextDueMs = Infinity;
  if (countOf(queue, 'postponed') > 0) {
    for await (const { dueMs = Infinity } of admin.listJobs(topic, name, { state: 'postponed' })) {
      nextDueMs = Math.min(nextDueMs, dueMs);
    }
  }
  const jobs = `${countOf(queue, 'running')} running and ${countOf(queue, 'waiting')} waiting jobs`;
  const offsets = partitions.map(({ firstOpen }) => firstOpen).join(', ');
  const state = `queue "${name}" of topic "${topic}" has ${jobs}, from offset ${offsets}`;
  return { state, quietMs: quietMsOf(queue), nextDueMs };
}

function quietMsOf(queue: QueueInfo): number {
  const { partitions, paused, workers, ratePerSecond, ratePerKey, order } = queue;
  if (partitions.some(({ held, leaving, stopped }) => held > 0 || (leaving > 0 && stopped === undefined))) {
    return Infinity;
  }
  if (paused === true || countOf(queue, 'waiting') === 0) return 0;
  if (workers === 0) return CONNECTING_MS;
  const mayBeBlocked = order === 'key' && countOf(queue, 'postponed') > 0;
  return mayBeBlocked && (ratePerSecond ?? ratePerKey) === undefined ? BLOCKED_MS : WAITING_MS;
}

function countOf({ partitions }: QueueInfo, state: JobState): number {
  return partitions.reduce((sum, { jobs }) => sum + (jobs?.[state] ?? 0), 0);
}
