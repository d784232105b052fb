/** Starts every script of package.json, in a copy of the checkout, because some of them build or write files. */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { hasReleased } from '../support/released.ts';

const copy = mkdtempSync(join(tmpdir(), 'logdrive-scripts-'));

const TIMEOUT_MS = 300_000;
const SAMPLE = 'test/sample.test.ts';
const SAMPLE_TEXT = `
import { describe, test } from 'vitest';
import '../src/base/fifo.ts';
test('fast', () => void process.stderr.write('noise'));
test('slow', { tags: 'slow' }, () => {});
describe('group', { tags: 'slow' }, () => test('slow', () => {}));
`;

/** The arguments of each script, and what it prints. They run in this order. */
const RUNS: Readonly<Record<string, readonly [readonly string[], RegExp]>> = {
  postprepare: [[], /logdrive: building/],
  prepack: [[], /^$/],
  build: [[], /dist\/console/],
  start: [['--help'], /logdrive dev/],
  'client-package': [[], /^$/],
  test: [[SAMPLE], /^(?!.*(noise|skipped)).*test:all adds.*\n1 passed, 0 failed\n$/s],
  'test:slow': [[SAMPLE], /\n2 passed, 0 failed\n$/],
  'test:all': [[SAMPLE], /\n3 passed, 0 failed\n$/],
  'test:long': [['test/sample.long.test.ts'], /\n3 passed, 0 failed\n$/],
  format: [['src/base/fifo.ts'], /Checked 1 file/],
  proto: [[], / passed, 0 failed\n$/],
  sim: [['--seeds', '1', '--chaos-ms', '10'], /1 seeds passed, 0 failed/],
  bench: [['--help'], /npm run bench -- NAME/],
  'crash-lab': [['--help'], /logdrive crash-lab/],
  'rolling-upgrade': [
    ['1', '10', 'today'],
    /(client: \d+ calls, 0 failed.*){2}\n0 acknowledged values lost, 0 repeated/s,
  ],
  mutants: [['--only', 'dedupe-off'], /^dedupe-off: seed \d+: .*\n1 of 1 mutants found\n$/s],
};

/** Scripts that are started elsewhere, with the file that does it. */
const ELSEWHERE: Readonly<Record<string, string>> = {
  lint: '.ci/run',
  typecheck: '.ci/run',
  'main-job': 'test/processes/main-job.test.ts',
};

beforeAll(() => {
  // With the history, from which releases are built.
  execFileSync('git', ['clone', '--quiet', '--shared', '--no-checkout', '.', copy]);
  const files = execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard', '-z']);
  for (const file of files.toString().split('\0')) if (existsSync(file)) cpSync(file, join(copy, file));
  symlinkSync(resolve('node_modules'), join(copy, 'node_modules'));
  for (const file of [SAMPLE, 'test/sample.long.test.ts']) writeFileSync(join(copy, file), SAMPLE_TEXT);
});
afterAll(() => rmSync(copy, { recursive: true, force: true }));

test('every script is started by a test', () => {
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: object };
  expect(Object.keys({ ...RUNS, ...ELSEWHERE }).sort()).toEqual(Object.keys(scripts).sort());
  for (const [name, file] of Object.entries(ELSEWHERE)) expect(readFileSync(file, 'utf8')).toContain(name);
});

test.for(Object.entries(RUNS))('npm run %s', { timeout: TIMEOUT_MS }, ([name, [args, output]], { skip }) => {
  skip(name === 'rolling-upgrade' && !hasReleased, 'this clone has no history');
  const env = Object.fromEntries(Object.entries(process.env).filter(([key]) => !/^(VITEST|TEST_)/.test(key)));
  const words = ['run', '--silent', name, '--', ...args];
  const { status, stdout, stderr } = spawnSync('npm', words, { cwd: copy, env, encoding: 'utf8', timeout: TIMEOUT_MS });
  const printed = stripVTControlCharacters(stderr + stdout);
  expect(printed).toMatch(output);
  // Calls without retries fail if a second node stalls during a restart. See rolling-upgrade.long.test.ts.
  const hasFailedCalls = name === 'rolling-upgrade' && / calls, [1-9]\d* failed/.test(printed);
  expect(status, printed).toBe(hasFailedCalls ? 1 : 0);
});
