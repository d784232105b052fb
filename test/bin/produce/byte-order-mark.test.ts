import { expect, test } from 'vitest';
import { withoutByteOrderMark } from '../../../bin/commands/produce/byte-order-mark.ts';
import { UsageError } from '../../../src/base/usage-error.ts';

async function read(...chunks: readonly (readonly number[])[]): Promise<number[]> {
  const input = (async function* () {
    for (const chunk of chunks) yield Buffer.from(chunk);
  })();
  const bytes: number[] = [];
  for await (const chunk of withoutByteOrderMark(input)) bytes.push(...chunk);
  return bytes;
}

test('removes one UTF-8 mark, also if it is split into several chunks', async () => {
  expect(await read([0xef, 0xbb, 0xbf, 1, 2], [3])).toEqual([1, 2, 3]);
  expect(await read([0xef], [0xbb], [0xbf], [0xef, 0xbb, 0xbf])).toEqual([0xef, 0xbb, 0xbf]);
  expect(await read([0xef, 0xbb, 0xbf])).toEqual([]);
  expect(await read([1], [0xef, 0xbb, 0xbf])).toEqual([1, 0xef, 0xbb, 0xbf]);
});

test('does not change other bytes', async () => {
  for (const bytes of [[], [0xef], [0xff], [0xef, 0xbb], [0xef, 0xbb, 0xbe], [0, 0xff, 0xfe]]) {
    expect(await read(bytes)).toEqual(bytes);
  }
});

test('rejects UTF-16', async () => {
  await expect(read([0xff, 0xfe, 0x61, 0])).rejects.toThrow(UsageError);
  await expect(read([0xfe], [0xff, 0, 0x61])).rejects.toThrow(/UTF-16/);
});
