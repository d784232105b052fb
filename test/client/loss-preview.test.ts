/** The counts that the console and the command line show before records or jobs are given up. */
import { expect, test } from 'vitest';
import { parseLossless } from '../../src/base/json-text.ts';
import { selectJobs } from '../../src/client/admin/job-selection.ts';
import { previewCompaction, previewRetention } from '../../src/client/admin/loss-preview.ts';
import { Reject, utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

test('a lower retention counts the records beyond it, and the keys that lose their last value', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const now = { nowMs: 0 };
  const preview = async (name: string, next: Parameters<typeof previewRetention>[2]) =>
    await previewRetention(client, await client.admin.describeTopic(name), next, now);
  await client.admin.createTopic({ name: 'plain' });
  await client.admin.createTopic({ name: 'keyed', compaction: { minLagMs: 3_600_000 } });
  for (const name of ['plain', 'keyed']) {
    await client.topic(name, utf8).appendBatch([...'abaac'].map((key) => ({ key, value: '1' })));
  }
  now.nowMs = (await client.topic('keyed').read()).records[0]!.appendTime! + 60_000;
  expect((await preview('plain', { maxAgeMs: 1_000 })).lines).toEqual([expect.stringMatching(/^5 of 5 records/)]);
  expect(await preview('plain', { maxRecords: 5, maxAgeMs: 86_400_000, maxBytes: 1e9 })).toMatchObject({
    isHarmless: true,
  });
  expect((await preview('plain', { maxRecords: 2 })).lines).toEqual([expect.stringMatching(/^3 of 5 records/)]);
  expect((await preview('keyed', { maxRecords: 2 })).lines).toEqual([
    expect.stringMatching(/^3 of 5 records/),
    'They include the last value of 1 key.',
  ]);
  const keyed = await client.admin.describeTopic('keyed');
  expect(await previewCompaction(client, keyed, { minLagMs: 1_800_000 }, now)).toMatchObject({ isHarmless: true });
  expect((await previewCompaction(client, keyed, { minLagMs: null }, now)).lines[0]).toMatch(/^2 of 5 records/);
  expect(await previewCompaction(client, keyed, { minLagMs: null }, { ...now, signal: AbortSignal.abort() })).toEqual({
    lines: [expect.stringContaining('their number is unknown')],
    isHarmless: false,
  });
});

test('jobs are selected by their whole error, or by more ids than one request takes', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'calls', partitions: 2 });
  await admin.ensureQueue({ topic: 'calls', name: 'ring' });
  const long = 'x'.repeat(300);
  const errors = ['timeout', 'timeout', `${long}a`, `${long}b`, ...Array(1_001).fill('db lock timeout')];
  const calls = client.topic('calls', utf8);
  for (const partition of [0, 1]) {
    await calls.appendBatch(errors.filter((_, at) => at % 2 === partition).map((value) => ({ value, partition })));
  }
  const worker = calls
    .queue('ring')
    .work(({ value }) => Promise.reject(new Reject(value)), { onFailed: () => {}, concurrency: 500 });
  await broker.idle();
  await worker.drain();
  const select = (error: string) => selectJobs(admin, 'calls', 'ring', { state: 'dead', error }, 0);

  expect(await select(`${long}a`)).toMatchObject({ jobs: [], undecided: 2 });
  expect(await admin.dropJobs('calls', 'ring', { state: 'dead', error: `${long}a` })).toBe(1);
  expect(await admin.redriveQueue('calls', 'ring', { error: 'timeout' })).toBe(2);
  const { jobs } = await select('db lock timeout');
  expect(await admin.dropJobs('calls', 'ring', { state: 'dead', jobs: [] })).toBe(0);
  await expect(admin.dropJobs('calls', 'ring', { jobs: [jobs[0]!, 'no id'] })).rejects.toMatchObject({
    code: 'INVALID',
  });
  await expect(admin.dropJobs('calls', 'ring', { jobs, count: 1 })).rejects.toMatchObject({ code: 'INVALID' });
  expect(await admin.dropJobs('calls', 'ring', { state: 'dead', jobs: [jobs[0]!, ...jobs] })).toBe(1_001);
  expect(await Array.fromAsync(admin.listJobs('calls', 'ring'))).toHaveLength(3);
});

test('typed JSON keeps its numbers, or is refused', () => {
  expect(parseLossless('[12345678901234567891, 1.50, 1e3, -0.001, "1e999"]')).toEqual([
    12345678901234567891n,
    1.5,
    1_000,
    -0.001,
    '1e999',
  ]);
  for (const text of ['1e999', '[1e-999]', '0.12345678901234567891'])
    expect(() => parseLossless(text)).toThrow('would arrive as');
});
