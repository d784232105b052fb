import { expect, test } from 'vitest';
import { BODY_BYTES_MAX } from '../../../bin/backup/format.ts';
import { inPieces, partitionItem, queuesIn, settingsItem } from '../../../bin/state/queue-items.ts';
import type { QueueSettings } from '../../../src/protocol/index.ts';

test('a partition with millions of gaps fits into the blocks of a backup', { tags: 'slow' }, () => {
  const dispatched = Array.from({ length: 2_100_000 }, (_, at) => ({ first: 1e8 + 2 * at, last: 1e8 + 2 * at }));
  const exact = { dispatched, originalPartitions: 1 };
  const item = partitionItem('orders', { queue: 'mails', partition: 0, firstOpen: 0, exact });
  expect(JSON.stringify(item).length).toBeGreaterThan(BODY_BYTES_MAX);
  const pieces = inPieces(item);
  for (const piece of pieces) expect(JSON.stringify(piece).length).toBeLessThan(BODY_BYTES_MAX);
  const settings = { name: 'mails', deadLetters: false } as QueueSettings;
  const [queue] = queuesIn([...pieces, settingsItem('orders', { settings })]);
  const restored = queue!.partitions.get(0)!.exact!.dispatched;
  expect([restored.length, restored.every((range, at) => range === dispatched[at])]).toEqual([dispatched.length, true]);
});
