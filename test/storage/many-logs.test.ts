/** What thousands of logs would otherwise allocate or hold at once. */
import { expect, test } from 'vitest';
import type { File, OpenMode } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { CLUSTER_ID, ManualTimers, nextEntries, openLog } from '../support/storage-fixture.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';

const GROUPS = Array.from({ length: 100 }, (_, at) => 100 + at);
const OPTIONS = { clusterId: CLUSTER_ID, timers: new ManualTimers(), onFlushed: () => undefined };

/** Records the large buffers of reads, and how many reads run at once. */
class ReadingDisk extends WrappedDisk {
  readonly buffers = new Set<ArrayBufferLike>();
  reading = 0;
  readingMax = 0;

  override async open(path: string, mode: OpenMode): Promise<File> {
    const disk = this;
    class ReadFile extends WrappedFile {
      override async read(position: number, into: Uint8Array): Promise<number> {
        if (into.buffer.byteLength >= 1024 * 1024) disk.buffers.add(into.buffer);
        disk.readingMax = Math.max(disk.readingMax, ++disk.reading);
        await new Promise(setImmediate);
        disk.reading -= 1;
        return super.read(position, into);
      }
    }
    return new ReadFile(await super.open(path, mode));
  }
}

test('logs recover and read a few at a time, and pass their buffers on', { tags: 'slow' }, async () => {
  const model = new ModelDisk();
  const before = await openLog(model);
  for (const group of GROUPS) {
    const log = await before.directory.openLog(group, OPTIONS);
    log.append(nextEntries(log, [{ payloadBytes: 100 }]));
  }
  expect(before.directory.backlog.bytes).toBeGreaterThan(0);
  await before.directory.close();
  expect(before.directory.backlog.bytes).toBe(0);

  const disk = new ReadingDisk(model);
  const { directory } = await openLog(disk);
  disk.buffers.clear();
  const logs = await Promise.all(GROUPS.map((group) => directory.openLog(group, OPTIONS)));
  expect(disk.buffers.size).toBeGreaterThan(0);
  expect(disk.buffers.size).toBeLessThan(GROUPS.length / 2);
  disk.readingMax = 0;
  expect((await Promise.all(logs.map((log) => log.read(1, 1024)))).flat()).toHaveLength(GROUPS.length);
  expect(disk.readingMax).toBe(32);
  await directory.close();
});
