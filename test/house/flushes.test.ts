/** Only storage/disk flushes folders, because Windows needs another kind of handle for that. */
import { expect, test } from 'vitest';
import { readSources } from './sources.ts';

test('outside storage/disk, node:fs flushes only a `file`, and syncFolder() flushes folders', () => {
  const flushes = readSources(['src', 'storage', 'bin'])
    .filter(({ path }) => !/^(storage\/disk|src\/tools\/crash-lab)\//.test(path))
    .filter(({ imports }) => imports.some((name) => name.startsWith('node:fs')))
    .flatMap(({ code }) => code.match(/[\w)]+\.(data)?sync\(|\bf(data)?sync(Sync)?\(/g) ?? []);
  expect(new Set(flushes)).toEqual(new Set(['file.sync(']));
});
