/** A node that has not recovered its catalog must not report a prepared transaction as missing. */
import { afterEach, expect, test } from 'vitest';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);

test('a recovering node answers NO_LEADER, and the commit succeeds once it has caught up', {
  tags: 'slow',
}, async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const transaction = { outbox: 'shop', id: 't1' };
  await cluster.wait(
    cluster.broker('n1').run('prepare', { ...transaction, records: [{ topic: 'orders', value: 'a' }] }),
  );
  await cluster.crash('n2');
  await cluster.launch('n2');
  const api = cluster.broker('n2');
  const commit = () => api.run('decide', { ...transaction, verdict: 'commit' });
  const answers = [commit(), api.run('takeChecks', { outbox: 'shop' }), api.run('listPrepared', {})];
  const settled = await cluster.wait(Promise.allSettled(answers));
  expect(settled).toMatchObject(answers.map(() => ({ status: 'rejected', reason: { code: 'NO_LEADER' } })));
  await cluster.ready();
  expect(await cluster.wait(commit())).toEqual({ verdict: 'commit' });
});
