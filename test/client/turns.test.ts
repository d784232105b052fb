/** How the partitions of a subscription share one loop. */
import { expect, test } from 'vitest';
import { json } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

test('partitions get equal turns, whatever the size of their stored batches', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: 2 });
  const orders = client.topic('orders', json<number>());
  await orders.appendBatch(Array.from({ length: 450 }, (_, value) => ({ value, partition: 0 })));
  for (let value = 0; value < 120; value++) await orders.append({ value, partition: 1 });
  const subscription = orders.subscribe({ to: 'tail' });
  await eventually(() => subscription.lag === 570, { what: 'both partitions to start' });
  await broker.idle();
  const turns: number[][] = [];
  for await (const { partition, value } of subscription) {
    if (turns.at(-1)?.[0] !== partition) turns.push([partition, value]);
  }
  expect(turns.map((turn) => turn.join('/'))).toEqual(['0/0', '1/0', '0/100', '1/100', '0/200']);
});
