/** A backup or restore that can do only a part of its work fails, unless its caller has chosen that part. */
// @module-tag slow
import { expect, test } from 'vitest';
import { failIfOmitted } from '../../../bin/cli/omissions.ts';
import type { Terminal } from '../../../bin/cli/terminal.ts';
import { sleep } from '../../../src/base/sleep.ts';
import { type Client, LogError, nodePlatform, utf8 } from '../../../src/client/index.ts';
import type { Rights } from '../../../src/protocol/index.ts';
import { intercepted } from '../mirror/support.ts';
import { AS_RESTORE, createJobs, Scene } from './support/scene.ts';
import { Site } from './support/site.ts';

const ALL = ['*'];
const BACKUP: Rights = { read: ALL, manage: ALL, work: ALL, names: ALL, monitor: true };

async function clientWith({ source, eu }: Scene, rights: Rights): Promise<Client> {
  await source.admin.setUser({ name: 'backup', ...rights });
  return eu.client({ auth: await source.admin.createToken('backup').then(({ token }) => ({ token })) });
}

test.each(['work', 'manage'] as const)('a backup without the permission %s fails, and names it', async (right) => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a']);
  await scene.source.admin.setRetention('orders', { settled: true });
  const client = await clientWith(scene, { ...BACKUP, [right]: [] });
  const refusal = { code: 'FORBIDDEN', message: expect.stringContaining(`permission \`${right}\``) };
  await expect(scene.save('all', { client })).rejects.toMatchObject(refusal);
  await expect(scene.save('one', { client, topics: ['orders'] })).rejects.toMatchObject(refusal);
  await scene.save('backup', { client: await clientWith(scene, BACKUP) });
});

test('a user that sees only some topics must name them', async () => {
  await using scene = await Scene.start();
  for (const name of ['mine', 'other']) await scene.source.admin.createTopic({ name });
  const client = await clientWith(scene, { read: ['mine'], manage: ['mine'] });
  await expect(scene.save('all', { client })).rejects.toThrow('--topic');
  expect(await scene.save('one', { client, topics: ['mine'] })).toMatchObject({ topics: [{ name: 'mine' }] });
});

test('a repository lacks the users only by choice, and so does its restore', async () => {
  await using site = await Site.start();
  const client = await clientWith(site.scene, BACKUP);
  await expect(site.save('a', {}, client)).rejects.toThrow('--without-users');
  expect(await site.save('b', { withoutUsers: true }, client)).toMatchObject({ users: undefined });
  await expect(site.restore()).rejects.toThrow('pass --without-users');
  expect(await site.restore({ withoutUsers: true })).toMatchObject({ topics: [{ name: 'log' }] });
});

test('a backup that may have missed a tombstone fails, and so does its continuation', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await source.admin.createTopic({ name: 'users', compaction: { tombstoneRetentionMs: 1_000 } });
  const users = source.topic('users', utf8);
  await users.append({ key: 'ann', value: 'saved' });
  let isOvertaken = false;
  // Compaction removes the records at offsets 0 and 1 after the backup has read the first.
  const client = intercepted(source, async (method, _, call) => {
    if (method !== 'readBatches') return await call();
    if (isOvertaken) return { ...((await call()) as object), batches: [] };
    isOvertaken = true;
    const read = (await call()) as object;
    await users.append({ key: 'ann', value: 'deleted' });
    await sleep(nodePlatform.timers, 1_100);
    return { ...read, nextOffset: 2, tail: 2 };
  });
  const refusal = { code: 'STALE_TOKEN', message: expect.stringContaining('Raise tombstoneRetentionMs') };
  await expect(scene.save('backup', { client })).rejects.toMatchObject(refusal);
  await expect(scene.save('backup', { client, resume: true })).rejects.toMatchObject(refusal);
});

test('a restore whose queue is refused restores the rest, and then fails', async () => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a']);
  await scene.save();
  const client = intercepted(scene.us.client(AS_RESTORE), (_, [operation], call) =>
    operation === 'createQueue' ? Promise.reject(new LogError('INVALID', 'No.')) : call(),
  );
  const terminal = { warn: (line: string) => void scene.lines.push(line) } as Terminal;
  const restoring = failIfOmitted({ terminal }, async (omit) => void (await scene.restore('backup', { client, omit })));
  await expect(restoring).rejects.toThrow('orders: queue mails was not restored. No.');
  expect(await scene.target.topic('orders').tail()).toMatchObject({ offset: 1 });
});
