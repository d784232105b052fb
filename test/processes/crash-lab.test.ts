/**
 * A short run of the crash lab: a cluster of real processes and each kind of fault that needs no root. Longer runs,
 * with power cuts and full disks: `npm run crash-lab -- --minutes 10`.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runProgram } from './support/command-line.ts';

const GROUPS = 'kill,pause,partition,corruption';
const EPISODES = 1;
/** The lab has its own deadlines. One fault may wait two minutes for a compaction. */
const RUN_MS_MAX = 420_000;

test('no acknowledged record is lost, duplicated or reordered, and the cluster recovers by itself', {
  timeout: RUN_MS_MAX + 10_000,
}, async () => {
  const out = await mkdtemp(join(tmpdir(), 'logdrive-lab-report-'));
  try {
    const words = ['crash-lab', '--groups', GROUPS, '--episodes', String(EPISODES), '--seed', '11', '--out', out];
    const run = await runProgram(words, { timeoutMs: RUN_MS_MAX });
    expect(`${run.stdout}${run.stderr}`).toContain('verdict: every guarantee was kept');
    expect(run.code).toBe(0);
    const report = JSON.parse(await readFile(join(out, 'report.json'), 'utf8'));
    expect(report).toMatchObject({ episodes: EPISODES, anomalies: [], vacuous: [], failures: [], notRun: {} });
    expect(report.acked).toBeGreaterThanOrEqual(2_000);
    expect(Object.keys(report.events).sort()).toEqual(GROUPS.split(',').sort());
  } finally {
    await rm(out, { recursive: true, force: true });
  }
});
