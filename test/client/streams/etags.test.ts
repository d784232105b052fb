/** An entity tag names one record, although a restore gives the offsets of lost records to new ones. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, type Stream, utf8 } from '../../../src/client/index.ts';
import { Scene } from '../../tools/backup/support/scene.ts';

const CONFLICT = { code: 'VERSION_CONFLICT', outcome: 'none' };
const DAY_MS = 86_400_000;

const streamOf = (client: Client, name = 'show-1'): Stream<string> => client.topic('shows', utf8).stream(name);
const fold = (stream: Stream<string>) =>
  stream.fold((all: readonly string[], value) => [...all, value], [], { complete: false });

/** The backup lacks Ann's hold, and Bob's hold has its offset. The stream `quiet` has lost nothing. */
async function restored(scene: Scene) {
  await scene.source.admin.createTopic({ name: 'shows', streams: true });
  const quiet = await streamOf(scene.source, 'quiet').append('opened');
  const before = streamOf(scene.source);
  const opened = await before.append('opened', { ifVersion: (await fold(before)).etag });
  await scene.save();
  await before.append('held by ann', { ifVersion: opened.etag });
  const ann = await fold(before);
  await scene.restore();
  const client = scene.us.client();
  const show = streamOf(client);
  const bob = await show.append('held by bob', { ifVersion: opened.etag });
  expect(bob.offset).toBe(ann.version);
  return { client, show, opened, ann, bob, quiet };
}

test('the tag of a lost record is refused by every call, and that of its successor is accepted', async () => {
  await using scene = await Scene.start();
  const { client, show, ann, bob } = await restored(scene);
  const lost = { ifVersion: ann.etag };
  const refusal = {
    ...CONFLICT,
    details: { version: bob.offset, etag: bob.etag },
    message: expect.stringContaining('was lost'),
  };
  await expect(show.append('paid by ann', lost)).rejects.toMatchObject(refusal);
  await expect(show.appendBatch([], lost)).rejects.toMatchObject(refusal);
  await expect(show.close(lost)).rejects.toMatchObject(refusal);
  await expect(show.trim(2, lost)).rejects.toMatchObject(refusal);
  await expect(show.delete(lost)).rejects.toMatchObject(refusal);
  const batch = [{ key: 'show-1', value: 'paid by ann' }];
  const appending = client.topic('shows', utf8).appendBatch(batch, { ifVersions: { 'show-1': ann.etag } });
  await expect(appending).rejects.toMatchObject(refusal);
  expect(await fold(show)).toMatchObject({ state: ['opened', 'held by bob'], etag: bob.etag });
  expect(await show.info()).toMatchObject({ etag: bob.etag, isClosed: false });

  const paid = await show.append('paid by bob', { ifVersion: bob.etag });
  await show.trim(paid.offset! + 1, { ifVersion: paid.etag });
  expect((await fold(show)).etag).toBe(paid.etag);
  await show.close({ ifVersion: paid.etag });
  await show.delete({ ifVersion: (await show.info()).etag });
  expect([(await show.info()).etag, (await fold(show)).etag]).toEqual(['new', 'new']);
});

test('the tag of a surviving record holds, in one batch with a later record and a new stream', async () => {
  await using scene = await Scene.start();
  const { client, bob, quiet } = await restored(scene);
  const stream = streamOf(client, 'quiet');
  expect([(await fold(stream)).etag, (await stream.info()).etag]).toEqual([quiet.etag, quiet.etag]);
  const ifVersions = { 'show-1': bob.etag!, quiet: quiet.etag!, other: 'new' };
  const batch = Object.keys(ifVersions).map((key) => ({ key, value: 'moved' }));
  const { etags } = await client.topic('shows', utf8).appendBatch(batch, { ifVersions });
  const listed = await Array.fromAsync(client.admin.listStreams('shows'));
  expect(Object.fromEntries(listed.map((row) => [row.stream, row.etag]))).toEqual(etags);
  expect((await stream.info()).etag).toBe(etags!.quiet);
  expect((await fold(stream)).state).toEqual(['opened', 'moved']);
});

test('a reader and a list have the tag of each record, on both sides of the restore', async () => {
  await using scene = await Scene.start();
  const { client, show, opened, bob, quiet } = await restored(scene);
  const listed = await Array.fromAsync(client.admin.listStreams('shows'));
  expect(listed.map(({ etag }) => etag)).toEqual([bob.etag, quiet.etag]);
  for (const follow of [false, true]) {
    const reader = show.read({ follow });
    const etags = [reader.etag];
    for await (const _ of reader) if (etags.push(reader.etag) === 3) break;
    expect(etags).toEqual(['new', opened.etag, bob.etag]);
    expect(show.read({ from: reader.cursor }).etag).toBe(bob.etag);
  }
});

test('every call refuses a version as its condition, even the current one', async () => {
  await using scene = await Scene.startOneCluster();
  await scene.source.admin.createTopic({ name: 'shows', streams: true });
  const show = streamOf(scene.source);
  const ifVersion = (await show.append('opened')).offset as never;
  const batch = [{ key: show.name, value: 'x' }];
  for (const call of [
    () => show.append('x', { ifVersion }),
    () => show.appendBatch([], { ifVersion }),
    () => show.close({ ifVersion }),
    () => show.trim(1, { ifVersion }),
    () => show.delete({ ifVersion }),
    () => scene.source.topic('shows', utf8).appendBatch(batch, { ifVersions: { [show.name]: ifVersion } }),
  ]) {
    await expect(call()).rejects.toMatchObject({ code: 'INVALID', message: expect.stringContaining('Pass the etag') });
  }
});

test('a deletion with the tag of a lost record cancels no delayed record', async () => {
  await using scene = await Scene.start();
  const { show, ann, bob } = await restored(scene);
  await show.appendLater('expired', { afterMs: DAY_MS });
  await expect(show.delete({ ifVersion: ann.etag })).rejects.toMatchObject(CONFLICT);
  expect(await show.info()).toMatchObject({ isClosed: false });
  await show.delete({ ifVersion: bob.etag });
  expect(await show.info()).toMatchObject({ isDeleted: true });
});

test('the tag of a recreated topic is refused', async () => {
  await using scene = await Scene.startOneCluster();
  const { admin } = scene.source;
  const show = streamOf(scene.source);
  await admin.createTopic({ name: 'shows', streams: true });
  const old = await show.append('old');
  await admin.deleteTopic('shows');
  await admin.createTopic({ name: 'shows', streams: true });
  expect((await streamOf(scene.eu.client()).append('new')).offset).toBe(old.offset);
  await expect(show.append('late', { ifVersion: old.etag })).rejects.toMatchObject(CONFLICT);
  await expect(show.delete({ ifVersion: old.etag })).rejects.toMatchObject(CONFLICT);
  for (const ifVersion of ['0', '', '1-', '1-2-3', '"1-2"']) {
    await expect(show.append('late', { ifVersion })).rejects.toMatchObject({ code: 'INVALID' });
    await expect(show.close({ ifVersion })).rejects.toMatchObject({ code: 'INVALID' });
  }
});
