/** The whole proof of work queues: see queues.test.ts for a small one. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { amount, IS_WHOLE } from '../support/amount.ts';
import { runQueueJob } from './support/queue-job.ts';
import { QueueScene } from './support/queue-scene.ts';
import { TestCluster } from './support/test-cluster.ts';

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.create();
});
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

test('100,000 jobs are each settled once while workers and leaders are killed', { timeout: 900_000 }, async () => {
  const report = await runQueueJob(cluster, {
    records: amount(10_000, 100_000),
    partitions: 12,
    workers: 5,
    kills: IS_WHOLE ? 8 : 4,
  });
  expect(report).toMatchObject({ skipped: [], repeated: [], misplaced: [], failures: [] });
  expect(report.excused).toBeGreaterThan(0);
});

test('no job is delivered twice when all nodes and workers are restarted in turn', async () => {
  await using scene = await QueueScene.create(cluster, 'rolling', 6, { holdMs: 30_000 });
  const team = Array.from({ length: 3 }, () => scene.start({ workMs: 5 }));
  await scene.started(team.length);
  for (const [at, node] of cluster.nodes.entries()) {
    const working = scene.busy(team[at]!);
    await scene.append(500);
    await working;
    await Promise.all([node.drain(), team[at]!.stop()]);
    scene.start({ workMs: 5 });
    await scene.append(500);
    node.start();
    await node.ready();
  }
  const report = await scene.finish();
  expect(report).toEqual({ skipped: [], repeated: [], misplaced: [], excused: 0, lost: 0, failures: [] });
});
