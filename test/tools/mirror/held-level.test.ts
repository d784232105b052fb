/** Copies and promotions in a target that cannot raise its feature level. */
// @module-tag slow

import { expect, test } from 'vitest';
import { nodePlatform } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { foundClustersAt } from '../../support/initial-level.ts';
import { copy, listOf, Mirror, Region } from './support.ts';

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

test('a copy goes without trimDeleted until its cluster can reach level 12, and then follows its source', async () => {
  foundClustersAt(11);
  await using eu = await Region.start();
  await using us = await Region.start((options) => testBroker({ ...options, nodes: 3 }));
  await eu.admin.createTopic({ name: 'chats', streams: true, retention: { maxRecords: 5, trimDeleted: true } });
  await eu.append('chats', 'hello');
  await us.broker.kill('n3');
  const retention = async () => (await us.admin.describeTopic('chats')).retention;
  let skippedMs = 0;
  const clock = { ...nodePlatform.clock, monotonicMs: () => nodePlatform.clock.monotonicMs() + skippedMs };
  await using mirror = new Mirror(eu, us, { env: { ...nodePlatform, clock } });
  await mirror.round('chats');
  expect(await retention()).toEqual({ maxRecords: 5 });
  expect(mirror.log.match(/without retention.trimDeleted/g)).toHaveLength(1);
  await us.broker.restart();
  skippedMs = 60_000;
  await eventually(async () => (await retention()).trimDeleted === true, { what: 'the setting' });
  await eu.admin.setRetention('chats', { maxRecords: 5 });
  await eventually(async () => (await retention()).trimDeleted === undefined, { what: 'its removal' });
});
