/** How long caughtUp() waits for the appends of its own client. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import { take } from './support/reading.ts';
import { outcomeOf, scene } from './support/setup.ts';

test('it waits for the appends before the call, and not for later ones', async () => {
  const { world, cluster, client } = await scene({ servers: ['n2'], discover: false });
  const orders = client.topic('orders', utf8);
  const subscription = orders.subscribe();
  void outcomeOf(take(subscription, 3));
  await world.run(subscription.started());
  cluster.node('n2').visibleTo = 0;
  await world.run(orders.append({ value: 'v0' }));
  expect(subscription.lag).toBe(1);
  const caughtUp = subscription.caughtUp();
  await world.settle();
  await world.run(orders.append({ value: 'v1' }));
  cluster.node('n2').visibleTo = 1;
  cluster.pumpAll();
  expect(await world.run(caughtUp)).toEqual(new Map([[0, 1]]));
});

test('it does not wait for an append that the cluster has lost', async () => {
  const { world, client, partition } = await scene();
  const orders = client.topic('orders', utf8);
  await world.run(orders.append({ value: 'lost' }));
  partition.batches.pop();
  expect(await world.run(orders.subscribe().caughtUp())).toEqual(new Map([[0, 0]]));
});
