/**
 * An operator drops jobs by state, id, error, age and count, while jobs arrive, fail and die. No job succeeds before
 * the faults have ended. Then the dead ones are redriven, and a worker has to get every job that no filter selected.
 * In half of the runs, some jobs have a delay that outlasts the run, until the operator ends it.
 */
import type { DropOptions } from '../../../src/client/admin/admin.ts';
import { type Job, Reject } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { JOB_STATES, type JobState, jobIdOf, type QueueInfo, sumOfCounts } from '../../../src/protocol/index.ts';
import { isRefusal, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { FAR_MS } from '../names/name-oracle.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { DropOracle } from './drop-oracle.ts';
import { listOf, none, settle, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'backlog';
const QUEUE = 'imports';
const PARTITIONS = 2;
const REASONS = ['no address', 'bad amount'];
const AGES_MS = [100, 500, 1_500];
const ROUNDS = 3;
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 1_000, backoffMs: [1_500] };

export const DROP_JOBS: Workload = {
  name: 'drop-jobs',
  chance: 0.04,
  create: (context) => ({ run: (it) => dropJobs(it, context) }),
};

async function dropJobs(it: SimClient, { fail }: WorkloadContext): Promise<void> {
  const { random, sdk, world, process } = it;
  const oracle = new DropOracle(process.scheduler, fail);
  const hasDelays = random.chance(0.5);
  let topicId = 0;
  await retry(it, [], async () => {
    topicId = Number((await sdk.admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS, streams: hasDelays })).id);
  });
  await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...SETTINGS }));
  const queue = sdk.topic(TOPIC, utf8).queue(QUEUE);
  const failing = random.chance(0.6) ? queue.work((job) => failJob(it, oracle, job), { concurrency: 2 }) : undefined;
  const ids: string[] = [];
  const delay = async (): Promise<void> => {
    const began = process.scheduler.nowMs;
    const enqueued = await sdk.topic(TOPIC, utf8).enqueue({ value: 'import' }, { afterMs: FAR_MS }).catch(none);
    if (enqueued === undefined) return;
    ids.push(enqueued.id);
    oracle.appended(enqueued.id, began, true);
  };
  const append = async (): Promise<void> => {
    for (; !world.isHealed; await it.sleep(random.below(400))) {
      if (hasDelays && random.chance(0.4)) await delay();
      const partition = random.below(PARTITIONS);
      const began = process.scheduler.nowMs;
      const appended = await sdk.topic(TOPIC, utf8).append({ value: 'import', partition }).catch(none);
      if (appended?.offset === undefined) continue;
      ids.push(jobIdOf({ offset: appended.offset, headers: [] }, { topicId, partition }));
      oracle.appended(ids.at(-1)!, began);
    }
  };
  await Promise.all([append(), dropSome(it, oracle, ids), random.chance(0.5) && dropSome(it, oracle, ids)]);
  await failing?.drain().catch(none);
  await untilOver(it);
  /** Makes a request the first one after a new delayed job. */
  const afterDelay = async <T>(request: () => Promise<T>): Promise<T | undefined> => {
    if (hasDelays) await delay();
    return await request().catch(none);
  };
  if (hasDelays && random.chance(0.4)) await afterDelay(() => drop(it, oracle, { state: 'waiting' }));
  await settle(it, async () => {
    // The read-ahead could hide a mistake in a single round.
    for (let round = 0; round < ROUNDS; round += 1) {
      const waiting = await afterDelay(() => idsIn(it, 'waiting'));
      if (waiting === undefined) return 'the waiting jobs cannot be listed';
      const queue = await afterDelay(() => sdk.admin.describeQueue(TOPIC, QUEUE));
      const problem = oracle.problemInWaiting(waiting) ?? (await problemInCounts(it, queue));
      if (problem !== undefined) return problem;
    }
    return undefined;
  });
  const worker = queue.work((job) => oracle.done(job.id));
  await settleDelayed(it, async () => {
    await sdk.admin.redriveQueue(TOPIC, QUEUE).catch(none);
    const postponed = hasDelays ? await idsIn(it, 'postponed').catch(none) : undefined;
    await Promise.all((postponed ?? []).map((id) => sdk.admin.runJob(TOPIC, QUEUE, id).catch(none)));
    const { partitions } = (await sdk.admin.describeQueue(TOPIC, QUEUE).catch(none)) ?? {};
    const isEmpty = partitions?.every(({ held, waiting, leaving, lag, dead = 0 }) => {
      return held + waiting + leaving + lag + dead === 0;
    });
    return isEmpty === true ? undefined : `queue ${QUEUE} has open jobs: ${JSON.stringify(partitions)}`;
  });
  await worker.drain().catch(none);
  oracle.checkAtEnd();
}

async function idsIn({ sdk }: SimClient, state: JobState): Promise<readonly string[]> {
  return (await listOf(sdk.admin.listJobs(TOPIC, QUEUE, { state }))).map(({ job }) => job);
}

/** Without workers, the counts and the lists agree as soon as the last lease and the last retry delay have ended. */
async function problemInCounts(it: SimClient, queue: QueueInfo | undefined): Promise<string | undefined> {
  if (queue === undefined) return `queue ${QUEUE} cannot be described`;
  const counts = sumOfCounts(queue.partitions.map(({ jobs }) => jobs!));
  for (const state of JOB_STATES) {
    const listed = (await idsIn(it, state).catch(none))?.length;
    if (listed !== counts[state]) return `${counts[state]} jobs are counted as ${state}, and ${listed} are listed`;
  }
  return undefined;
}

async function failJob(it: SimClient, oracle: DropOracle, job: Job<string, string>): Promise<void> {
  const { random } = it;
  oracle.began(job.id);
  await it.sleep(random.below(random.pick([10, 500])));
  const [reason, isFinal] = [random.pick(REASONS), random.chance(0.6)];
  oracle.failed(job.id, reason, isFinal);
  throw isFinal ? new Reject(reason) : new Error(reason);
}

async function dropSome(it: SimClient, oracle: DropOracle, ids: readonly string[]): Promise<void> {
  const { random, world } = it;
  const newerChance = random.pick([0.2, 1]);
  for (await it.sleep(random.below(2_000)); !world.isHealed; await it.sleep(random.below(2_000))) {
    const isOne = ids.length > 0 && random.chance(0.25);
    const filter: DropOptions = {
      ...(isOne && { job: random.pick(ids) }),
      ...((!isOne || random.chance(0.3)) && { state: random.pick([...JOB_STATES, 'waiting', 'dead'] as const) }),
      ...(random.chance(0.3) && { error: random.pick(REASONS) }),
      ...(random.chance(newerChance) && { newerThanMs: random.pick(AGES_MS) }),
      ...(random.chance(0.2) && { olderThanMs: random.pick(AGES_MS) }),
      ...(random.chance(0.3) && { count: 1 + random.below(3) }),
    };
    await drop(it, oracle, filter);
  }
}

async function drop(it: SimClient, oracle: DropOracle, filter: DropOptions): Promise<void> {
  it.countOperation();
  const ended = oracle.dropping(filter);
  try {
    const dropped = await it.sdk.admin.dropJobs(TOPIC, QUEUE, filter);
    ended(dropped);
    if (dropped > 0) it.count('jobs dropped');
  } catch (error) {
    if (isRefusal(error)) ended(0);
  }
}
