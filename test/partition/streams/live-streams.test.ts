/** The history of jobs is evicted by the number of live streams, so too low a number lets it outgrow its share. */
import { expect, test } from 'vitest';
import { indexOf } from '../../../src/partition/streams/opening.ts';
import { crc32cPortable, encodeRecordBatch, MARKER_HEADER, patchBatch } from '../../../src/protocol/index.ts';
import { MemoryDisk } from '../../../storage/index.ts';

test('a stream that is deleted several times is subtracted once, and counts again when it is recreated', async () => {
  const disk = new MemoryDisk();
  await disk.makeDirectory('/log');
  const timers = { soon: (then: () => void) => setImmediate(then) };
  const index = await indexOf({ disk, directory: '/log', timers, span: 64, read: async () => undefined }, 0, () => [
    1, 2,
  ]);
  const counts = ['a', 'b', 'c', 'a delete', 'a delete', 'a delete', 'a'].map((text, offset) => {
    const [key, marker] = text.split(' ').map((word) => Buffer.from(word));
    const headers = marker === undefined ? [] : [{ key: MARKER_HEADER, value: marker }];
    const batch = encodeRecordBatch([{ key, value: new Uint8Array(0), headers }], { nowMs: 1, crc32c: crc32cPortable });
    patchBatch(batch, offset, 1);
    index.append(batch);
    return index.liveStreams;
  });
  expect(counts).toEqual([1, 2, 3, 2, 2, 2, 3]);
});
