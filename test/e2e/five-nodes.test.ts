/** Five nodes with five replicas survive the loss of any two, whichever features are in use. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Client } from '../../src/client/index.ts';
import { EveryFeature } from './support/every-feature.ts';
import { MACHINES, ResizableCluster } from './support/resizable-cluster.ts';

const PAIRS = MACHINES.flatMap((first) => MACHINES.slice(first + 1).map((second) => [first, second]));

/** The number of replicas on each node, including those of internal topics. */
async function replicasByNode({ admin }: Client): Promise<number[]> {
  return (await admin.describeBalance()).nodes.map(({ replicas }) => replicas);
}

test('every feature continues and loses nothing when any two nodes are lost with their disks, and replaced', async () => {
  await using cluster = await ResizableCluster.start(5);
  await using application = await EveryFeature.start(cluster);
  await cluster.run('replicas', '5', '--wait');
  for (const pair of PAIRS) {
    await application.begin();
    await cluster.kill(pair);
    await application.finish();
    await application.begin();
    for (const machine of pair) await cluster.replace(machine);
    await application.finish();
  }
});

test('a cluster grows from three nodes to five, and shrinks to three again', async () => {
  await using cluster = await ResizableCluster.start(3);
  await using application = await EveryFeature.start(cluster);
  await application.begin();
  await application.finish();
  const partitions = (await replicasByNode(application.client))[0]!;

  await application.begin();
  for (const machine of [3, 4]) await cluster.add(machine);
  await cluster.run('replicas', '5', '--wait');
  expect(await replicasByNode(application.client)).toEqual(Array(5).fill(partitions));
  await cluster.run('balance', '--wait');
  await application.finish();

  await application.begin();
  for (const machine of [4, 3]) await cluster.remove(machine);
  expect(await replicasByNode(application.client)).toEqual(Array(3).fill(partitions));
  await sleep(12_000);
  await cluster.kill([0]);
  await application.finish();
});
