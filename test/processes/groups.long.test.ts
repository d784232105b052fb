/** The whole proof of consumer groups: see groups.test.ts for a small one. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { amount, IS_WHOLE } from '../support/amount.ts';
import { runGroupJob } from './support/group-job.ts';
import { GroupScene } from './support/group-scene.ts';
import { TestCluster } from './support/test-cluster.ts';

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.create();
});
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

test('100,000 records are all handled while consumers and coordinators are killed', { timeout: 300_000 }, async () => {
  const report = await runGroupJob(cluster, {
    records: amount(10_000, 100_000),
    partitions: 48,
    consumers: 5,
    kills: IS_WHOLE ? 8 : 4,
  });
  expect(report).toMatchObject({ skipped: [], repeated: [], lag: 0, failures: [] });
  expect(report.excused).toBeGreaterThan(0);
});

test('nothing is repeated when all nodes are restarted in turn', { timeout: 120_000 }, async () => {
  await using scene = await GroupScene.create(cluster, 'rolling', 6);
  const team = [scene.start({ sessionMs: 10_000 }), scene.start({ sessionMs: 10_000 })];
  await scene.divided(3, 3);
  for (const node of cluster.nodes) {
    await scene.feed(team[0]!, 1_000);
    await node.drain();
    await scene.append(1_000);
    node.start();
    await node.ready();
  }
  expect(await scene.finish()).toEqual({ skipped: [], repeated: [], excused: 0, lag: 0, failures: [] });
});
