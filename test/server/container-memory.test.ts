/** A whole node whose runtime reports a memory limit and a use that the test chooses. */
import { syncBuiltinESMExports } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import v8 from 'node:v8';
import { afterEach, expect, test, vi } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, startNode } from './support/real-node.ts';

const MB = 1_000_000;
afterEach(async () => {
  await closeAll();
  vi.restoreAllMocks();
  syncBuiltinESMExports();
});

test.each([
  { what: "heap and buffers exceed 80% of its container's limit", containerMb: 1_000, buffersMb: 500, heapMb: 300 },
  { what: "the heap exceeds 80% of V8's limit, without a container", containerMb: 0, buffersMb: 9_000, heapMb: 3_200 },
  { what: 'other memory fills a small container', containerMb: 200, buffersMb: 40, heapMb: 40, residentMb: 190 },
])('a node refuses appends while $what', async ({ containerMb, buffersMb, heapMb, residentMb = 0 }) => {
  const use = {
    ...v8.getHeapStatistics(),
    used_heap_size: 0,
    heap_size_limit: 4_000 * MB,
    external_memory: buffersMb * MB,
  };
  vi.spyOn(process, 'constrainedMemory').mockReturnValue(containerMb * MB);
  vi.spyOn(process.memoryUsage, 'rss').mockReturnValue(residentMb * MB);
  vi.spyOn(v8, 'getHeapStatistics').mockReturnValue(use);
  syncBuiltinESMExports();
  await startNode();
  await call('POST /v1/topics', { name: 't' });
  const appendAt = async (usedMb: number): Promise<unknown> => {
    use.used_heap_size = usedMb * MB;
    await sleep(6_000);
    return (await call('POST /v1/topics/t/records', { records: [{ value: 'a' }] })).json;
  };
  expect(await appendAt(heapMb - 1)).toMatchObject({ offset: 0 });
  expect(await appendAt(heapMb + 1)).toMatchObject({ code: 'OVERLOADED' });
  expect(await appendAt(heapMb - 1)).toMatchObject({ offset: 1 });
});
