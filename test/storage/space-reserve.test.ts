/**
 * The reserve file provides space for operations that free more. These tests cover its size and the cost of filling it.
 */
import { expect, test } from 'vitest';
import { SpaceReserve } from '../../storage/disk/space-reserve.ts';
import { type File, MemoryDisk, type OpenMode } from '../../storage/index.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';

const MiB = 1024 * 1024;
const PATH = '/data/reserve';

/** Counts the bytes that a flush would have to write. */
class CountingDisk extends WrappedDisk {
  unflushedMax = 0;
  files = 0;

  override async open(path: string, mode: OpenMode): Promise<File> {
    this.files += 1;
    return new CountingFile(await super.open(path, mode), this);
  }
}

class CountingFile extends WrappedFile {
  readonly #disk: CountingDisk;
  #unflushed = 0;

  constructor(file: File, disk: CountingDisk) {
    super(file);
    this.#disk = disk;
  }

  override async write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    await super.write(position, chunks);
    this.#unflushed += chunks.reduce((sum, { length }) => sum + length, 0);
    this.#disk.unflushedMax = Math.max(this.#disk.unflushedMax, this.#unflushed);
  }

  override async flush(): Promise<void> {
    await super.flush();
    this.#unflushed = 0;
  }
}

async function made(capacityBytes: number, reserveBytes: number) {
  const disk = new CountingDisk(new MemoryDisk({ capacityBytes }));
  await disk.makeDirectory('/data');
  const size = async () => (await disk.stat(PATH))?.bytes;
  return { disk, reserve: new SpaceReserve(disk, '/data', reserveBytes), size };
}

test('it is filled once, in parts that hold up no other flush, and again after its release', async () => {
  const { disk, reserve, size } = await made(1_000 * MiB, 8 * MiB);
  expect([await reserve.ensure(), await size()]).toEqual([true, 8 * MiB]);
  expect(disk.unflushedMax).toBeLessThanOrEqual(MiB);
  expect([await reserve.ensure(), disk.files]).toEqual([true, 1]);
  expect([await reserve.release(), await size(), await reserve.release()]).toEqual([true, undefined, false]);
  expect([await reserve.ensure(), await size()]).toEqual([true, 8 * MiB]);
});

test('it uses at most 1% of a disk, and little of a nearly full one', async () => {
  const small = await made(200 * MiB, 8 * MiB);
  expect([await small.reserve.ensure(), await small.size()]).toEqual([true, 2 * MiB]);
  const full = await made(1_000 * MiB, 8 * MiB);
  full.disk.space = async () => ({ freeBytes: 10 * MiB, totalBytes: 1_000 * MiB });
  expect([await full.reserve.ensure(), await full.size()]).toEqual([true, MiB / 2]);
});
