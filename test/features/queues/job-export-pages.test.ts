// @module-tag slow
import { expect, test } from 'vitest';
import { exportPage } from '../../../src/features/queues/leader/export/job-export.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import { RESPONSE_HEADER_BYTES_MAX } from '../../../src/protocol/index.ts';

test('each page of an export fits into a response if every other waiting job is replaced', () => {
  const start = 1_000_000;
  const ranges = Array.from({ length: 100_000 }, (_, at) => ({ first: start + 2 * at + 1, last: start + 2 * at + 1 }));
  const queue = new Queue('send', 1, start);
  queue.outcomes.configure(false, 1);
  queue.skip(ranges);
  const pages = [exportPage(queue, undefined, 0)];
  for (const { next } of pages) if (next !== undefined) pages.push(exportPage(queue, undefined, next));
  for (const page of pages) expect(JSON.stringify(page).length).toBeLessThan(RESPONSE_HEADER_BYTES_MAX);
  expect(pages.flatMap(({ dispatched }) => dispatched).length).toBe(ranges.length + 1);
  expect(pages.flatMap(({ dropped = [] }) => dropped).length).toBe(queue.outcomes.dropped.length);
});
