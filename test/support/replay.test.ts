/** Runs tests of a three-node cluster and of an HTTP server several times, and compares their timers. */
// @module-tag slow
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';

const FILES = ['test/client/groups/without-majority.test.ts', 'test/server/token-renewal.test.ts'];

async function traceOf(variables: Readonly<Record<string, string>>): Promise<string[]> {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-trace-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  const env = { PATH: process.env.PATH, TEST_SUITE: 'all', TEST_TRACE: join(dir, 'trace'), ...variables };
  await promisify(execFile)(process.execPath, ['node_modules/vitest/vitest.mjs', 'run', '--maxWorkers=1', ...FILES], {
    env,
  });
  return (await readFile(env.TEST_TRACE, 'utf8')).trimEnd().split('\n').sort();
}

test('a seed fires the same timers with and without stalls, and another seed does not', async () => {
  const trace = await traceOf({ TEST_SEED: '7' });
  expect(await traceOf({ TEST_SEED: '7', TEST_STALL_MS: '300' })).toEqual(trace);
  expect(await traceOf({ TEST_SEED: '8' })).not.toEqual(trace);
});
