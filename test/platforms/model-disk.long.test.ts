/** Repeats the tests of storage, and some seeds, with the rules of Windows in every model disk. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, test } from 'vitest';

async function outputOf(...words: readonly string[]): Promise<string> {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(VITEST|TEST_)/.test(name));
  const child = spawn('npm', ['run', '--silent', ...words], {
    env: { ...Object.fromEntries(inherited), TEST_DISK: 'windows' },
  });
  let text = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (more) => (text += more));
  const [code] = await once(child, 'close');
  expect(code, text).toBe(0);
  return text;
}

test('the tests of storage and of the stream index pass', async () => {
  const output = await outputOf('test:all', '--', '--project', 'virtual', 'test/storage', 'test/partition/streams');
  expect(output).toMatch(/^\d{3,} passed, 0 failed$/m);
});

test('seeds that pack segments pass', async () => {
  const output = await outputOf('sim', '--', '--with', 'packing', '--seeds', '60', '--minutes', '12');
  expect(output).toMatch(/[1-9]\d* seeds passed, 0 failed/);
});
