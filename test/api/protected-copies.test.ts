// @module-tag slow
import { expect, test } from 'vitest';
import { createBroker } from '../../src/index.ts';
import { createCopy } from '../support/copies.ts';

test('a protected copy is deleted only by a request that names it, as its mirror does', async () => {
  const config = { storage: 'memory', listen: false, topics: { protected: ['orders'] } } as const;
  await using source = await createBroker(config);
  await using target = await createBroker(config);
  await Promise.all([source.ready(), target.ready()]);
  await source.client().admin.createTopic({ name: 'orders' });
  const { id } = await createCopy(source.client(), target.client(), 'orders');
  const { admin } = target.client();
  await expect(admin.deleteTopic('orders')).rejects.toThrow('is protected');
  await source.client().admin.createTopic({ name: 'clicks' });
  const other = await createCopy(source.client(), target.client(), 'clicks');
  await expect(admin.run('deleteTopic', { topic: 'orders', ifCopy: `${other.id}` })).rejects.toThrow('is protected');
  await admin.run('deleteTopic', { topic: 'orders', ifCopy: `${id}` });
  await expect(admin.describeTopic('orders')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
});
