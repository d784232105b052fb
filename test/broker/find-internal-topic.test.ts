/** A node that has not learned of an internal topic yet does not answer that there is nothing in it. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { laterId } from '../../src/protocol/index.ts';
import { started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';

afterEach(crashAll);

test('an isolated node answers NO_LEADER until it is reconnected', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  await cluster.wait(n1.run('describeTopic', { topic: '.schedules' }));
  await cluster.time.advance(500);
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.time.advance(3_000);
  const transaction = { outbox: 'shop', id: 't1' };
  await cluster.wait(n1.run('prepare', { ...transaction, records: [{ topic: 'orders', value: 'a' }] }));
  const positions = [{ topic: 'orders', partition: 0, next: 0 }];
  await cluster.wait(n1.run('savePositions', { group: 'billing', positions }));

  const commit = () => n3.run('decide', { ...transaction, verdict: 'commit' });
  const answers = [
    commit(),
    n3.run('listPrepared', {}),
    n3.run('listLater', { topic: 'orders' }),
    n3.run('cancelLater', { topic: 'orders', id: laterId(0, 0, cluster.time.nowMs) }),
    n3.run('resolveLater', { topic: 'orders' }),
    n3.run('listGroups', {}),
    n3.run('describeGroup', { group: 'billing' }),
    n3.run('removeConsumer', { group: 'billing', consumer: 'a' }),
  ];
  const settled = await cluster.wait(Promise.allSettled(answers));
  expect(settled).toMatchObject(answers.map(() => ({ status: 'rejected', reason: { code: 'NO_LEADER' } })));
  const partial = [
    n3.run('listGroups', { partial: true }),
    n3.run('listLater', { topic: 'orders', partial: true }),
    n3.run('listPrepared', { partial: true }),
  ];
  const lists = await cluster.wait(Promise.all(partial));
  expect(lists.map(({ missing }) => missing?.length)).toEqual([16, 4, 4]);

  for (const id of ['n1', 'n2']) cluster.connect('n3', id);
  expect(await cluster.wait(n3.run('listGroups', {}))).toMatchObject({ groups: [{ group: 'billing' }] });
  expect(await cluster.wait(commit())).toEqual({ verdict: 'commit' });
});
