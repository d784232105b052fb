/** A node of 0.5.0 would read a cursor as a bare offset. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { take } from '../e2e/support/resuming.ts';
import { hasReleased } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

test.runIf(hasReleased)('a saved cursor is refused on a node that cannot check it', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, released: { n1: '0.5.0' } });
  await cluster.node('n1').ready();
  await using client = await connect(cluster.node('n1').address);
  await client.admin.ensureTopic({ name: 'orders', streams: true });
  const orders = client.topic('orders', utf8);
  await orders.stream('s').append('a');
  const [from, refusal] = ['0.0.1.9f2c41d0-7', { code: 'UNSUPPORTED' }];
  await expect(orders.read({ from })).rejects.toMatchObject(refusal);
  await expect(orders.subscribe({ from }).started()).rejects.toMatchObject(refusal);
  await expect(take(orders.stream('s').read({ from, follow: false }), 1)).rejects.toMatchObject(refusal);
  expect((await orders.read()).records).toHaveLength(1);
});
