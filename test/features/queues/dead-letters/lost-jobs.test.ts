/** The dead letters of a copy may name jobs that its topic never received. */

import { expect, test } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { testBroker } from '../../../../src/testing/index.ts';
import { copyTopic, listOf } from '../../../support/copies.ts';
import { eventually } from '../../../support/eventually.ts';

test('the dead letter of a lost job is not taken for the new job at its offset', async () => {
  await using first = await testBroker();
  await using second = await testBroker();
  const [eu, us] = [first.client(), second.client()];
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'ship' });
  await eu.topic('orders', utf8).append({ value: 'copied' });
  await copyTopic(eu, us, 'orders');
  await eu.topic('orders', utf8).append({ value: 'lost' });
  const ids: string[] = [];
  for await (const job of eu.topic('orders').queue('ship').jobs()) {
    await job.reject('no');
    if (ids.push(job.id) === 2) break;
  }
  await eventually(async () => (await eu.topic('orders.dead').tail()).offset === 2, { what: 'two dead letters' });
  await copyTopic(eu, us, 'orders.dead');
  for (const topic of ['orders', 'orders.dead']) await us.admin.promoteTopic(topic);
  await us.topic('orders', utf8).append({ value: 'new' });
  await us.admin.ensureQueue({ topic: 'orders', name: 'ship', firstOffsets: [2] });
  const dead = await listOf(us.admin.listJobs('orders', 'ship', { state: 'dead' }));
  expect(dead.map(({ job }) => job)).toEqual([ids[0]]);
});
