import { expect, test } from 'vitest';
import { joinSmallChunks } from '../../src/server/socket/join-chunks.ts';

test.each([
  [[], []],
  [[0, 0], []],
  [[3, 0, 2_047], [2_050]],
  [
    [1, 2, 2_048, 0, 3_000, 4, 2_048, 5, 6],
    [3, 2_048, 3_000, 4, 2_048, 11],
  ],
])('chunks of %j bytes are joined into %j, and large ones are not copied', (sizes: number[], expected: number[]) => {
  const chunks = sizes.map((size, at) => new Uint8Array(size).fill(at + 1));
  const joined = joinSmallChunks(chunks);
  expect(joined.map(({ length }) => length)).toEqual(expected);
  expect(Buffer.concat(joined).equals(Buffer.concat(chunks))).toBe(true);
  for (const chunk of chunks.filter(({ length }) => length >= 2_048)) expect(joined).toContain(chunk);
});

test('many neighbors in one buffer become one view, unlike those of another buffer at the next position', () => {
  const [page, other] = [new Uint8Array(20_000).fill(1), new Uint8Array(20_000).fill(2)];
  const neighbors = Array.from({ length: 100 }, (_, at) => page.subarray(100 * at, 100 * (at + 1)));
  const chunks = [new Uint8Array(5), ...neighbors, other.subarray(10_000, 10_100), page.subarray(15_000, 15_100)];
  const joined = joinSmallChunks(chunks);
  expect(joined.map(({ length }) => length)).toEqual([5, 10_000, 200]);
  expect(joined[1]!.buffer).toBe(page.buffer);
  expect(Buffer.concat(joined).equals(Buffer.concat(chunks))).toBe(true);
});
