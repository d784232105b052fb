/** A promotion in a target that cannot raise its feature level. */
// @module-tag slow

import { expect, test } from 'vitest';
import { testBroker } from '../../../src/testing/index.ts';
import { foundClustersAt } from '../../support/initial-level.ts';
import { copy, listOf, Region } from './support.ts';

test('queues with settings of level 11 keep their jobs while a node of the target is down', async () => {
  foundClustersAt(10);
  await using eu = await Region.start((options) => testBroker({ ...options, nodes: 3 }));
  await using us = await Region.start((options) => testBroker({ ...options, nodes: 3 }));
  await eu.admin.createTopic({ name: 'mails' });
  await eu.admin.ensureQueue({ topic: 'mails', name: 'limited', concurrency: 2 });
  await eu.admin.ensureQueue({ topic: 'mails', name: 'recorded', history: true });
  await eu.admin.ensureQueue({ topic: 'mails', name: 'spread', jitterPercent: 20 });
  const queues = await eu.queues('mails');
  await eu.append('mails', 'done');
  for (const queue of queues) await eu.work('mails', queue, 1);
  await eu.append('mails', 'open');
  await copy(
    eu,
    us,
    (await listOf(eu.admin.listTopics())).map(({ name }) => name),
  );
  await us.broker.kill('n3');
  await us.promote();
  expect(await us.queues('mails')).toEqual(['limited', 'recorded', 'spread']);
  expect(us.warnings.join()).toMatch(/spread lacks.*"jitterPercent":20/);
  expect(us.warnings.join()).toMatch(/limited lacks.*"concurrency":2.*recorded lacks.*"history":true/);
  expect(await us.work('mails', 'recorded', 1)).toEqual(['open']);
  expect(await us.admin.describeQueue('mails', 'limited')).toMatchObject({ paused: true });
  await us.admin.run('setQueue', { topic: 'mails', queue: 'limited', paused: false });
  expect(await us.work('mails', 'limited', 1)).toEqual(['open']);
}, 40_000);
