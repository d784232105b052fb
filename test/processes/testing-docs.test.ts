/** Runs the examples of docs/testing.md with the built package. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';

const run = promisify(execFile);
const project = mkdtempSync(join(tmpdir(), 'logdrive-testing-'));
const document = readFileSync('docs/testing.md', 'utf8');

/** The first example after a heading. */
function exampleOf(heading: string): string {
  const code = document.split(`\n## ${heading}\n`)[1]?.split('\n```ts\n')[1]?.split('\n```\n')[0];
  if (code === undefined) throw new Error(`docs/testing.md has no example under "${heading}"`);
  return code;
}

beforeAll(() => {
  const installed = join(project, 'node_modules/logdrive');
  mkdirSync(installed, { recursive: true });
  // Copied, because vitest transforms every file outside of node_modules.
  for (const part of ['package.json', 'dist/lib']) {
    cpSync(part, join(installed, part), { recursive: true });
  }
  symlinkSync(resolve('node_modules'), join(installed, 'node_modules'));
  symlinkSync(resolve('node_modules/vitest'), join(project, 'node_modules/vitest'));
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
});
afterAll(() => rmSync(project, { recursive: true, force: true }));

async function expectPassed(program: string, words: readonly string[], count = 1): Promise<void> {
  // Test runners mark the processes of their tests and refuse to run within one.
  const { NODE_TEST_CONTEXT: _, VITEST: __, ...env } = process.env;
  const running = run(program, words, { cwd: project, env: { ...env, NO_COLOR: '1' } });
  const { stdout } = await running.catch((error: { readonly stdout: string }) => error);
  expect(stdout).toMatch(new RegExp(`Tests +${count} passed|^# pass ${count}$|^ℹ pass ${count}$`, 'm'));
}

describe('an example runs', () => {
  // The example for Jest works with vitest too. other-runtimes.long.test.ts runs it with Jest.
  test('with vitest, and the one for Jest', async () => {
    writeFileSync(join(project, 'order.test.ts'), exampleOf('vitest'));
    const globals = "import { afterEach, beforeEach, expect, test } from 'vitest';\n";
    writeFileSync(join(project, 'retention.test.ts'), `${globals}${exampleOf('Jest')}`);
    // The default limit of five seconds would race the machine.
    await expectPassed('node_modules/vitest/vitest.mjs', ['run', '--testTimeout=0', '--hookTimeout=0'], 2);
  });

  test('with node:test', async () => {
    writeFileSync(join(project, 'leader.test.mjs'), exampleOf('node:test'));
    await expectPassed(process.execPath, ['--test', 'leader.test.mjs']);
  });
});

describe('CommonJS', () => {
  test('tools without require() of ES modules get a client and a test broker that fit together', async () => {
    const program = `
      const { LogError, utf8 } = require('./client.cjs');
      const { testBroker } = require('./broker.cjs');
      (async () => {
        const broker = await testBroker();
        const client = broker.client();
        const missing = await client.topic('t').read().catch((error) => error);
        await client.admin.createTopic({ name: 't' });
        await client.topic('t', utf8).append({ value: 'v' });
        const { records } = await client.topic('t', utf8).read({ from: 'earliest' });
        await broker.stop();
        console.log(missing instanceof LogError, records[0].value);
      })();`;
    const { stdout } = await run(process.execPath, ['-e', program], { cwd: 'dist/commonjs' });
    expect(stdout).toBe('true v\n');
  });
});
