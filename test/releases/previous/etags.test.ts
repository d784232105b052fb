/** @compat 0.12.0: its clients send versions as conditions, and its nodes omit the etag in lists and conflicts. */
import { expect, onTestFinished, test } from 'vitest';
import * as today from '../../../src/index.ts';
import { listOf } from '../../support/copies.ts';
import { hasReleased, Released } from '../../support/released.ts';

type Release = Pick<typeof today, 'connect' | 'createBroker' | 'utf8'>;

const previous = async (): Promise<Release> => await (await Released.build()).module('logdrive');

async function start(node: Release, { connect, utf8 }: Release) {
  const broker = await node.createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = await connect(broker.url!);
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'shows', streams: true });
  const shows = client.topic('shows', utf8);
  return { url: broker.url!, client, shows, show: shows.stream('a') };
}

test.runIf(hasReleased)('with a node of 0.12.0, every source of a version has its etag', async () => {
  const { client, shows, show } = await start(await previous(), today);
  const batch = [{ key: 'a', value: 'x' }];
  const etag = (await shows.appendBatch(batch, { ifVersions: { a: 'new' } })).etags!.a;
  expect(await listOf(client.admin.listStreams('shows'))).toMatchObject([{ etag }]);
  for (const call of [
    () => show.append('y', { ifVersion: 'new' }),
    () => show.appendBatch([], { ifVersion: 'new' }),
    () => show.close({ ifVersion: 'new' }),
    () => show.trim(1, { ifVersion: 'new' }),
    () => show.delete({ ifVersion: 'new' }),
    () => shows.appendBatch(batch, { ifVersions: { a: 'new' } }),
  ]) {
    await expect(call()).rejects.toMatchObject({ code: 'VERSION_CONFLICT', details: { etag } });
  }
  const reader = show.read({ follow: false });
  await listOf(reader);
  await show.append('y', { ifVersion: reader.etag });
});

test.runIf(hasReleased)("a client of 0.12.0 appends at a version, and resumes at today's cursor", async () => {
  const { url, shows, show } = await start(today, await previous());
  const first = await show.append('x');
  const client = await today.connect(url);
  onTestFinished(() => client.close());
  const join = (all: string, value: string): string => all + value;
  const from = await client.topic('shows', today.utf8).stream('a').fold(join, 'saved ');
  const second = await show.append('y', { ifVersion: first.offset as never });
  const third = await shows.appendBatch([{ key: 'a', value: 'z' }], { ifVersions: { a: second.offset as never } });
  expect((await show.fold(join, '', { from })).state).toBe('saved xyz');
  await expect(show.close({ ifVersion: first.offset as never })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await show.delete({ ifVersion: third.offset as never });
});
