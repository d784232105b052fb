/** Backups and restores of the topics of a group that commits output. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { LogError, nodePlatform } from '../../../src/client/index.ts';
import { intercepted } from '../mirror/support.ts';
import { commit, createPipeline, positionIn, targetsIn } from '../pipelines.ts';
import { withoutJobs, withoutLeaders } from './support/outages.ts';
import { Scene } from './support/scene.ts';

const MOVED = 'invoices: group billing has moved in orders since the backup, so its output since then is missing.';
const RESET = 'stop the consumers and run: logdrive group reset billing -t orders';

test.each([
  { before: 1, after: 1, saved: [], advice: `${RESET} -p 0 --to 1$` },
  { before: 0, after: 1, saved: [], advice: `${RESET} -p 0 --to earliest$` },
  { before: 1, after: 1, saved: ['invoices'], advice: `lacks the positions in orders.* ${RESET} --to \\d{4}-.*Z$` },
  { before: 1, after: 0, saved: [], advice: undefined },
  { before: 1, after: 0, saved: ['invoices'], advice: undefined },
])('a restored target names its group after $before and $after commits, with $saved saved', async (row) => {
  await using scene = await Scene.startOneCluster();
  const { source } = scene;
  await createPipeline(source, ['invoices', 'mails']);
  if (row.before > 0) await commit(source);
  await sleep(10);
  // The clock of a test broker can run ahead.
  const { nowMs } = await source.admin.run('clusterTime', {});
  const env = { ...nodePlatform, clock: { ...nodePlatform.clock, nowMs: () => nowMs } };
  await scene.save('backup', { env, topics: row.saved });
  if (row.after > 0) await commit(source);
  await commit(source, { group: 'mailing', targets: ['mails'] });
  await source.admin.deleteTopic('invoices');
  await scene.restore('backup', { topics: ['invoices'] });
  const expected = row.advice === undefined ? [] : [expect.stringMatching(`^${MOVED}.*${row.advice}`)];
  expect(scene.lines.filter((line) => line.includes('has moved'))).toEqual(expected);
});

test('a whole pipeline goes back with its targets, and a restore that cannot check the groups says so', async () => {
  await using scene = await Scene.startOneCluster();
  const { source } = scene;
  await createPipeline(source);
  await commit(source);
  await scene.save();
  await commit(source);
  for (const topic of ['orders', 'invoices']) await source.admin.deleteTopic(topic);
  await sleep(1_000);
  await expect(source.admin.describeGroup('billing')).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });
  await scene.restore();
  expect([await positionIn(source), await targetsIn(source)]).toEqual([1, ['invoices']]);
  expect(scene.lines.join()).not.toContain('group');

  await source.admin.deleteTopic('invoices');
  const client = intercepted(scene.target, (_, [operation], call) =>
    operation === 'exportGroup' ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  await scene.restore('backup', { client, topics: ['invoices'] });
  expect(scene.lines).toContainEqual(expect.stringContaining('could not be checked, and may need a reset'));
});

test.each([
  { leaderless: 'invoices', before: 1, restored: 1 },
  { leaderless: 'invoices', before: 0, restored: 0 },
  { leaderless: 'mails', before: 1, restored: 2 },
])('--resume keeps positions behind their output if $leaderless has no leader ($before)', async (row) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createPipeline(source, ['invoices', 'mails']);
  await source.admin.ensureQueue({ topic: 'orders', name: 'mails', deadLetters: false });
  if (row.before > 0) await commit(source);
  await expect(scene.save('backup', { client: withoutJobs(source) })).rejects.toThrow('not complete');
  await commit(source);
  await scene.save('backup', { client: withoutLeaders(source, row.leaderless), resume: true });
  expect(scene.lines.join().includes('billing is saved with its earlier positions')).toBe(row.leaderless !== 'mails');
  await scene.restore();
  expect([await positionIn(target), await targetsIn(target)]).toEqual([row.restored, ['invoices']]);
  expect((await target.topic('invoices').tail()).offset).toBe(row.restored);
});
