/** `logdrive archive verify`, beside a running node. */
// @module-tag slow
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { parseName } from '../../storage/archive/index.ts';
import { Site } from '../contract/records/site.ts';
import { logdrive } from '../support/command.ts';
import { Archives, fill, idOf } from './support/copies.ts';

test('a copy of the folder that lacks a first object, a last object or a partition is found out', async () => {
  const url = mkdtempSync(join(tmpdir(), 'logdrive-verify-'));
  onTestFinished(() => rmSync(url, { recursive: true }));
  new Archives((clusterId) => new FolderStore(join(url, clusterId)));
  const { client, broker } = await Site.start();
  await client.admin.createTopic({ name: 't', partitions: 2, archive: {} });
  await fill(client, 4);
  await client.admin.setArchive('t', { isPaused: true });
  const clusterId = await idOf(client);
  const copy = join(url, 'copy', clusterId);
  cpSync(join(url, clusterId), copy, { recursive: true });
  const verify = async (...flags: string[]) => {
    const env = { LOGDRIVE_SERVER: broker.url! };
    const { code, stdout, stderr } = await logdrive(['archive', 'verify', copy, ...flags], { env });
    return [code, `${stdout}${stderr}`];
  };
  expect(await verify('--compare')).toEqual([0, expect.stringContaining('compared 2 partitions of the cluster')]);

  const objects = readdirSync(copy)
    .sort()
    .flatMap((name) => {
      const key = parseName(name);
      return key === undefined ? [] : [{ name, ...key }];
    });
  const [first, ...later] = objects.filter(({ groupId }) => groupId === objects[0]!.groupId);
  const kept = later.slice(0, -1);
  for (const { name } of objects.filter((object) => !kept.includes(object))) rmSync(join(copy, name));
  expect(await verify('--no-compare')).toEqual([0, expect.stringContaining('no gap')]);
  expect(await verify('--no-compare', '-s', broker.url!)).toEqual([2, expect.stringContaining('--server contradicts')]);
  const ranges = [`0 .* 0 to ${first!.nextOffset - 1},`, `0 .* ${later.at(-1)!.firstOffset} to `, '1 .* 0 to '];
  const lines = new RegExp(`^${ranges.map((range) => `partition ${range}.*\n`).join('')}.*3 problems`);
  expect(await verify()).toEqual([1, expect.stringMatching(lines)]);
  await client.admin.trim('t', first!.nextOffset, 0);
  expect(await verify('--compare')).toEqual([1, expect.stringContaining('2 problems')]);
});
