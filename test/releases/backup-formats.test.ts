/** Backup files of the formats that have no golden file can be restored. */
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { hasReleased, Released, type Version } from '../support/released.ts';
import { listOf, Scene } from '../tools/backup/support/scene.ts';
import { expectBasics, fillBasics } from './support/backup-data.ts';
import { startNode } from './support/stored-node.ts';

/** Saves a node with the command line of a release. @returns the format version of the file. */
async function saveAsReleased(version: Version, address: string, path: string): Promise<number> {
  const { executable } = await Released.build(version);
  await promisify(execFile)(process.execPath, [executable, 'snapshot', 'save', path, '-s', address]);
  return (await readFile(path)).readUInt32LE(8);
}

test.runIf(hasReleased).each([
  { format: 2, version: '0.2.0', settings: { compaction: {} } },
  { format: 3, version: '0.3.0', settings: { streams: true } },
] as const)('a file of format $format that $version wrote restores', async ({ format, version, settings }) => {
  await using scene = await Scene.start();
  await using node = await startNode(version);
  const { client, address } = node;
  // Delayed records would raise the format to 4.
  await fillBasics(client);
  await client.admin.createTopic({ name: 'prices', ...settings });
  const records = ['tea', 'milk', 'tea'].map((key, at) => ({ key, value: String(at) }));
  for (const record of records) await client.topic('prices', utf8).append(record);
  expect(await saveAsReleased(version, address, scene.pathOf('backup'))).toBe(format);
  await scene.restore();
  await expectBasics(scene.target);
  const prices = scene.target.topic('prices', utf8);
  expect(await scene.target.admin.describeTopic('prices')).toMatchObject(settings);
  expect((await prices.read()).records).toMatchObject(records);
  if (format >= 3)
    expect(await listOf(prices.stream('tea').read({ follow: false }))).toMatchObject([{ offset: 0 }, { offset: 2 }]);
  expect(await prices.append({ key: 'tea', value: '3' })).toMatchObject({ offset: 3 });
});
