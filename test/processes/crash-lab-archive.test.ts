/** The crash lab with an archived topic. That topic doubles the clients, so the gate's run of the lab lacks it. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runProgram } from './support/command-line.ts';

/** The lab has its own deadlines. It may wait two minutes for a compaction, and as long for an eviction. */
const RUN_MS_MAX = 540_000;

test('every node serves the records that have left its disk between kills', {
  timeout: RUN_MS_MAX + 10_000,
}, async () => {
  const out = await mkdtemp(join(tmpdir(), 'logdrive-lab-report-'));
  onTestFinished(() => rm(out, { recursive: true, force: true }));
  const words = ['crash-lab', '--archive', '--groups', 'kill', '--episodes', '1', '--seed', '11', '--out', out];
  const run = await runProgram(words, { timeoutMs: RUN_MS_MAX });
  expect(`${run.stdout}${run.stderr}`).toContain('verdict: every guarantee was kept');
  expect(run.stderr).toMatch(/every node has read [1-9]\d* or more of \d+ records back from the archive/);
  expect(run.code).toBe(0);
});
