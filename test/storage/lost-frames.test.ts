/** Lost frame headers in a large part of a segment: they are restored, with small reads. */
// @module-tag slow
import { expect, test } from 'vitest';
import { DataDirectory, type File, type LogEvent, type OpenMode, type StorageError } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import {
  CLUSTER_ID,
  DATA_PATH,
  describeEntries,
  ManualTimers,
  nextEntries,
  openLog,
  readAll,
} from '../support/storage-fixture.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';

const MAGIC = Buffer.from([0x4c, 0x44, 0x46, 0xf1]);
const MIB = 1024 * 1024;

/** Records the size of each read. */
class WatchedDisk extends WrappedDisk {
  mostBytes = 0;

  override async open(path: string, mode: OpenMode): Promise<File> {
    const disk = this;
    return new (class extends WrappedFile {
      override read(position: number, into: Uint8Array): Promise<number> {
        disk.mostBytes = Math.max(disk.mostBytes, into.length);
        return super.read(position, into);
      }
    })(await super.open(path, mode));
  }
}

/** A log of four frames of 1.5 MB. The first `count` have lost their headers. */
async function withLostFrames(count: number): Promise<{ disk: WatchedDisk; texts: string[] }> {
  const disk = new ModelDisk();
  const { directory, log } = await openLog(disk, { segmentBytes: 64 * MIB });
  for (let flush = 0; flush < 4; flush++) {
    log.append(
      nextEntries(
        log,
        Array.from({ length: 15 }, () => ({ payloadBytes: 100_000, seed: 1 })),
      ),
    );
    await log.flush();
  }
  const texts = describeEntries(await readAll(log));
  await directory.close();
  const [path] = disk.files().filter((file) => file.endsWith('.segment'));
  disk.damage(path!, (bytes) => {
    const spoilt = Buffer.from(bytes);
    for (let left = count, at = 0; left > 0; left--) {
      at = spoilt.indexOf(MAGIC, at + 1);
      spoilt[at]! ^= 1;
    }
    return spoilt;
  });
  return { disk: new WatchedDisk(disk), texts };
}

test('the lost header of a large frame is restored without reading the whole frame into memory', async () => {
  const { disk, texts } = await withLostFrames(1);
  const events: LogEvent[] = [];
  const { directory, log } = await openLog(disk, { segmentBytes: 64 * MIB, observe: (event) => events.push(event) });
  expect([log.damage, events.map(({ kind }) => kind)]).toEqual([[], ['repaired']]);
  expect(disk.mostBytes).toBeLessThanOrEqual(MIB);
  expect(describeEntries(await readAll(log))).toEqual(texts);
  await directory.close();
});

test('several lost headers in a row are not restored, which is also found out in small reads', async () => {
  const { disk } = await withLostFrames(4);
  const { directory, log } = await openLog(disk, { segmentBytes: 64 * MIB });
  expect(log.damage).toMatchObject([{ firstIndex: 1, lastIndex: 60 }]);
  expect(disk.mostBytes).toBeLessThanOrEqual(MIB);
  await directory.close();
});

test('a restored header that does not read back ends the process', async () => {
  const { disk } = await withLostFrames(1);
  const open = disk.open.bind(disk);
  disk.open = async (path, mode) =>
    new (class extends WrappedFile {
      override async writeDurable(): Promise<void> {}
    })(await open(path, mode));
  const fatal: StorageError[] = [];
  const directory = await DataDirectory.open(disk, DATA_PATH, {
    nodeId: 'n1',
    randomBytes: (count) => new Uint8Array(count),
    onFatal: (error) => fatal.push(error),
  });
  const timers = new ManualTimers();
  const opening = directory.openLog(1, { timers, clusterId: CLUSTER_ID, segmentBytes: 64 * MIB, onFlushed: () => {} });
  await expect(opening).rejects.toMatchObject({ code: 'FLUSH_FAILED' });
  expect(fatal).toMatchObject([{ code: 'FLUSH_FAILED' }]);
  await directory.close();
});
