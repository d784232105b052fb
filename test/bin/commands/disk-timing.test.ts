/** The commands that measure the disk. */
// @module-tag slow
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { logdrive, logdriveOk } from '../../support/command.ts';

const dir = mkdtempSync(join(tmpdir(), 'logdrive-commands-'));
afterAll(() => rmSync(dir, { recursive: true }));

test('bench fsync measures the disk for four sizes', async () => {
  const words = ['bench', 'fsync', '--data-dir', dir, '--duration', '50ms', '--output', 'json'];
  const rows = JSON.parse((await logdriveOk(words)).stdout.toString());
  expect(rows.map((row: { bytes: number }) => row.bytes)).toEqual([4096, 65536, 262144, 1048576]);
  for (const row of rows) expect(row.p99Ms).toBeGreaterThanOrEqual(row.p50Ms);
});

test('the doctor checks the parent directory before the first start of a node', async () => {
  const directory = join(dir, 'not/there/yet');
  // The findings depend on this machine, so exit code 1 is valid as well.
  const finished = await logdrive(['doctor', '--data-dir', directory, '--duration', '100ms', '--output', 'json']);
  expect(finished.stderr).toContain(`${directory} does not exist yet; checking ${dir} instead.`);
  expect(JSON.parse(finished.stdout.toString())).toMatchObject({ directory: dir });
  expect(existsSync(join(dir, 'not'))).toBe(false);
});
