/** Backups of archived topics meet the command line and the nodes of 0.9.0. */
// @module-tag slow
import { rename } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { Archives, fill, recordsIn } from '../archive/support/copies.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { hasReleased, Released } from '../support/released.ts';
import { Scene } from '../tools/backup/support/scene.ts';
import { Region } from '../tools/mirror/support.ts';
import { startNode } from './support/backup-node.ts';

test.runIf(hasReleased)('0.9.0 takes the whole history of a plain backup, and refuses one that skips', async () => {
  new Archives();
  await using scene = await Scene.startOneCluster();
  await using eu = await Region.start();
  await eu.admin.createTopic({ name: 't', archive: { localMs: 1 } });
  await fill(eu.client, 6);
  const { client, address } = await startNode('0.9.0');
  const run = await (await Released.build('0.9.0')).commandLine();
  const [plain, file, repository] = [scene.pathOf('plain'), scene.pathOf('file'), scene.pathOf('repository/')];
  await logdriveOk(['snapshot', 'save', plain, '-s', eu.url]);
  for (const to of [file, repository]) await logdriveOk(['snapshot', 'save', to, '--skip-archived', '-s', eu.url]);
  const refusalOf = async (...words: string[]) => (await logdrive(['snapshot', ...words], { run })).stderr;
  expect(await refusalOf('restore', file, '-s', address)).toContain('version 8 is not supported');
  expect(await refusalOf('restore', repository, '-t', 't', '-s', address)).toContain('a newer version');
  expect(await refusalOf('save', repository, '-s', eu.url)).toContain('a newer version');
  await rename(file, `${file}.partial`);
  expect(await refusalOf('save', file, '--resume', '-s', eu.url)).toContain('start the backup again');
  for (const isReleased of [true, false]) {
    const { stderr } = await logdriveOk(['snapshot', 'restore', plain, '-s', address], isReleased ? { run } : {});
    expect(stderr.includes('t: the copy is not archived')).toBe(!isReleased);
    expect(await recordsIn(client)).toEqual(await recordsIn(eu.client));
    await client.admin.deleteTopic('t');
  }
});
