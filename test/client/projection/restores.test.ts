/** A projection whose topic is restored from a backup. */
// @module-tag slow
import { DatabaseSync } from 'node:sqlite';
import { expect, test } from 'vitest';
import { type Client, sqlite, utf8 } from '../../../src/client/index.ts';
import { Scene } from '../../tools/backup/support/scene.ts';

test('a projection continues after a restore, unless it has handled lost records or partitions', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'chats' });
  const db = new DatabaseSync(':memory:');
  const textOf = (table: string): unknown =>
    db.prepare(`SELECT group_concat(value, '') AS text FROM ${table}`).get()!.text;
  async function catchUp(client: Client, group: string): Promise<unknown> {
    const options = { group, database: sqlite(db), setup: () => db.exec(`CREATE TABLE ${group} (value TEXT)`) };
    const projection = client.topic('chats', utf8).project(options, (records) => {
      for (const { value } of records) db.prepare(`INSERT INTO ${group} VALUES (?)`).run(value!);
    });
    await Promise.all([projection.done, projection.caughtUp().then(() => projection.drain())]);
    return textOf(group);
  }
  const append = (client: Client, value: string, partition = 0) =>
    client.topic('chats', utf8).append({ value, partition });
  await append(source, 'a');
  for (const group of ['kept', 'ahead', 'grown']) await catchUp(source, group);
  await scene.save();
  await source.admin.setPartitions('chats', 2);
  await append(source, 'g', 1);
  await catchUp(source, 'grown');
  await append(source, 'b');
  await catchUp(source, 'ahead');
  db.exec("DELETE FROM logdrive_cursors WHERE projection = 'ahead' AND part = 1");
  await scene.restore();

  const stale = { code: 'STALE_TOKEN', message: expect.stringContaining('Rebuild it') };
  await expect(catchUp(target, 'ahead')).rejects.toMatchObject(stale);
  expect((await append(target, 'c')).offset).toBe(1);
  for (const group of ['ahead', 'grown']) await expect(catchUp(target, group)).rejects.toMatchObject(stale);
  expect([textOf('ahead'), textOf('grown')]).toEqual([expect.stringMatching(/^a(bg|gb)$/), 'ag']);
  expect([await catchUp(target, 'kept'), await catchUp(target, 'rebuilt')]).toEqual(['ac', 'ac']);
  await append(target, 'd');
  expect(await catchUp(target, 'kept')).toBe('acd');
});
