import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { scene } from '../support/setup.ts';

test('without a zone, a stream is read through the connected node, without waiting for its replicas', async () => {
  const { world, cluster, client, topic, partition } = await scene();
  topic.streams = true;
  Object.assign(partition, { leader: 'n2', replicas: ['n2', 'n3'] });
  for (const id of partition.replicas) cluster.node(id).state = 'hung';
  const { connections } = cluster;
  const stream = client.topic('orders', utf8).stream('s');
  expect(await world.run(stream.fold((count) => count + 1, 0))).toEqual({ state: 0, version: 'new', etag: 'new' });
  expect(cluster.connections).toBe(connections);
});
