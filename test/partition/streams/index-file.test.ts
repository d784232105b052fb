/** An index file whose blocks are intact, but not where they belong. */
import { expect, test } from 'vitest';
import { IndexFile, IndexFileWriter } from '../../../src/partition/streams/index-file.ts';
import type { HashSecret } from '../../../src/partition/streams/key-hash.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { asLegacyFile } from './support/legacy-file.ts';

const BLOCK = 4_096;
const ENTRIES = 3_000;
const OWN = '/own.streams';
const OTHER = '/other.streams';

/** Writes a file with one stream that has a record at every `step`th offset. */
async function write(disk: ModelDisk, path: string, secret: HashSecret, step: number): Promise<void> {
  const file = await disk.open(path, 'create');
  const writer = new IndexFileWriter(file, { from: 0, to: 10_000 }, secret, 1);
  for (let at = 0; at < ENTRIES; at += 1) writer.add(step, step, at * step);
  await writer.finish({ trims: [], creates: [] });
  await file.close();
}

async function offsetsIn(disk: ModelDisk): Promise<number[]> {
  const file = await IndexFile.open(disk, OWN);
  try {
    return (await file.find({ a: 1, b: 1 }, -1, ENTRIES)).map(({ offset }) => offset);
  } finally {
    await file.close();
  }
}

test('a misdirected write is detected, whether it was meant for the same file or another one', async () => {
  const disk = new ModelDisk();
  await write(disk, OWN, [1, 2], 1);
  await write(disk, OTHER, [3, 4], 2);
  expect(await offsetsIn(disk)).toHaveLength(ENTRIES);
  const intact = disk.peek(OWN).slice();
  for (const source of [intact, disk.peek(OTHER)]) {
    for (let from = 0; from < source.length; from += BLOCK) {
      for (let to = 0; to < intact.length; to += BLOCK) {
        if (source === intact && from === to) continue;
        const damaged = intact.slice();
        damaged.set(source.subarray(from, from + BLOCK), to);
        disk.damage(OWN, () => damaged);
        await expect(offsetsIn(disk), `byte ${from} at ${to}`).rejects.toMatchObject({ code: 'CORRUPT', file: OWN });
      }
    }
  }
});

test('a file of 0.3.0, which has no checksum table, is read', async () => {
  const disk = new ModelDisk();
  await write(disk, OWN, [1, 2], 1);
  disk.damage(OWN, (bytes) => asLegacyFile(bytes.subarray(0, 6 * BLOCK)));
  expect(await offsetsIn(disk)).toEqual(Array.from({ length: ENTRIES }, (_, at) => at));
});
