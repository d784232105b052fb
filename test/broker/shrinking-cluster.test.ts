// @module-tag slow
/** A node is removed after an operation has chosen its replica count, and before the catalog applies that count. */
import { afterEach, expect, test, vi } from 'vitest';
import { Topics } from '../../src/broker/topics/topics.ts';
import type { CatalogCommand } from '../../src/machines/index.ts';
import { SCHEDULES_TOPIC } from '../../src/protocol/index.ts';
import { failure, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

/** Starts three nodes. The removal of n3 overtakes the first command of this kind. */
async function shrinkingBefore(kind: CatalogCommand['kind']): Promise<SimCluster> {
  const cluster = await started(THREE);
  const { change } = Topics.prototype;
  const spy = vi.spyOn(Topics.prototype, 'change').mockImplementation(async function (this: Topics, command, ...rest) {
    if (command.kind === kind) {
      spy.mockRestore();
      await cluster.broker('n1').run('removeNode', { node: 'n3' });
    }
    return await change.call(this, command, ...rest);
  });
  return cluster;
}

async function replicasOf(cluster: SimCluster, topic: string, partition: number): Promise<readonly string[]> {
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic }));
  return partitions[partition]!.replicas.toSorted();
}

test('an internal topic is created on the remaining nodes', async () => {
  const cluster = await shrinkingBefore('create-internal-topic');
  expect(await replicasOf(cluster, SCHEDULES_TOPIC, 0)).toEqual(['n1', 'n2']);
});

test('a topic with the default replica count is created on the remaining nodes', async () => {
  const cluster = await shrinkingBefore('create-topic');
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't' }));
  expect(await replicasOf(cluster, 't', 0)).toEqual(['n1', 'n2']);
});

test('an explicit replica count is refused with the new size of the cluster', async () => {
  const cluster = await shrinkingBefore('create-topic');
  const error = await cluster.wait(failure(cluster.broker('n1').run('createTopic', { name: 't', replicas: 3 })));
  expect([error.code, error.message]).toEqual(['INVALID', expect.stringContaining('in this cluster of 2, not 3')]);
});

test('a partition is added on the remaining nodes', async () => {
  const cluster = await shrinkingBefore('set-partitions');
  await cluster.createTopic('t');
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 't', partitions: 2 }));
  expect(await replicasOf(cluster, 't', 1)).toEqual(['n1', 'n2']);
});

test('more replicas are refused with the new size of the cluster', async () => {
  const cluster = await shrinkingBefore('set-replicas');
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't', replicas: 2 }));
  const error = await cluster.wait(failure(cluster.broker('n1').run('setReplicas', { topic: 't', replicas: 3 })));
  expect([error.code, error.message]).toEqual(['INVALID', expect.stringContaining('The cluster has 2 nodes')]);
});
