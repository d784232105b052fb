import { readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { CONSOLE_GZIP } from '../../src/server/http/console.ts';

const GZIP_BYTES_MAX = 250 * 1024;

test('all scripts and styles of the console take at most 250 KiB gzipped', () => {
  const sizes = ['app.js', 'app.css'].map(
    (name) => gzipSync(readFileSync(`dist/console/${name}`), CONSOLE_GZIP).length,
  );
  expect(sizes[0]! + sizes[1]!).toBeLessThanOrEqual(GZIP_BYTES_MAX);
});
