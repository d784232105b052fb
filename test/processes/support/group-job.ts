/**
 * A group handles records while its consumers, and the nodes that coordinate it, are killed in turn and started again.
 * groups.test.ts runs a small job, groups.long.test.ts a large one.
 */
import { type GroupReport, GroupScene } from './group-scene.ts';
import type { TestCluster } from './test-cluster.ts';
import type { TestNode } from './test-node.ts';

export interface GroupJob {
  readonly records: number;
  readonly partitions: number;
  readonly consumers: number;
  /** So many times a consumer is killed, and then the node that coordinates the group. */
  readonly kills: number;
}

export async function runGroupJob(
  cluster: TestCluster,
  { records, partitions, consumers, kills }: GroupJob,
): Promise<GroupReport> {
  await using scene = await GroupScene.create(cluster, 'killed', partitions);
  const team = Array.from({ length: consumers }, () => scene.start());
  const steps = 2 * kills;
  let down: TestNode | undefined;
  for (let step = 0; step < steps; step++) {
    const slot = step % consumers;
    const run = team[slot]!;
    await run.hasPartitions();
    await scene.feed(run, Math.ceil((records - scene.appended.length) / (steps - step)));
    if (step % 2 === 0) {
      await run.kill();
      team[slot] = scene.start();
    } else {
      await down?.ready();
      down = await scene.coordinator();
      await down.kill();
      down.start();
    }
  }
  await down?.ready();
  await scene.saved();
  return await scene.finish();
}
