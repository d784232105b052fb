/** A worker of the previous release, and the results of steps that today's worker has stored. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import * as today from '../../src/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';

test.runIf(hasReleased)('it reads a Set, and fails instead of taking a bigint or NaN for an object', async () => {
  const previous: typeof today = await (await Released.build(PREVIOUS)).module('logdrive');
  const dataDir = mkdtempSync(join(tmpdir(), 'logdrive-steps-'));
  const broker = await today.createBroker({ dataDir, listen: '127.0.0.1:0', log: { level: 'silent' } });
  await broker.ready();
  const [client, old] = await Promise.all([today.connect(broker.url!), previous.connect(broker.url!)]);
  onTestFinished(async () => {
    await Promise.all([client.close(), old.close()]);
    await broker.stop();
    rmSync(dataDir, { recursive: true });
  });
  const results = [new Set([1]), 5n, Number.NaN];
  const queue = await client.queue<number>('orders');
  const jobs = await Promise.all(results.map((_, value) => queue.enqueue({ value })));
  let stored = 0;
  const first = queue.work(async (job) => {
    await job.step('charge', () => results[job.value]);
    stored += 1;
    await job.waitFor('deployed');
  });
  await eventually(() => stored >= results.length, { what: 'the steps are stored' });
  await first.drain();
  for (const { id } of jobs) await queue.answer(id, 'deployed', true);

  const failures: unknown[] = [];
  const options = { onFailed: (_: unknown, error: unknown) => failures.push(error) };
  const seen: unknown[] = [];
  const oldQueue = old.topic('orders', previous.json()).queue('orders');
  oldQueue.work(async (job) => void seen.push(await job.step('charge', () => 'again')), options);
  await eventually(() => seen.length + failures.length >= results.length, { what: 'each job was tried' });
  expect(seen).toEqual([new Set([1])]);
  for (const failure of failures) expect(String(failure)).toContain('needs a worker of logdrive 0.12.0');
});
