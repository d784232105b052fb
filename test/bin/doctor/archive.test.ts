/** `doctor` and `archive cat` beside a real node whose archive is a folder. */
// @module-tag slow
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import type { Finding } from '../../../bin/commands/doctor/finding.ts';
import { configOf } from '../../../src/config/config.ts';
import { startServer } from '../../../src/server/index.ts';
import { MemoryLogger } from '../../server/support/world.ts';
import { MockBucket } from '../../stores/support/mock-bucket.ts';
import { logdrive, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const dir = mkdtempSync(join(tmpdir(), 'logdrive-doctor-'));
afterAll(() => rmSync(dir, { recursive: true }));

/** The findings about the archive. The others depend on this machine. */
async function doctor(dataDir: string, env: Record<string, string>, ...flags: string[]): Promise<string[]> {
  const words = ['doctor', '--data-dir', dataDir, '--duration', '100ms', '--timeout', '2m', '--output', 'json'];
  const findings: Finding[] = JSON.parse(String((await logdrive([...words, ...flags], { env })).stdout)).findings;
  return findings.flatMap(({ check, level, found }) => (check.startsWith('archive') ? `${level}: ${found}` : []));
}

test('the doctor probes a bucket with the settings of a node, and reports a refused deletion', async () => {
  const bucket = await MockBucket.start();
  const env = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret', LOGDRIVE_ARCHIVE__URL: 's3://acme/a/' };
  const check = (): Promise<string[]> => doctor(dir, env, '--archive-endpoint', bucket.endpoint);
  expect(await check()).toEqual(['ok: wrote, read, listed and deleted an object in s3://acme/a/doctor/']);
  expect(bucket.objects.size).toBe(0);
  bucket.rules = { lockMs: 3_600_000 };
  expect(await check()).toEqual([expect.stringMatching(/^failure: .*ObjectLocked/)]);
});

test('the doctor compares the claims with the members, and cat prints what consume prints', async () => {
  const [dataDir, url] = [join(dir, 'data'), join(dir, 'archive')];
  const check = (): Promise<string[]> => doctor(dataDir, {}, '--archive-url', url);
  expect([await check(), existsSync(url)]).toEqual([[`warning: ${url} does not exist`], false]);
  mkdirSync(url);
  const settings = { dataDir, listen: '127.0.0.1:0', peerListen: '127.0.0.1:0', bootstrap: true };
  const config = configOf({
    ...settings,
    archive: { url },
    wal: { segmentBytes: 65_536 },
    limits: { batchBytesMax: 65_536, recordBytesMax: 50_000 },
  });
  const node = await startServer(config, { logger: new MemoryLogger() });
  onTestFinished(() => node.stop());
  await node.ready();
  const run = async (line: string, stdin = ''): Promise<string> =>
    String((await logdriveOk([...line.split(' '), '-s', node.httpUrl!], { stdin })).stdout);
  expect((await check())[1]).toBe('ok: none is needed, because no topic is archived');
  expect(readdirSync(url)).toEqual([]);

  await run('topic create t --partitions 1 --archive-after 1ms');
  const records = [
    { key: 'k', value: '\u001b[2J', headers: { h: 'v' }, timestamp: 5 },
    { key: '', value: '', isNull: true },
    { value: '' },
    { keyBase64: '/w==', valueBase64: '/v8=' },
    { value: 'x'.repeat(40_000) },
  ];
  for (const _ of 'abcd') await run('produce t --json', records.map((record) => JSON.stringify(record)).join('\n'));
  const folder = join(url, await eventually(() => readdirSync(url)[0], { what: 'the folder of the cluster' }));
  const cat = async (flags: string): Promise<string> =>
    String((await logdriveOk(['archive', 'cat', folder, 't', '-n', '5', ...flags.split(' ')])).stdout);
  // The first segment may be sealed by age before the fifth record arrives.
  await eventually(async () => (await cat('-f %o')).includes('4'), { what: 'the upload of five records' });
  for (const flags of ['--json --nulls', '--json', '-f %o|%K|%k|%h|%T|%s'])
    expect(await cat(flags)).toBe(await run(`consume t -e -n 5 ${flags}`));

  expect(await check()).toEqual([expect.stringMatching(/^ok: wrote/), 'ok: every member has one']);
  expect(await doctor(dataDir, {})).toEqual(['warning: not checked']);
  const claim = readdirSync(folder).find((name) => name.startsWith('claim'))!;
  writeFileSync(join(folder, claim.replace(/-[0-9a-f]{16}-/, `-${'a'.repeat(16)}-`)), '[]');
  expect((await check())[1]).toBe('failure: another copy of n1 has used the store');
  renameSync(folder, join(dir, 'unmounted'));
  expect((await check())[1]).toBe('failure: none of n1');
  await node.stop();
  const { stdout } = await logdriveOk(['wal', 'verify', dataDir, '--output', 'json']);
  expect(String(stdout)).not.toContain('"unknown"');
});
