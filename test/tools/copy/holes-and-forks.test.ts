/** Backups and mirrors of a topic that has several timelines, or offsets without records. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { historyOf } from '../../../src/protocol/index.ts';
import { EPOCH, listOf, openWriter } from '../../support/copies.ts';
import { createJobs, Scene, work } from '../backup/support/scene.ts';
import { Site } from '../backup/support/site.ts';
import { copy, intercepted, Mirror, Region } from '../mirror/support.ts';

const KINDS: readonly (readonly [string, Omit<TopicSpec, 'name'>])[] = [
  ['plain', {}],
  ['compacted', { compaction: {} }],
  ['stream', { streams: true }],
];

/** Appends a record for each letter to the topic `log`. @returns the offset of the last one. */
async function append(client: Client, letters: string): Promise<number> {
  let offset = 0;
  for (const value of letters) offset = (await client.topic('log', utf8).append({ key: value, value })).offset!;
  return offset;
}

async function recordsOf(client: Client): Promise<readonly (readonly [number, string])[]> {
  const records = await listOf(client.topic('log', utf8).subscribe({ from: { offset: 0 }, to: 'tail' }));
  return records.map(({ offset, value }) => [offset, value]);
}

const lettersOf = async (client: Client): Promise<string> => (await recordsOf(client)).map(([, v]) => v).join('');
const cursorOf = async (client: Client): Promise<string> => (await client.topic('log').read()).cursor!;
const readFrom = (client: Client, cursor: string) => client.topic('log').read({ from: cursor });
const forkedAt = (resumeOffset: number) => ({ code: 'STALE_TOKEN', details: { resumeOffset } });

test.for(KINDS)('a %s topic is restored from an old backup, a newer one, and its own', async ([, settings]) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  const restore = async (name: string): Promise<void> => {
    await target.admin.deleteTopic('log');
    await scene.restore(name);
  };
  await source.admin.createTopic({ name: 'log', ...settings });
  await append(source, 'ab');
  await scene.save('old');
  await append(source, 'cd');
  await scene.save('newer');
  const ofSource = await cursorOf(source);
  await scene.restore('old');
  expect(await append(target, 'e')).toBe(2);
  await expect(readFrom(target, ofSource)).rejects.toMatchObject(forkedAt(2));
  const ofOld = await cursorOf(target);
  await restore('newer');
  expect(await append(target, 'f')).toBe(4);
  await expect(readFrom(target, ofOld)).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  const summary = await scene.save('own', { client: target });
  expect(summary.topics).toMatchObject([{ lostRecords: 0, partitions: [{ earliest: 0, records: 5 }] }]);
  const saved = await recordsOf(target);
  await append(target, 'g');
  const ofNewer = await cursorOf(target);
  await restore('own');
  expect(await recordsOf(target)).toEqual(saved);
  expect(await append(target, 'h')).toBe(5);
  await expect(readFrom(target, ofNewer)).rejects.toMatchObject(forkedAt(5));
  expect(await lettersOf(target)).toBe('abcdfh');
});

test('a backup whose plan lacks a timeline keeps the records before it', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await source.admin.createTopic({ name: 'log' });
  await append(source, 'ab');
  let isRestored = false;
  const client = intercepted(source, async (method, _, call) => {
    if (method === 'tail' && !isRestored) {
      isRestored = true;
      await leaveHole(source, 5);
      await append(source, 'c');
    }
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await lettersOf(scene.target)).toBe('abc');
});

test.for(KINDS)('a lagging mirror of a %s topic is promoted, and fails back', async ([, settings]) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'log', ...settings });
  await append(eu.client, 'ab');
  await copy(eu, us, ['log']);
  await append(eu.client, 'c');
  const lost = await cursorOf(eu.client);
  await us.promote();
  await append(us.client, 'de');
  await expect(readFrom(us.client, lost)).rejects.toMatchObject(forkedAt(2));
  await using refused = new Mirror(us, eu);
  const discarded = await refused.flags();
  await refused[Symbol.asyncDispose]();
  await copy(us, eu, ['log'], { discarded });
  expect(await recordsOf(eu.client)).toEqual(await recordsOf(us.client));
  await expect(readFrom(eu.client, lost)).rejects.toMatchObject(forkedAt(2));
  await eu.promote();
  await append(eu.client, 'f');
  expect(await lettersOf(eu.client)).toBe('abdef');
});

/** Leaves the offsets up to this one without records, and starts a timeline. */
async function leaveHole(client: Client, end: number, topic = 'log'): Promise<void> {
  const { admin } = client;
  const info = await admin.describeTopic(topic);
  const timelines = historyOf(info, (await admin.cluster()).clusterId!);
  const mirror = { source: 'elsewhere', clusterId: 'e'.repeat(32), topicId: info.id, epoch: EPOCH };
  await admin.setMirror(topic, mirror, { timelines, again: true });
  const writer = await openWriter(client, topic);
  await writer.skipTo(end);
  await writer.settled();
  writer.close();
  await admin.promoteTopic(topic, { forgetSource: true });
}

test.for([5, 2 ** 32])('recovery points keep the records before a hole that ends at %i', async (end) => {
  await using site = await Site.start();
  const { source, target } = site.scene;
  await append(source, 'ab');
  await leaveHole(source, end);
  await site.save();
  expect(await site.restored()).toEqual(['a', 'b']);
  await site.save('c');
  expect((await site.save('d')).topics).toMatchObject([{ lostRecords: 0, partitions: [{ earliest: 0, records: 4 }] }]);
  expect(await site.verified()).toEqual(['full', 'increment', 'increment']);
  expect(await site.restored()).toEqual(['a', 'b', 'c', 'd']);
  expect(await recordsOf(target)).toEqual(await recordsOf(source));
  await source.admin.trim('log', end + 1);
  await site.save('e');
  expect(await site.restored()).toEqual(['d', 'e']);
});

test('a queue is restored with its jobs on both sides of a hole', async () => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a', 'b']);
  await leaveHole(scene.source, 5, 'orders');
  await scene.source.topic('orders', utf8).append({ value: 'c' });
  await scene.save();
  await scene.restore();
  expect((await work(scene.target, 3)).sort()).toEqual(['a', 'b', 'c']);
});

test('a queue and a group that have passed a hole at the tail miss no record after a restore', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1);
  await leaveHole(source, 5, 'orders');
  await source.admin.savePositions('audit', [{ topic: 'orders', partition: 0, next: 5 }]);
  await scene.save();
  await scene.restore();
  const { offset } = await target.topic('orders', utf8).append({ value: 'b' });
  expect((await target.admin.describeGroup('audit')).partitions).toMatchObject([{ next: offset }]);
  expect(await work(target, 1)).toEqual(['b']);
});
