/** The topics to which a group commits output. */
import { afterEach, expect, test, vi } from 'vitest';
import { DELETED_TARGETS_MAX } from '../../../src/features/groups/targets.ts';
import { Publisher } from '../../../src/features/transactions/publisher.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { commit, createPipeline, targetsIn } from '../../tools/pipelines.ts';

afterEach(() => vi.restoreAllMocks());

test('a group has a target before its first record is published, and until the group is deleted', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await createPipeline(client, ['invoices', 'mails']);
  const { publish } = Publisher.prototype;
  const seen: (readonly string[])[] = [];
  vi.spyOn(Publisher.prototype, 'publish').mockImplementation(async function (this: Publisher, ...parameters) {
    seen.push(await targetsIn(client));
    return await publish.apply(this, parameters);
  });
  await commit(client);
  await commit(client, { targets: ['mails'] });
  expect(seen).toEqual([['invoices'], ['invoices', 'mails']]);

  await client.admin.deleteTopic('mails');
  expect(await targetsIn(client)).toEqual(['invoices', 'mails']);
  await client.admin.deleteGroup('billing');
  await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 0 }]);
  const zombie = { group: 'billing', consumer: 'zombie', topic: 'orders', partition: 0, grant: 1, from: 0, next: 1 };
  const refused = client.admin.run('commitBatch', { ...zombie, records: [{ topic: 'invoices', value: 'x' }] });
  await expect(refused).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  expect(await targetsIn(client)).toEqual([]);
});

test('a group forgets its oldest deleted targets, and no target that exists', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await createPipeline(client, ['invoices', 'mails']);
  await commit(client, { targets: ['mails', 'invoices'] });
  await client.admin.deleteTopic('mails');
  const targets = Array.from({ length: DELETED_TARGETS_MAX }, (_, at) => `gone-${at}`);
  await client.admin.run('importGroupTargets', { group: 'billing', targets });
  expect(await targetsIn(client)).toEqual(['invoices', ...targets]);
});
