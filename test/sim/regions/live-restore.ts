/** Checks what applications see of a restore, and compares a topic that `--as` restores with its ordinary restore. */

import type { Client, JobInfo } from '../../../src/client/index.ts';
import { LogError, relatedTopicsOf } from '../../../src/protocol/index.ts';
import { isBeingRestored } from '../../../src/protocol/restores.ts';
import type { BackupSummary } from '../../../src/tools/backup/summary.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import type { Region } from './region.ts';
import type { World } from './world.ts';

export type Restore = (it: SimClient, selection: { topics: string[]; as?: string }) => Promise<BackupSummary>;

/** What a caller saw of a topic when it first got an answer. */
interface Sighting {
  readonly name: string;
  readonly tail: number;
  readonly queues: readonly string[];
}

const BESIDE = 'beside';
/** About how long a restore runs, and so the time within which it is killed. */
const RESTORE_MS = 800;

/** Restores all topics in place of those that the region has. */
export async function restoreAll(
  world: World,
  region: Region,
  names: readonly string[],
  restore: Restore,
): Promise<void> {
  const isLive = world.plan.has('live-restore');
  const sightings = new Map<number, Sighting>();
  const callers = isLive ? names.map((name) => watch(world, region, name, sightings)) : [];
  const run = async (it: SimClient): Promise<BackupSummary> => {
    await deleteUnlessResumed(world, it, isLive, () => true);
    return await restore(it, { topics: [] });
  };
  const summary = await world.command(region, 'restore', run, RESTORE_MS);
  for (const it of callers) world.kill(it);
  if (!isLive) return;
  for (const [id, { name, tail, queues }] of sightings) {
    const saved = summary.topics.find((topic) => topic.name === name);
    if (region.topic(name)?.id !== id || saved === undefined) continue;
    if (tail < saved.partitions[0]!.tail || saved.queues.some((queue) => !queues.includes(queue.name)))
      world.anomalies.add('half-restored', `${name} was seen with tail ${tail} and the queues [${queues}]`);
  }
  const withJobs = summary.topics.filter(({ queues }) => queues.length > 0);
  if (withJobs.length > 0) await restoreBeside(world, region, world.random.pick(withJobs), restore);
}

/** A restore only creates topics, so those of an earlier attempt or of an earlier life of the cluster must go. */
async function deleteUnlessResumed(
  world: World,
  { sdk: { admin } }: SimClient,
  resumes: boolean,
  isOwn: (name: string) => boolean,
): Promise<void> {
  const { topics } = await admin.run('listTopics', resumes ? { linearizable: true } : {});
  if (resumes && topics.some(isBeingRestored)) return world.count('restore resumed');
  for (const { name } of topics) if (isOwn(name)) await admin.deleteTopic(name);
}

function watch(world: World, region: Region, name: string, sightings: Map<number, Sighting>): SimClient {
  const it = world.newClient(region, 'waiting');
  const { admin } = it.sdk;
  const look = async (): Promise<void> => {
    const { id } = await admin.describeTopic(name);
    if (sightings.has(id)) return;
    const { queues } = await admin.run('listQueues', { topic: name, linearizable: true });
    const closed = relatedTopicsOf(name).filter((other) => isBeingRestored(region.topic(other) ?? {}));
    if (closed.length > 0 && region.topic(name)?.id === id)
      world.anomalies.add('half-restored', `${name} answers before ${closed}`);
    const { offset: tail } = await it.sdk.topic(name).tail(0);
    sightings.set(id, { name, tail, queues: queues.map((queue) => queue.name) });
  };
  const next = (): void =>
    void it.process.in(30, 'client', () => {
      look().then(next, (error: unknown) => {
        if (LogError.is(error) && (error.retriable || error.code === 'TOPIC_NOT_FOUND')) next();
        else if (!it.process.isOver) world.fail(error);
      });
    });
  next();
  return it;
}

async function restoreBeside(
  world: World,
  region: Region,
  { name, queues, partitions }: BackupSummary['topics'][number],
  restore: Restore,
): Promise<void> {
  const isOwn = (topic: string): boolean => topic.startsWith(BESIDE);
  const run = async (it: SimClient): Promise<void> => {
    await deleteUnlessResumed(world, it, true, isOwn);
    await restore(it, { topics: [name], as: BESIDE });
  };
  await world.command(region, 'restore', run, RESTORE_MS);
  // Delayed records arrive in both topics meanwhile, and dead jobs expire.
  const isCompared = ({ partition, offset, state }: JobInfo): boolean =>
    offset < partitions[partition]!.tail && state !== 'dead';
  const jobsIn = async ({ admin }: Client, topic: string, queue: string): Promise<string> => {
    const jobs: string[] = [];
    for await (const job of admin.listJobs(topic, queue))
      if (isCompared(job)) jobs.push(`${job.job} ${job.name} ${job.deliveries}`);
    return jobs.sort().join('; ');
  };
  for (const { name: queue, paused = false } of queues) {
    // A paused queue still lists the jobs that later ones of their name replace.
    await world.command(region, 'resume', ({ sdk }) => sdk.admin.setQueue(BESIDE, queue, { paused }));
    await world.settle(() =>
      world.command(region, 'check', async ({ sdk }) => {
        const [beside, ordinary] = [await jobsIn(sdk, BESIDE, queue), await jobsIn(sdk, name, queue)];
        return beside === ordinary ? undefined : `queue ${queue} has [${beside}] beside [${ordinary}]`;
      }),
    );
  }
  await world.command(region, 'delete', (it) =>
    retry(it, ['TOPIC_NOT_FOUND'], () => deleteUnlessResumed(world, it, false, isOwn)),
  );
  world.count('restored beside');
}
