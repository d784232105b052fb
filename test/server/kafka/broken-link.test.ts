// @module-tag slow
import { expect, test } from 'vitest';
import { ORDINARY_PORT } from '../../../src/server/kafka/ports.ts';
import { clusterOf } from '../../../src/server/kafka/topics/metadata.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';

test('a node reports the leaders that only its peer reaches, until they die', async () => {
  const cluster = new SimCluster(['n1', 'n2', 'n3']);
  for (const id of cluster.nodes.keys()) await cluster.start(id, { kafkaAddress: `${id}:9092` });
  await cluster.ready();
  await cluster.createTopic('orders', { partitions: 3 });
  await cluster.createTopic('single', { partitions: 3, replicas: 1 });
  const viewOf = async (id: string) => {
    const api = cluster.broker(id);
    const topics = await Promise.all(['orders', 'single'].map((name) => api.locateTopic({ name })));
    const coordinators = await Promise.all([...'abcdefgh'].map((group) => api.coordinatorOf(group)));
    const leaders = topics.flatMap(({ partitions }) => partitions.map(({ leader }) => leader));
    return { brokers: [...clusterOf(api, ORDINARY_PORT).byNode.keys()], leaders, coordinators };
  };
  await cluster.wait(viewOf('n3'));
  cluster.disconnect('n1', 'n2');
  await cluster.time.advance(11_000);
  const whole = await cluster.wait(viewOf('n3'));
  expect(new Set(whole.leaders)).toEqual(new Set(['n1', 'n2', 'n3']));
  for (const id of ['n1', 'n2']) expect(await cluster.wait(viewOf(id))).toEqual(whole);
  cluster.kill('n2');
  await cluster.time.advance(6_000);
  expect((await cluster.wait(viewOf('n1'))).brokers).toEqual(['n1', 'n3']);
});
