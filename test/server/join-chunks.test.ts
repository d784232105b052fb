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
