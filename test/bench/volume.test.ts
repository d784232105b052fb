/** The model of a cloud volume. Only lower bounds are checked, which hold after a stall of any length. */
// @module-tag slow
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Cleanup } from '../../bench/cleanup.ts';
import { buildVolume } from '../../bench/delays/volume.ts';
import { onPath } from '../../bench/peers/peers-dir.ts';

const WRITER = `
  const fs = require('node:fs');
  const { O_CREAT, O_WRONLY, O_DSYNC } = fs.constants;
  const [durable, buffered] = [fs.openSync('durable', O_CREAT | O_WRONLY | O_DSYNC), fs.openSync('buffered', 'w')];
  const time = (act) => { const begun = performance.now(); act(); return performance.now() - begun; };
  const half = Buffer.alloc(50_000);
  console.log(JSON.stringify({
    small: time(() => fs.writeSync(durable, Buffer.alloc(1), 0, 1, 0)),
    large: time(() => fs.writevSync(durable, [half, half], 0)),
    flushed: time(() => { fs.writevSync(buffered, [half, half], 0); fs.fdatasyncSync(buffered); }),
    bytes: fs.statSync('durable').size,
  }));
`;

const canBuild = process.platform === 'linux' && onPath('cc') !== undefined;

test.runIf(canBuild)('durable writes and flushes wait for the latency and the limits of the volume', async () => {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  const env = await buildVolume({ dir, cleanup: new Cleanup() }, { flushMs: 30, megabytesPerSecond: 1, iops: 50 });
  const took = JSON.parse(execFileSync(process.execPath, ['-e', WRITER], { cwd: dir, env, encoding: 'utf8' }));
  expect(took.bytes).toBe(100_000);
  expect(took.small).toBeGreaterThanOrEqual(30 + 20);
  expect(took.large).toBeGreaterThanOrEqual(30 + 100);
  expect(took.flushed).toBeGreaterThanOrEqual(30 + 20 + 100);
});
