import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

test.each([
  ['console', 'preact'],
  ['console', '@preact/signals'],
  ['lib', 'yargs'],
  ['commonjs', 'prom-client'],
])('the bundles in dist/%s come with the license of %s', (folder, name) => {
  const notices = readFileSync(`dist/${folder}/THIRD-PARTY-NOTICES.txt`, 'utf8');
  expect(notices).toContain(`===== ${name} `);
  expect(notices).toContain(readFileSync(`node_modules/${name}/LICENSE`, 'utf8').trim());
  expect(notices).not.toContain('===== esbuild ');
});
