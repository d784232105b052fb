import { sep } from 'node:path';
import { expect, test } from 'vitest';
import { loadConfig } from '../../src/config/config.ts';
import { withAbsolutePaths } from '../../src/server/absolute-paths.ts';

const HERE = process.cwd().replaceAll(sep, '/');
const resolved = (flags: Readonly<Record<string, string>>) => withAbsolutePaths(loadConfig({ flags }).config);

test.each(['data', 'data/', './data', `${HERE}//data/.`])('the parent of the data directory %s is known', (path) => {
  expect(resolved({ 'data-dir': path }).dataDir).toBe(`${HERE}/data`);
});

test('`..` keeps the meaning that the system gives it after a link', () => {
  expect(resolved({ 'data-dir': 'link/../data' }).dataDir).toBe(sep === '/' ? `${HERE}/link/../data` : `${HERE}/data`);
});

test('certificates, which a node loads again, are resolved too', () => {
  expect(resolved({ 'tls-dir': 'tls' }).tls.dir).toBe(`${HERE}/tls`);
});
