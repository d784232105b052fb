/** The two entry points of the client export the same names, and their types compile in a browser project. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { VERSION } from '../../src/base/version.ts';
import * as browser from '../../src/client/browser.ts';
import * as node from '../../src/client/index.ts';

const run = promisify(execFile);

test('the entry points for Node.js and for browsers export the same names, each with its own platform', () => {
  const { nodePlatform, ...inNode } = node;
  const { browserPlatform, ...inBrowser } = browser;
  expect(Object.keys(inNode)).toEqual(Object.keys(inBrowser));
  expect([nodePlatform.agent, browserPlatform.agent]).toEqual([
    `logdrive-client/${VERSION} node`,
    `logdrive-client/${VERSION} browser`,
  ]);
});

test.for([
  // What docs/reference/client/process.md requires of a browser.
  ['src/client/browser.ts', 'ES2024,ES2026.JSON'],
  ['dist/types/src/client/browser.d.ts', 'ES2022'],
] as const)('%s compiles in a page with %s, without the types of Node.js', { tags: 'slow' }, async ([file, lib]) => {
  const page = `--strict --target ES2022 --lib ${lib},DOM --module Preserve --moduleResolution bundler`.split(' ');
  const root = fileURLToPath(new URL('../../', import.meta.url));
  const options = ['--ignoreConfig', '--noEmit', '--allowImportingTsExtensions', '--types', '', ...page];
  const compiler = join(root, 'node_modules/.bin/tsc');
  const { stdout } = await run(compiler, [...options, file], { cwd: root });
  expect(stdout).toBe('');
});
