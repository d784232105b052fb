import { readdirSync, readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { UNUSED_CALLS, UNUSED_METHODS } from '../../bin/build/console.ts';

const GZIP_BYTES_MAX = 129 * 1024;

test('all scripts and styles of the console take at most 129 KiB gzipped', () => {
  const sizes = ['app.js', 'app.css'].map((name) => gzipSync(readFileSync(`dist/console/${name}`)).length);
  expect(sizes[0]! + sizes[1]!).toBeLessThanOrEqual(GZIP_BYTES_MAX);
});

test('neither the console nor the methods that remain make a call that its bundle leaves out', () => {
  const call = new RegExp(`(admin\\.|this\\.|run\\w*\\([^)']*')(${UNUSED_CALLS})\\b`, 'g');
  const paths = readdirSync('src/console').map((name) => `src/console/${name}`);
  const sources = [...paths, 'src/client/deletion-preview.ts', 'src/client/admin.ts'].map((path) =>
    readFileSync(path, 'utf8').replaceAll(UNUSED_METHODS, ''),
  );
  expect(sources.flatMap((source) => source.match(call) ?? [])).toEqual([]);
});
