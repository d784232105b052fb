/** Each supported version of Node.js takes the fast paths, and the codecs work without WebAssembly. */
import { execFileSync } from 'node:child_process';
import { buildSync } from 'esbuild';
import { expect, test } from 'vitest';
import { HANG_MS } from '../support/real-time.ts';
import { skipWithout } from '../support/tools.ts';

const contents = `import { fastPathsIn } from './test/protocol/support/fast-paths.ts';
  console.log(JSON.stringify(await fastPathsIn()));`;
const banner = { js: "const require = (await import('node:module')).createRequire(import.meta.url);" };
const options = { bundle: true, write: false, platform: 'node', format: 'esm' } as const;
const input = buildSync({ ...options, banner, stdin: { contents, resolveDir: '.' } }).outputFiles[0]!.text;

function fastPathsOf(program: string, ...flags: string[]): unknown {
  const settings = { input, encoding: 'utf8', stdio: 'pipe', timeout: HANG_MS } as const;
  return JSON.parse(execFileSync(program, [...flags, '--input-type=module'], settings));
}

test.for(['node20.19', 'node22.12', 'node24', 'node26'])('%s', (program, context) => {
  skipWithout(context, program);
  expect(fastPathsOf(program)).toEqual({ isIntact: true, missing: [] });
  expect(fastPathsOf(program, '--jitless')).toEqual({ isIntact: true, missing: ['WebAssembly'] });
});

test.for(['node22.12', 'node24', 'node26'])('on %s, process.nextTick() stays fast after idling', (program, context) => {
  skipWithout(context, program);
  const isSlow = (mode: string): boolean => {
    const words = ['--expose-gc', '--allow-natives-syntax', 'test/processes/support/idle-ticks.mjs', mode];
    const printed = execFileSync(program, words, { encoding: 'utf8', timeout: HANG_MS });
    return /DefineKeyedOwnPropertyInLiteral MEGAMORPHIC/.test(printed);
  };
  expect({ without: isSlow('plain'), with: isSlow('keep') }).toEqual({ without: true, with: false });
});
