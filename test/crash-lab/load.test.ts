import { expect, test } from 'vitest';
import { readThrough } from '../../src/tools/crash-lab/load.ts';

const offsetIn = (path: string): number => Number(/offset=(\d+)/.exec(path)![1]);

test('a replica is read up to its first tail, and a failed read is repeated at its offset', async () => {
  const offsets: number[] = [];
  const get = async (path: string): Promise<unknown> => {
    const offset = offsetIn(path);
    if (offsets.push(offset) === 2) throw new Error('this entry is damaged');
    return { nextOffset: offset + 10, tail: offset + 30 };
  };
  await readThrough({ id: 'n1', get }, 'lab', 30_000);
  expect(offsets).toEqual([0, 10, 10, 20]);
});

test("a replica is read at the level any, which returns the replica's own records", async () => {
  const paths: string[] = [];
  const get = async (path: string): Promise<unknown> => {
    paths.push(path);
    return { nextOffset: 10, tail: 10 };
  };
  await readThrough({ id: 'n1', get }, 'lab', 30_000);
  expect(paths).toEqual([expect.stringContaining('level=any')]);
});

test.each([
  ['never answers', () => new Promise(() => undefined)],
  ['returns no records', async () => ({ nextOffset: 10, tail: 30 })],
])('a node that %s fails the pass with its name and the offset', async (_, stall) => {
  const get = async (path: string): Promise<unknown> => (offsetIn(path) === 0 ? { nextOffset: 10, tail: 30 } : stall());
  await expect(readThrough({ id: 'n2', get }, 'lab', 50)).rejects.toThrow('the records of n2 from offset 10');
});
