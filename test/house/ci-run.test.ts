/** The verdicts of .ci/run, in a small repository whose `npm` runs what the test says. */
// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

const STAGES = 'code gate no its code\nmanual all yes its pages\nluck advisory no its seeds\n';
const NPM = `#!/bin/sh
[ "$1" = install ] && exit 0
echo "$TEST_STAGE" >> ../ran
echo '1 passed, 0 failed'
eval "$DURING"
`;

function repository() {
  const home = mkdtempSync(join(tmpdir(), 'logdrive-ci-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  const cwd = join(home, 'checkout');
  cpSync('.ci', join(cwd, '.ci'), { recursive: true });
  mkdirSync(join(home, 'bin'));
  writeFileSync(join(home, 'bin/npm'), NPM, { mode: 0o755 });
  writeFileSync(join(cwd, '.ci/install-tools'), '#!/bin/sh\n');
  writeFileSync(join(cwd, '.ci/stages'), STAGES);
  const base = { PATH: process.env.PATH, HOME: home, TEST_TOOLS: home, TEST_NODE: 'node' };
  const shell = (line: string) => execFileSync('sh', ['-c', line], { cwd, env: base });
  shell('git init -q 2>&1 && echo a > a.ts && echo a > a.md && echo dist > .gitignore && git add -A');
  const run = (words: string[], env = {}) => {
    writeFileSync(join(home, 'ran'), '');
    const { status, stdout } = spawnSync('.ci/run', words, { cwd, env: { ...base, ...env }, encoding: 'utf8' });
    return { code: status, stdout, ran: readFileSync(join(home, 'ran'), 'utf8').match(/\S+/g) ?? [] };
  };
  const verdicts = (env = {}) =>
    run(['--status'], env)
      .stdout.match(/\bok\b|FAILED|no verdict/g)!
      .join();
  return { shell, run, verdicts };
}

const NONE = 'no verdict,no verdict,no verdict';

test('--resume runs only the stages without a pass, and other runs trust no record', () => {
  const { run, verdicts } = repository();
  expect(run([])).toMatchObject({ code: 0, ran: ['code'] });
  expect(run(['manual'], { DURING: 'exit 1' }).code).toBe(1);
  expect(verdicts()).toBe('ok,FAILED,no verdict');
  expect(run(['--status'])).toMatchObject({ code: 1, ran: [], stdout: expect.stringMatching(/code +\d+:\d\d +ok/) });
  expect(run(['--resume'])).toMatchObject({ code: 0, ran: ['manual', 'luck'] });
  expect(run(['--resume'])).toMatchObject({ code: 0, ran: [], stdout: expect.stringMatching(/ 0 failed\n$/) });
  expect(run([]).ran).toEqual(['code']);
  expect(run(['--all'], { DURING: '[ $TEST_STAGE != luck ]' }).ran).toEqual(['code', 'manual', 'luck']);
  expect(verdicts()).toBe('ok,ok,FAILED');
  expect(run(['--status']).code).toBe(0);
});

test('a verdict holds only for the files and settings that it tested', () => {
  const { run, verdicts, shell } = repository();
  run(['--all']);
  for (const [change, undo] of [
    ['echo b > a.ts', 'echo a > a.ts'],
    ['rm a.ts', 'echo a > a.ts'],
    ['touch "new file"', 'rm "new file"'],
    ['chmod +x a.ts', 'chmod -x a.ts'],
  ] as const) {
    shell(change);
    expect(verdicts(), change).toBe(NONE);
    shell(undo);
  }
  expect(verdicts({ TEST_SCALE: '1' })).toBe(NONE);
  expect(verdicts({ TEST_NODE: 'node24' })).toBe(NONE);
  shell('touch dist && git rm -q --cached a.ts');
  expect(verdicts()).toBe('ok,ok,ok');
  shell('echo b > a.md');
  expect(verdicts()).toBe('ok,no verdict,ok');
});

test('an edit during a stage voids its verdict, even if it is undone', () => {
  const { run, verdicts } = repository();
  expect(run([], { DURING: 'echo b > a.ts; echo a > a.ts' }).stdout).toContain('void');
  expect(verdicts()).toBe(NONE);
  run(['--all'], { DURING: 'touch a.md' });
  expect(verdicts()).toBe('ok,no verdict,ok');
});

test('a skipped test fails its stage alone', () => {
  const { run, verdicts } = repository();
  const DURING = '[ $TEST_STAGE != code ] || echo "1 passed, 0 failed, 1 skipped"';
  expect(run(['--all'], { DURING }).code).toBe(1);
  expect(verdicts()).toBe('FAILED,ok,ok');
});
