/** The stages and verdicts of .ci/run, in a small repository whose `npm` runs what the test says. */
// @module-tag slow
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { getPriority, tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';

const TIERS = 'virtual gate waits its code\ncommands all waits its programs\nrandom advisory waits its seeds\n';
const NPM = `#!/bin/sh
[ "$1" = install ] && exit 0
echo "$TEST_STAGE" >> ../ran
echo '1 passed, 0 failed'
eval "$DURING"
`;
const SLOW = '// @module-tag slow\n';
const PRODUCT = [
  '/**\n * About a.\n */',
  'export function a(b: number): number {',
  '  // Why it doubles.',
  '  /* lazy */ return 2',
  '    * b;',
  '}',
  '/** About c. */',
  '',
].join('\n');
const FILES = {
  '.gitignore': 'dist\nnode_modules\n',
  '.ci/install-tools': '#!/bin/sh\n',
  'package.json': '{ "scripts": { "sim": "node test/sim/main.ts" } }',
  'vitest.config.ts': "import './test/setup.ts'; const FIRST = ['test/unit/slow.test.ts', 'test/unit/'];",
  'src/a.ts': PRODUCT,
  'src/text.ts': 'export const text = `\n// in a string\n`;\n',
  'docs/guide.md': 'before',
  'docs/other.md': 'before',
  'docs/recipes/one.md': 'before',
  'test/setup.ts': 'before',
  'test/unnamed.ts': 'before',
  'test/golden/log.hex': 'before',
  'test/sim/main.ts': 'before',
  'test/unit/fast.test.ts': "import './only-fast.ts'; // before",
  'test/unit/only-fast.ts': 'before',
  'test/unit/slow.test.ts': `${SLOW}import './fixture.ts'; // before`,
  'test/unit/fixture.ts': "import '../common.ts';\n// See docs/other.md.\nread(join(ROOT, 'test', 'golden', before));",
  'test/common.ts': 'before',
  'test/processes/run.test.ts': `import '../common.ts'; run('app.mjs', scripts['sim']); read(\`docs/recipes/\${before}.md\`);`,
  'test/processes/app.mjs': "read('node_modules/logdrive/docs/guide.md', before);",
  'test/house/openapi.test.ts': `${SLOW}before`,
  'test/python/test_client.py': 'before',
  'test/python/conftest.py': 'before',
  'test/kafka/driver.py': 'before',
  'bench/run.ts': 'before',
};

function repository(stages = TIERS) {
  const home = mkdtempSync(join(tmpdir(), 'logdrive-ci-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  const cwd = join(home, 'checkout');
  cpSync('.ci', join(cwd, '.ci'), { recursive: true });
  for (const name of ['amount', 'real-time', 'stage-inputs', 'stage-keys', 'stages', 'suite']) {
    cpSync(`test/support/${name}.ts`, join(cwd, `test/support/${name}.ts`));
  }
  // Not all of node_modules, because .ci/run deletes a cache there.
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(resolve('node_modules/.bin'), join(cwd, 'node_modules/.bin'));
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text, { mode: 0o755 });
  };
  const files = { ...FILES, '.ci/stages': stages, '../bin/npm': NPM, 'test/python/run.sh': NPM };
  for (const [path, text] of Object.entries(files)) write(path, text);
  const base = { PATH: process.env.PATH, HOME: home, TEST_TOOLS: home };
  const shell = (line: string) => execFileSync('sh', ['-c', line], { cwd, env: base });
  shell('git init -q 2>&1 && git add -A');
  const run = (words: string[], env = {}) => {
    write('../ran', '');
    const { status, stdout } = spawnSync('.ci/run', words, { cwd, env: { ...base, ...env }, encoding: 'utf8' });
    return { code: status, stdout, ran: readFileSync(join(home, 'ran'), 'utf8').match(/\S+/g) ?? [] };
  };
  const verdicts = (env = {}) =>
    run(['--status'], env)
      .stdout.match(/\bok\b|FAILED|no verdict/g)!
      .join();
  /** The stages that have no verdict while the file is changed. */
  const voidedBy = (path: string, from: string, to: string) => {
    const text = readFileSync(join(cwd, path), 'utf8');
    expect(text).toContain(from);
    write(path, text.replace(from, to));
    const stages = run(['--status']).stdout.match(/\S+(?= +no verdict)/g) ?? [];
    write(path, text);
    return stages.join(' ');
  };
  return { shell, run, verdicts, voidedBy };
}

const NONE = 'no verdict,no verdict,no verdict';

test('--resume runs only the stages without a pass, and other runs trust no record', () => {
  const { run, verdicts } = repository();
  expect(run([])).toMatchObject({ code: 0, ran: ['virtual'] });
  expect(run(['commands'], { DURING: 'exit 1' }).code).toBe(1);
  expect(verdicts()).toBe('ok,FAILED,no verdict');
  const status = expect.stringMatching(/virtual +\d+:\d\d +ok/);
  expect(run(['--status'])).toMatchObject({ code: 1, ran: [], stdout: status });
  expect(run(['--resume'])).toMatchObject({ code: 0, ran: ['commands', 'random'] });
  expect(run(['--resume'])).toMatchObject({ code: 0, ran: [], stdout: expect.stringMatching(/ 0 failed\n$/) });
  expect(run([]).ran).toEqual(['virtual']);
});

test('a release needs the result of a search, and keeps a failed one with its random seed', () => {
  const { run, verdicts } = repository();
  expect(run(['virtual', 'commands'], { DURING: '[ -z "$TEST_SEED" ]' }).code).toBe(0);
  expect(run(['--resume'], { DURING: 'exit 137' })).toMatchObject({ code: 1, ran: ['random'] });
  expect(run(['--status']).code, 'after a crashed runner').toBe(1);
  const DURING = 'echo began at $TEST_SEED; echo 0 passed, 1 failed; exit 1';
  const [, seed] = /began at (\d+)/.exec(run(['--resume'], { DURING }).stdout)!;
  expect(Number(seed)).toBeGreaterThanOrEqual(3_000_000);
  expect(verdicts()).toBe('ok,ok,FAILED');
  expect(run(['--status'])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(`FAILED with TEST_SEED=${seed}`),
  });
  expect(run(['--resume']).ran).toEqual([]);
  expect(run(['random'], { TEST_SEED: '7', DURING: '[ $TEST_SEED = 7 ]' }).code).toBe(0);
});

test('a verdict holds only for the files and settings that it tested', () => {
  const { run, verdicts, shell } = repository();
  run(['--all']);
  for (const [change, undo] of [
    ['mv src/a.ts ..', 'mv ../a.ts src'],
    ['touch "new file"', 'rm "new file"'],
    ['chmod -x src/a.ts', 'chmod +x src/a.ts'],
  ] as const) {
    shell(change);
    expect(verdicts(), change).toBe(NONE);
    shell(undo);
  }
  expect(verdicts({ TEST_SCALE: '1' })).toBe(NONE);
  shell('touch dist && git rm -q --cached src/a.ts');
  expect(verdicts()).toBe('ok,ok,ok');
});

test('an edit voids lint, types, fast, and only those other stages that it can affect', () => {
  const others = 'virtual commands sockets python';
  const rows = `lint types fast ${others}`.split(' ').map((stage) => `${stage} gate waits its tests\n`);
  const { run, voidedBy } = repository(rows.join(''));
  expect(run([]).code).toBe(0);
  for (const [rule, path, voided, from = 'before', to = 'after'] of [
    ['a slow test', 'test/unit/slow.test.ts', 'virtual'],
    ['a fast test', 'test/unit/fast.test.ts', ''],
    ['a test in Python', 'test/python/test_client.py', 'python'],
    ["Python's fixtures", 'test/python/conftest.py', 'python'],
    ['a program that ruff checks', 'test/kafka/driver.py', 'python'],
    ['a benchmark, which tests start from dist', 'bench/run.ts', others],
    ['a module of fast tests', 'test/unit/only-fast.ts', ''],
    ['an imported module', 'test/unit/fixture.ts', 'virtual'],
    ['a module that another one imports', 'test/common.ts', 'virtual commands'],
    ['a named program', 'test/processes/app.mjs', 'commands'],
    ['the program of a named npm script', 'test/sim/main.ts', 'commands'],
    ['a file in a named folder', 'test/golden/log.hex', 'virtual'],
    ['a named page', 'docs/guide.md', 'commands'],
    ['a page whose name is computed', 'docs/recipes/one.md', 'commands'],
    ['a page that only a comment names', 'docs/other.md', ''],
    ['a file that nothing names', 'test/unnamed.ts', others],
    ['a module of the configuration', 'test/setup.ts', others],
    ['the configuration', 'package.json', others, '{', '{ '],
    ['the scripts of the gate', '.ci/skips', others, '#', '##'],
    ['a type of the product', 'src/a.ts', others, 'b: number', 'b: 1'],
    ['code after a comment', 'src/a.ts', others, 'return 2', 'return 3'],
    ['code that begins with a star', 'src/a.ts', others, '* b', '* b * b'],
    ['a string that looks like a comment', 'src/text.ts', others, 'in a', 'inside a'],
    ['a line comment', 'src/a.ts', 'sockets', 'doubles.', 'doubles:\n  // for luck.'],
    ['a doc comment', 'src/a.ts', 'sockets', 'About a', 'All about a'],
  ] as const) {
    expect.soft(voidedBy(path, from, to), rule).toBe(`lint types fast ${voided}`.trim());
  }
});

test('an edit during a stage voids its verdict, even if it is undone', () => {
  const { run, verdicts } = repository();
  expect(run([], { DURING: 'cp src/a.ts ..; echo b > src/a.ts; cp ../a.ts src' }).stdout).toContain('void');
  expect(verdicts()).toBe(NONE);
  run(['--all'], { DURING: 'touch docs/guide.md' });
  expect(verdicts()).toBe('ok,no verdict,ok');
});

test('a computing stage runs at a low priority beside a waiting one, and a measuring stage runs after both', () => {
  const { run } = repository('scenarios gate measures a\nvirtual gate computes b\nsockets gate waits c\n');
  // Each stage ends only after two have begun, and the computing one ends last.
  const DURING = `until [ "$(wc -l < ../ran)" -ge 2 ]; do sleep 0.1; done
    [ $TEST_STAGE != virtual ] || { sleep 0.5; echo "virtual-ends-at-$(nice)" >> ../ran; exit 1; }`;
  const { code, stdout, ran } = run([], { DURING });
  expect(ran.slice(2)).toEqual(['virtual-ends-at-19', 'scenarios']);
  // Three of the passes are the checks of the installation.
  expect({ code, last: stdout.split('\n').at(-2) }).toEqual({ code: 1, last: '6 passed, 1 failed' });
});

test('the first stage ends before the others begin, and keeps its priority', () => {
  const { run } = repository('virtual gate computes a\nsockets gate first b\n');
  const DURING = '[ $TEST_STAGE != sockets ] || { sleep 0.5; echo "ends-at-$(nice)" >> ../ran; }';
  expect(run([], { DURING }).ran).toEqual(['sockets', `ends-at-${getPriority()}`, 'virtual']);
});

test('a skipped test fails its stage alone', () => {
  const { run, verdicts } = repository();
  const DURING = '[ $TEST_STAGE != virtual ] || echo "1 passed, 0 failed, 1 skipped"';
  expect(run(['--all'], { DURING }).code).toBe(1);
  expect(verdicts()).toBe('FAILED,ok,ok');
});
