/** All nodes stop, and only n1 returns. */
import { afterEach, expect, test } from 'vitest';
import type { PartitionInfo } from '../../src/protocol/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { append, THREE, valuesOn } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { fileBytes, putFile, segmentsOf } from './support/files.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

/** The followers answer so late that the leader, n1, has proven its last frame before the commit. */
async function afterPowerCut(idleMs: number): Promise<SimCluster> {
  const cluster = new SimCluster(THREE);
  const disk = new ModelDisk();
  cluster.node('n1').disk = disk;
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { replicas: 3 });
  await cluster.wait(append(cluster, 't', ['early']));
  await cluster.time.advance(1_000);
  for (const id of ['n2', 'n3']) cluster.pause(id, 80);
  await cluster.wait(append(cluster, 't', ['paid']));
  await cluster.time.advance(idleMs);
  for (const id of THREE) cluster.kill(id);
  cluster.node('n1').disk = disk.afterCrash(1);
  return cluster;
}

async function survivor(cluster: SimCluster): Promise<PartitionInfo> {
  await cluster.start('n1');
  await cluster.time.advance(11_000);
  return (await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }))).partitions[0]!;
}

test('it serves the last records of a log that was idle for five seconds', async () => {
  const cluster = await afterPowerCut(5_000);
  expect(await survivor(cluster)).not.toHaveProperty('storedTail');
  expect(await valuesOn(cluster, 'n1', 't')).toEqual(['0:early', '1:paid']);
});

test('it reports the records whose commit it had not stored yet', async () => {
  expect(await survivor(await afterPowerCut(0))).toMatchObject({ tail: 1, storedTail: 2, state: 'ok' });
});

test('it reports a log as damaged that has provably lost its end', async () => {
  const cluster = await afterPowerCut(5_000);
  const path = (await segmentsOf(cluster, 'n1', '/data/logs/0000000001')).at(-1)!;
  const bytes = await fileBytes(cluster, 'n1', path);
  await putFile(cluster, 'n1', path, bytes.fill(0, Buffer.from(bytes).indexOf('paid')));
  expect(await survivor(cluster)).toMatchObject({ tail: 1, state: 'damaged' });
});
