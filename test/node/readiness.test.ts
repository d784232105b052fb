/** Which nodes are ready: those that can serve their clients, whatever is wrong with single topics. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { append, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import { Growing, MIB } from '../broker/support/growth.ts';
import type { SimCluster } from '../broker/support/sim-cluster.ts';

afterEach(crashAll);

/** The checks for which that node is not ready. */
function missing(cluster: SimCluster, id: string): string[] {
  const checks = cluster.broker(id).readiness();
  return checks.flatMap(({ name, isOk, isCounted }) => (isOk || isCounted === false ? [] : [name]));
}

function failing(cluster: SimCluster, id: string): string[] {
  return cluster
    .broker(id)
    .readiness()
    .flatMap(({ name, isOk }) => (isOk ? [] : [name]));
}

test('a topic without a majority is reported, and its nodes serve the others', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('sound', { replicas: 3 });
  await cluster.createTopic('weak', { partitions: 3, replicas: 2 });
  await cluster.crash('n3');
  await cluster.until(() => failing(cluster, 'n1').includes('leaders'), 'a partition has no leader');
  expect([missing(cluster, 'n1'), missing(cluster, 'n2')]).toEqual([[], []]);
  await cluster.wait(append(cluster, 'sound', ['a']));
});

test('without a majority of the nodes the last one is not ready', async () => {
  const cluster = await started(THREE);
  await cluster.crash('n3');
  await cluster.crash('n2');
  await cluster.until(() => missing(cluster, 'n1').length > 0, 'the leader of the catalog is gone');
  expect(missing(cluster, 'n1')).toEqual(['catalog']);
});

test('a node that starts is not ready before its logs are open and its catalog is current', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('t');
  for (const id of THREE) await cluster.crash(id);
  await cluster.start('n1');
  await cluster.time.advance(2_000);
  expect(missing(cluster, 'n1')).toEqual(['logs', 'catalog']);
  await cluster.start('n2');
  await cluster.until(() => missing(cluster, 'n1').length === 0, 'it is ready');
  expect(failing(cluster, 'n1')).toEqual([]);
});

test('a replacement is ready once any other node may stop, although it was probed before it had work', async () => {
  const cluster = await Growing.of(3, { partitions: 8, replicas: 3 }, () => ({ snapshots: { bytesPerSecond: MIB } }));
  for (let partition = 0; partition < 8; partition++) await cluster.append(partition, MIB / 2);
  await cluster.crash('n3');
  await cluster.add('n4');
  await cluster.until(() => missing(cluster, 'n4').length === 0, 'the empty node is ready');
  await cluster.run('replaceNode', { node: 'n3', by: 'n4' });
  expect(['n1', 'n2', 'n4'].map((id) => missing(cluster, id))).toEqual([[], [], ['replicas']]);
  await cluster.until(() => missing(cluster, 'n4').length === 0, 'it has its replicas');
  const { partitions } = await cluster.run('describeTopic', { topic: 't' });
  expect(partitions.map(({ replicas }) => replicas.toSorted())).toEqual(Array(8).fill(['n1', 'n2', 'n4']));
});

test('a node that serves its replicas stays ready while it gets those of a removed node', async () => {
  const cluster = await Growing.of(4, { partitions: 4, replicas: 3 });
  await cluster.ready();
  await cluster.run('removeNode', { node: 'n4' });
  await cluster.until(() => {
    expect(THREE.flatMap((id) => missing(cluster, id))).not.toContain('replicas');
    return cluster.stateOf('n4') === undefined;
  }, 'n4 has left');
});
