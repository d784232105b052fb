/** Background work must not take so much memory that the node sheds load. */
import { afterEach, expect, test, vi } from 'vitest';
import { spareMemoryBytes } from '../../src/server/memory-gauge.ts';

const CONTAINER_BYTES = 1024 ** 3;

afterEach(() => void vi.restoreAllMocks());

test.each([0.1, 0.72, 0.78])('a container that is used to %f stays below 0.8 with its spare memory', (share) => {
  vi.spyOn(process, 'constrainedMemory').mockReturnValue(CONTAINER_BYTES);
  vi.spyOn(process.memoryUsage, 'rss').mockReturnValue(share * CONTAINER_BYTES);
  expect(spareMemoryBytes()).toBeGreaterThan(0);
  expect(share + spareMemoryBytes() / CONTAINER_BYTES).toBeLessThan(0.8);
});
