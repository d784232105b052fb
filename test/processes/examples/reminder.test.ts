/** docs/examples/reminder.mjs, with a process for each command. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { sqliteExample } from '../support/sqlite-example.ts';
import { TestCluster } from '../support/test-cluster.ts';

test('only an order that is committed and unpaid gets a reminder', async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'logdrive-reminder-'));
  onTestFinished(() => rmSync(cwd, { recursive: true, force: true }));
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  const { address } = cluster.nodes[0]!;
  await using client = await connect(address);
  writeFileSync(join(cwd, 'reminder.mjs'), sqliteExample('reminder.mjs').replace('30_000', '3_600_000'));
  const env = { ...process.env, LOGDRIVE_SERVER: address };
  const run = (...words: string[]) => promisify(execFile)(process.execPath, ['reminder.mjs', ...words], { cwd, env });
  const reminders = client.topic('order-reminders');
  const jobOf = (name: string) => client.admin.getJob('order-reminders', 'order-reminders', { name });

  await expect(run('place', 'seven')).rejects.toThrow('datatype mismatch');
  expect(await client.admin.listPrepared()).toEqual([]);
  for (const id of ['7', '8']) await run('place', id);
  await eventually(async () => (await reminders.tail()).offset === 2, { what: 'both reminders' });
  await expect(jobOf('order-seven')).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await run('pay', '7');
  expect((await jobOf('order-7')).state).toBe('dropped');

  const worker = run('work');
  onTestFinished(() => void worker.child.kill('SIGKILL'));
  await eventually(async () => (await jobOf('order-8')).state === 'postponed', { what: 'the delay' });
  await client.admin.runJob('order-reminders', 'order-reminders', (await jobOf('order-8')).job);
  await reminders.queue('order-reminders').result({ name: 'order-8' });
  worker.child.kill('SIGINT');
  expect((await worker).stdout).toBe('please pay for order 8\n');
});
