/** Node.js takes the fast paths, and the codecs work without WebAssembly. */
import { execFileSync } from 'node:child_process';
import { buildSync } from 'esbuild';
import { expect, test } from 'vitest';
import { HANG_MS } from '../support/real-time.ts';

const contents = `import { fastPathsIn } from './test/protocol/support/fast-paths.ts';
  console.log(JSON.stringify(await fastPathsIn()));`;
const banner = { js: "const require = (await import('node:module')).createRequire(import.meta.url);" };
const options = { bundle: true, write: false, platform: 'node', format: 'esm' } as const;
const input = buildSync({ ...options, banner, stdin: { contents, resolveDir: '.' } }).outputFiles[0]!.text;

function fastPathsOf(...flags: string[]): unknown {
  const settings = { input, encoding: 'utf8', stdio: 'pipe', timeout: HANG_MS } as const;
  return JSON.parse(execFileSync(process.execPath, [...flags, '--input-type=module'], settings));
}

test('the codecs take their fast paths, and also work without WebAssembly', () => {
  expect(fastPathsOf()).toEqual({ isIntact: true, missing: [] });
  expect(fastPathsOf('--jitless')).toEqual({ isIntact: true, missing: ['WebAssembly'] });
});
