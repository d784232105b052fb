/** The WebAssembly that we ship is that of the `.wat` files. `UPDATE_WASM=1` writes it into the file beside each. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import loadWabt from 'wabt';
import { ROOT, readSources } from './sources.ts';

const FOLDERS = ['src', 'storage', 'bin'];
const CODE = /(?<=^const CODE = `\n)[^`]*/m;
const LINE = /.{1,116}/g;

const programs = FOLDERS.flatMap((folder) =>
  readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.wat'))
    .map((path) => `${folder}/${path.replaceAll('\\', '/').slice(0, -'.wat'.length)}`),
);

test('each file that compiles WebAssembly has its source beside it', () => {
  const compiling = readSources(FOLDERS).filter(({ text }) => text.includes('new WebAssembly.Module('));
  expect(compiling.map(({ path }) => path).sort()).toEqual(programs.map((program) => `${program}.ts`).sort());
});

test.each(programs)('%s.ts has the bytes of its .wat file', async (program) => {
  const path = join(ROOT, program);
  const module = (await loadWabt()).parseWat(program, readFileSync(`${path}.wat`, 'utf8'), { simd: true });
  module.validate();
  const code = Buffer.from(module.toBinary({}).buffer).toString('base64').match(LINE)!.join('\n');
  if (process.env.UPDATE_WASM === '1')
    writeFileSync(`${path}.ts`, readFileSync(`${path}.ts`, 'utf8').replace(CODE, code));
  expect(CODE.exec(readFileSync(`${path}.ts`, 'utf8'))?.[0], 'Run this test with UPDATE_WASM=1').toBe(code);
});
