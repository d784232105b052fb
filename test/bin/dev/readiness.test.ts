// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { whyNotReady } from '../../../bin/commands/dev/readiness.ts';
import { createBroker } from '../../../src/index.ts';

test('a ready node is not reported as unresponsive, and a stopped one is', async (context) => {
  const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-readiness-'));
  context.onTestFinished(() => rm(dataDir, { recursive: true }));
  const broker = await createBroker({ dataDir, listen: '127.0.0.1:0', log: { level: 'silent' } });
  try {
    await broker.ready();
    expect(await whyNotReady(dataDir, undefined)).toBe('it has just become ready');
  } finally {
    await broker.stop();
  }
  expect(await whyNotReady(dataDir, undefined)).toContain('it does not respond');
});
