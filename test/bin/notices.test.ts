import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

test.each([
  ['console', 'preact'],
  ['console', '@preact/signals'],
  ['lib', '@rgrove/parse-xml'],
  ['lib', 're2js'],
  ['lib', 'yargs'],
  ['browser', 'protobufjs'],
  ['commonjs', 'prom-client'],
  ['lib', 'protobufjs'],
  ['lib', 'ws'],
])('the bundles in dist/%s come with the license of %s', (folder, name) => {
  const notices = readFileSync(`dist/${folder}/THIRD-PARTY-NOTICES.txt`, 'utf8');
  expect(notices).toContain(`===== ${name} `);
  expect(notices).toContain(readFileSync(`node_modules/${name}/LICENSE`, 'utf8').trim());
  expect(notices).not.toContain('===== esbuild ');
});
