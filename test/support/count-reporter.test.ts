/** Runs vitest on a few generated files and checks the last line and the exit code. */
// @module-tag slow
import { execFile, spawnSync } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, expect, test } from 'vitest';

const VITEST = resolve('node_modules/vitest/vitest.mjs');
const REPORTER = resolve('test/support/count-reporter.ts');
const dirs: string[] = [];

afterEach(async () => {
  for (const dir of dirs.splice(0)) await rm(dir, { recursive: true });
});

async function run(
  files: Readonly<Record<string, string>>,
): Promise<{ lastLine: string; skips: string[]; code: number }> {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-count-'));
  dirs.push(dir);
  for (const [name, text] of Object.entries(files)) await writeFile(join(dir, name), text);
  const words = [VITEST, 'run', '--root', dir, '--globals', '--reporter', 'default', '--reporter', REPORTER];
  return new Promise((done) => {
    execFile(
      process.execPath,
      words,
      { cwd: dir, env: { ...process.env, VITEST: '', TEST_LIST_SKIPS: '1' } },
      (error, stdout) => {
        done({
          lastLine: stdout.trimEnd().split('\n').at(-1)!,
          skips: stdout.match(/^SKIPPED .*/gm) ?? [],
          code: Number(error?.code ?? 0),
        });
      },
    );
  });
}

test('counts passed and skipped tests', async () => {
  const files = { 'a.test.js': "test('one', () => {}); test.skip('two', () => {});" };
  expect(await run(files)).toEqual({
    lastLine: '1 passed, 0 failed, 1 skipped',
    skips: ['SKIPPED a.test.js > two'],
    code: 0,
  });
});

test('CI accepts a listed skip, but none for another reason, and none without a name', async () => {
  const { skips } = await run({
    'rolling-upgrade.long.test.ts':
      "test.for(['the machine is too busy', 'no history'])('a', (why, { skip }) => skip(why));",
  });
  const file = join(dirs[0]!, 'skips');
  const check = async (lines: string[], count: number) => {
    await writeFile(file, lines.join('\n'));
    return spawnSync('.ci/check-skips', [file, `${count}`], { encoding: 'utf8' });
  };
  expect(await check([], 0)).toMatchObject({ status: 0 });
  expect(await check(skips.slice(0, 1), 1)).toMatchObject({ status: 0 });
  expect(await check(skips.slice(0, 1), 2)).toMatchObject({ status: 1 });
  expect(await check(skips, 2)).toMatchObject({ status: 1, stdout: expect.stringContaining('a: no history') });
});

test('counts a failing test, a file that cannot be loaded, a failing hook and an unhandled rejection as failed', async () => {
  const files = {
    'good.test.js': "test('one', () => {}); test('two', () => { throw new Error('no'); });",
    'unloadable.test.js': "import './nowhere.js'; test('never', () => {});",
    'hook.test.js': "describe('s', () => { afterAll(() => { throw new Error('hook'); }); test('fine', () => {}); });",
    'stray.test.js':
      "test('fine', async () => { void Promise.reject(new Error('stray')); await new Promise(setImmediate); });",
  };
  expect(await run(files)).toEqual({ lastLine: '3 passed, 4 failed', skips: [], code: 1 });
});
