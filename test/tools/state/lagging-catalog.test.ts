/** A node whose catalog lags must fail an export, instead of leaving out the state that it does not know of. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { Client } from '../../../src/client/index.ts';
import { Lookups } from '../../../src/tools/copy/lookups.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);

test('the lookups of an export are refused by a node that is cut off', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  // Raising the feature level needs every node.
  await cluster.wait(n1.run('describeTopic', { topic: '.schedules' }));
  await cluster.time.advance(500);
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.time.advance(3_000);
  await cluster.wait(n1.run('createQueue', { topic: 'orders', queue: 'mails', deadLetters: false }));
  const client = { admin: n3 } as unknown as Client;
  const topic = { topic: 'orders' };
  expect(await cluster.wait(new Lookups(client, true).run('listQueues', topic))).toEqual({ queues: [] });

  const lookups = new Lookups(client);
  const answers = [
    lookups.run('listTopics', {}),
    lookups.run('describeTopic', topic),
    lookups.run('listQueues', topic),
    lookups.run('listLater', { ...topic, partial: true }),
    lookups.run('listStreams', { topic: '.schedules' }),
    lookups.run('describeGroup', { group: 'billing' }),
  ];
  const settled = await cluster.wait(Promise.allSettled(answers));
  expect(settled).toMatchObject(answers.map(() => ({ status: 'rejected', reason: { code: 'NO_LEADER' } })));

  for (const id of ['n1', 'n2']) cluster.connect('n3', id);
  expect(await cluster.wait(lookups.run('listQueues', topic))).toMatchObject({ queues: [{ name: 'mails' }] });
});
