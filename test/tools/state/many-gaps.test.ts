import { expect, test } from 'vitest';
import { exportPage } from '../../../src/features/queues/leader/export/job-export.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import type { ExportContext } from '../../../src/tools/state/feature-state.ts';
import type { StateItem } from '../../../src/tools/state/index.ts';
import { exportQueues } from '../../../src/tools/state/queue-export.ts';
import { queuesIn } from '../../../src/tools/state/queue-items.ts';

test('the gaps of a blocked key take little room in backups and mirrors, and all return', {
  tags: 'slow',
}, async () => {
  const queue = new Queue('mails', 0, 0);
  // The other keys have finished one to three jobs behind each of its 250,000. The first 100,000 gaps stay plain.
  const ranges = Array.from({ length: 250_000 }, (_, at) => ({ first: 5 * at + 1, last: 5 * at + 1 + ((at % 7) % 3) }));
  queue.skip(ranges);
  const items: StateItem[] = [];
  const admin = {
    describeQueue: async () => ({ partitions: [{ partition: 0 }] }),
    run: async (_: string, { from = 0 }) => exportPage(queue, undefined, from),
  };
  await exportQueues({
    client: { admin },
    lookups: { run: async () => ({ queues: [{ name: 'mails', deadLetters: false }] }) },
    topics: [{ name: 'orders', partitions: [{}], retention: {} }],
    attempt: (_topic: string, _what: string, work: () => Promise<void>) => work(),
    write: async (some: readonly StateItem[]) => void items.push(...some),
  } as unknown as ExportContext);
  const stored = JSON.stringify(items);
  expect(stored.length).toBeLessThan(35 * 100_000 + 150_000);
  const { dispatched } = queuesIn(JSON.parse(stored))[0]!.partitions.get(0)!.exact!;
  expect(JSON.stringify(dispatched)).toBe(JSON.stringify(ranges));
});
