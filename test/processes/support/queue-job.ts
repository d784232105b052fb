/**
 * A queue is worked on while its workers, and the nodes that lead its partitions, are killed in turn and started again.
 * queues.test.ts runs a small job, queues.long.test.ts a large one.
 */
import { type QueueReport, QueueScene } from './queue-scene.ts';
import type { Fate } from './queue-workers.ts';
import type { TestCluster } from './test-cluster.ts';
import type { TestNode } from './test-node.ts';

export interface QueueJob {
  readonly records: number;
  readonly partitions: number;
  readonly workers: number;
  /** So many times a worker is killed, and then a node that leads. */
  readonly kills: number;
}

const CONCURRENCY = 100;
/** The outcomes within every hundred records. */
const FATES: ReadonlyMap<number, Fate> = new Map([
  [17, 'stumble'],
  [41, 'reject'],
  [83, 'fail'],
]);

export async function runQueueJob(cluster: TestCluster, job: QueueJob): Promise<QueueReport> {
  await using scene = await QueueScene.create(cluster, 'killed', job.partitions);
  return await workThroughKills(cluster, scene, job);
}

export async function workThroughKills(
  cluster: TestCluster,
  scene: QueueScene,
  { records, workers, kills }: Omit<QueueJob, 'partitions'>,
): Promise<QueueReport> {
  const team = Array.from({ length: workers }, () => scene.start({ concurrency: CONCURRENCY }));
  await scene.started(workers);
  const steps = 2 * kills;
  let down: TestNode | undefined;
  for (let step = 0; step < steps; step++) {
    const slot = step % workers;
    const working = scene.busy(team[slot]!);
    const fateOf = (at: number): Fate => FATES.get(at % 100) ?? (at % 2 === 0 ? 'ack' : 'return');
    const appending = scene.append(Math.ceil((records - scene.appended.size) / (steps - step)), fateOf);
    await working;
    if (step % 2 === 0) {
      await team[slot]!.kill();
      team[slot] = scene.start({ concurrency: CONCURRENCY });
    } else {
      await down?.ready();
      down = await cluster.leaderOf(scene.name);
      await down.kill();
      down.start();
    }
    await appending;
  }
  await down?.ready();
  return await scene.finish();
}
