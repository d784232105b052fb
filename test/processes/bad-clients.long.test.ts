import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { checkResult } from '../../bench/result.ts';
import { bench, inDir } from '../bench/runner.ts';
import { MEASURED, TIMING } from '../support/measured.ts';

/** On a busy machine, the calm phase may miss the pauses that hit the next phase. */
const BUSY_MS = 2_000;

test('appends continue beside 200 clients that behave badly', { ...MEASURED, timeout: 180_000 }, async () => {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  const sizes = ['--clients', '200', '--seconds', '3', '--repeats', '1'];
  const { code, stdout, stderr } = await bench(['bad-clients', '--json', ...sizes, ...inDir(dir)]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  const [calm, disturbed] = checkResult(JSON.parse(stdout), 'stdout').figures;
  expect(disturbed!.median, TIMING).toBeLessThan(Math.max(BUSY_MS, 5 * calm!.median));
});
