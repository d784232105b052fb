import { expect, onTestFinished, test, vi } from 'vitest';
import { previewDeletion } from '../../src/client/admin/deletion-preview.ts';
import { LogError } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

test('what cannot be read is unknown', async () => {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const { admin } = broker.client();
  const topic = await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 0 }]);
  vi.spyOn(admin, 'describeTopic').mockResolvedValue({
    ...topic,
    partitions: [{ ...topic.partitions[0]!, state: 'unknown' }],
  });
  vi.spyOn(admin, 'describeGroup').mockRejectedValue(new LogError('NO_LEADER'));
  vi.spyOn(admin, 'describeQueue').mockRejectedValue(new LogError('ABORTED'));
  expect(await previewDeletion(admin, 'orders', new AbortController().signal)).toEqual([
    'Stored: an unknown number of records',
    'Group billing: unknown (NO_LEADER)',
    'Further jobs and delayed records: unknown (no answer in time)',
  ]);
});
