/** The product falls back silently on a version of Node.js with other private fields. These tests notice that. */
import zlib from 'node:zlib';
import { expect, test } from 'vitest';
import { inflateIntoScratch, releaseOutput } from '../../src/protocol/zlib-internals.ts';
import { fastPathsIn } from './support/fast-paths.ts';

test('this runtime takes every fast path', async () => {
  expect(await fastPathsIn()).toEqual({ isIntact: true, missing: [] });
});

test('an engine with other fields is left alone', () => {
  const engine = Object.assign(zlib.createGunzip(), { _chunkSize: 0 });
  expect(inflateIntoScratch(() => engine, zlib.gzipSync('text'), { chunkSize: 100 })).toBeUndefined();
  const fields = { ...engine };
  expect(releaseOutput(engine)).toBe(false);
  expect({ ...engine }).toEqual(fields);
});
