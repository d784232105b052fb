/** `logdrive queue`: settings, single jobs and dead letters. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { closeAll } from '../../server/support/closing.ts';
import { node, startNode } from '../../server/support/real-node.ts';
import { type Finished, logdrive, logdriveOk } from '../../support/command.ts';

beforeAll(async () => {
  await startNode();
  await logdriveOk(['topic', 'create', 'orders', '-s', node.httpUrl!]);
});

afterAll(closeAll);

const queue = (...words: readonly string[]): Promise<Finished> =>
  logdrive(['queue', ...words, '-s', node.httpUrl!, '--output', 'json']);

async function resultOf(...words: readonly string[]): Promise<Record<string, unknown>> {
  const { code, stdout, stderr } = await queue(...words);
  expect([code, stderr]).toEqual([0, expect.not.stringContaining('"code"')]);
  return JSON.parse(stdout.toString());
}

test('create finds a queue by the flags that are given, and set changes them', { tags: 'slow' }, async () => {
  const settings = { holdMs: 30_000, ratePerSecond: 50, perKey: 2, paused: null };
  expect(await resultOf('create', 'orders', 'crm', '--rate', '50', '--per-key', '2')).toMatchObject(settings);
  expect(await resultOf('create', 'orders', 'crm')).toMatchObject(settings);
  const { stderr } = await queue('create', 'orders', 'crm', '--rate', '20');
  expect(JSON.parse(stderr)).toMatchObject({ code: 'QUEUE_EXISTS', message: expect.stringContaining('ratePerSecond') });
  const changed = await resultOf('set', 'orders', 'crm', '--rate', 'none', '--hold', '5s', '--paused');
  expect(changed).toMatchObject({ ...settings, holdMs: 5_000, ratePerSecond: null, paused: true });
  expect(await resultOf('set', 'orders', 'crm', '--no-paused')).toMatchObject({ perKey: 2, paused: null });
});

test.each([
  [['set', 'orders', 'crm'], 'a setting to change is missing'],
  [['set', 'orders', 'crm', '--order', 'name'], "--order can only be key, not 'name'"],
  [['drop', 'orders', 'crm'], '--job or --state is missing'],
  [['jobs', 'orders', 'crm', '--state', 'lost'], '--state must be waiting, running, postponed, dead'],
])('%s is refused', async (words, message) => {
  const { code, stderr } = await queue(...words);
  expect([code, JSON.parse(stderr).message]).toEqual([2, expect.stringContaining(message)]);
});

test.each([
  ['queue ls orders --timeout 30d', "--timeout must be from 1ms to 1d, not '30d'"],
  ['queue work orders mails --job-timeout 0s -- true', "--job-timeout must be from 1ms to 1d, not '0s'"],
  ['consume orders --group mails --session 500ms', "--session must be from 1s to 1h, not '500ms'"],
  ['queue set orders mails --hold 500ms', "--hold must be from 1s to 1h, not '500ms'"],
  ['webhook orders mails http://127.0.0.1/ --response-timeout 6m', '--response-timeout must be from 1ms to 5m'],
  ['lock mails --session 2h -- true', "--session must be from 1s to 1h, not '2h'"],
])('"%s" is refused with the flag and its range', async (line, message) => {
  const { code, stderr } = await logdrive(line.split(' '), { env: { LOGDRIVE_SERVER: node.httpUrl! } });
  expect([code, stderr]).toEqual([2, expect.stringContaining(message)]);
});
