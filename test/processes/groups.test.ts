/** Consumer groups of real processes, which are killed, paused and started again. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { runGroupJob } from './support/group-job.ts';
import { GroupScene } from './support/group-scene.ts';
import { whilePaused } from './support/paused.ts';
import { TestCluster } from './support/test-cluster.ts';

/** A session that outlasts a test. The default one is short, and may also end in a stall. */
const LASTING_MS = HANG_MS;

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.create();
});
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

test('each record is handled, and repeated only if its consumer was killed before it had saved it', async () => {
  const report = await runGroupJob(cluster, { records: 10_000, partitions: 12, consumers: 3, kills: 1 });
  expect(report).toMatchObject({ skipped: [], repeated: [], lag: 0, failures: [] });
});

test('a consumer that was paused for longer than its session loses its partitions, saves nothing, and continues', async () => {
  await using scene = await GroupScene.create(cluster, 'paused', 4);
  const [paused, other] = [scene.start(), scene.start({ sessionMs: LASTING_MS })];
  await scene.divided(2, 2);
  await scene.feed(paused, 2_000);
  await whilePaused(paused, async () => {
    await eventually(() => other.look().partitions.size === 4, { what: 'the takeover' });
    await scene.feed(other, 1_000);
  });
  await scene.divided(2, 2);
  expect([paused.isFenced, other.isFenced]).toEqual([true, false]);
  await scene.feed(paused, 1_000);
  await scene.saved();
  expect(await scene.finish()).toMatchObject({ skipped: [], repeated: [], lag: 0, failures: [] });
});

test('a consumer with an instance that restarts within its session moves no partitions of others', async () => {
  await using scene = await GroupScene.create(cluster, 'static', 6);
  const start = (instance: string) => scene.start({ instance, sessionMs: LASTING_MS });
  const others = [start('a'), start('b')];
  let restarted = start('c');
  await scene.divided(2, 2, 2);
  const changes = others.map((run) => run.changes);
  const partitions = new Set(restarted.partitions);
  for (const end of ['stop', 'kill'] as const) {
    await scene.append(600);
    await restarted[end]();
    restarted = start('c');
    await restarted.hasPartitions();
    expect(restarted.partitions).toEqual(partitions);
  }
  expect(others.map((run) => run.look().changes)).toEqual(changes);
  expect(await scene.finish()).toMatchObject({ skipped: [], repeated: [], lag: 0, failures: [] });
});
