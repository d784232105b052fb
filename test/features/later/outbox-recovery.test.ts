/** A node that has not recovered its catalog must not report a prepared transaction as missing. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';

afterEach(crashAll);

test('a node that has just restarted finds a prepared transaction', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const transaction = { outbox: 'shop', id: 't1' };
  await cluster.wait(
    cluster.broker('n1').run('prepare', { ...transaction, records: [{ topic: 'orders', value: 'a' }] }),
  );
  await cluster.crash('n2');
  await cluster.launch('n2');
  const api = cluster.broker('n2');
  expect(await cluster.wait(api.run('listPrepared', {}))).toMatchObject({ prepared: [transaction] });
  expect(await cluster.wait(api.run('decide', { ...transaction, verdict: 'commit' }))).toEqual({ verdict: 'commit' });
});
