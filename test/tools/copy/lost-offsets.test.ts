/** Backups and mirrors of a topic that has skipped the offsets of lost records. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, nodePlatform, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { historyOf, LOSS_NUMBER_MIN, NEVER, TIMELINES_MAX, type Timeline } from '../../../src/protocol/index.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { logdriveOk } from '../../support/command.ts';
import { createCopy, EPOCH, listOf, openWriter } from '../../support/copies.ts';
import { skipOffsets } from '../../support/wide-gap.ts';
import { createJobs, Scene, work } from '../backup/support/scene.ts';
import { Site } from '../backup/support/site.ts';
import { copy, intercepted, Mirror, QUICK, Region, until } from '../mirror/support.ts';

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
const readFrom = (client: Client, offset: number) => client.topic('log').read({ from: { offset } });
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
  await scene.restore('old');
  const first = await append(target, 'e');
  await expect(readFrom(target, 4)).rejects.toMatchObject(forkedAt(2));
  await restore('newer');
  await scene.save('idle', { client: target });
  const second = await append(target, 'f');
  expect(second).toBeGreaterThan(first);
  // The reader of "e" has seen neither "c" nor "d", so it must not continue at offset 4.
  const refusal = await readFrom(target, first + 1).catch((error) => error);
  expect([refusal.code, refusal.details.resumeOffset]).toEqual(['STALE_TOKEN', undefined]);
  const summary = await scene.save('own', { client: target });
  expect(summary.topics).toMatchObject([{ lostRecords: 0, partitions: [{ earliest: 0, records: 5 }] }]);
  const saved = await recordsOf(target);
  await append(target, 'g');
  await restore('own');
  expect(await recordsOf(target)).toEqual(saved);
  expect(await append(target, 'h')).toBeGreaterThan(second + 2 ** 20);
  await expect(readFrom(target, second + 2)).rejects.toMatchObject(forkedAt(second + 1));
  expect(await lettersOf(target)).toBe('abcdfh');
  await restore('idle');
  await expect(readFrom(target, second + 1)).rejects.toMatchObject(forkedAt(4));
});

test.for(KINDS)('the backup of a %s partition that begins with lost offsets is not trimmed', async ([, settings]) => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', ...settings });
  await skipOffsets(scene.source, 'log');
  await append(scene.source, 'ab');
  await scene.save();
  await scene.restore();
  expect(await recordsOf(scene.target)).toEqual(await recordsOf(scene.source));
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
      await skipOffsets(source, 'log');
      await append(source, 'c');
    }
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await lettersOf(scene.target)).toBe('abc');
});

test('increments continue across the lost offsets', async () => {
  await using site = await Site.start();
  await site.save('a');
  await skipOffsets(site.scene.source, 'log');
  await site.save();
  for (const value of 'bc') expect((await site.save(value)).topics[0]).not.toHaveProperty('missedRecords');
  expect(await site.verified()).toEqual(['full', 'increment', 'increment', 'increment']);
  expect(await site.restored()).toEqual(['a', 'b', 'c']);
});

test('a queue is restored with its jobs on both sides of the lost offsets', async () => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a', 'b']);
  await skipOffsets(scene.source, 'orders');
  await scene.source.topic('orders', utf8).append({ value: 'c' });
  await scene.save();
  await scene.restore();
  await scene.target.topic('orders', utf8).append({ value: 'd' });
  expect((await scene.target.admin.describeQueue('orders', 'mails')).partitions).toMatchObject([{ lag: 4 }]);
  expect((await work(scene.target, 4)).sort()).toEqual(['a', 'b', 'c', 'd']);
});

test.for(KINDS)('a lagging mirror of a %s topic is promoted, and fails back', async ([, settings]) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'log', ...settings });
  await append(eu.client, 'ab');
  await copy(eu, us, ['log']);
  await append(eu.client, 'c');
  await us.promote();
  await append(us.client, 'de');
  await expect(readFrom(us.client, 3)).rejects.toMatchObject(forkedAt(2));
  await using refused = new Mirror(us, eu);
  const discarded = await refused.flags();
  await refused[Symbol.asyncDispose]();
  await copy(us, eu, ['log'], { discarded });
  expect(await recordsOf(eu.client)).toEqual(await recordsOf(us.client));
  await expect(readFrom(eu.client, 3)).rejects.toMatchObject(forkedAt(2));
  await eu.promote();
  await append(eu.client, 'f');
  expect(await lettersOf(eu.client)).toBe('abdef');
});

test.for(['continued', 'promoted'])('a copy that ends just after the lost offsets is %s', async (how) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'log' });
  await append(eu.client, 'a');
  const resumed = await skipOffsets(eu.client, 'log');
  await createCopy(eu.client, us.client, 'log');
  const writer = await openWriter(us.client, 'log');
  await writer.write((await eu.client.topic('log').readBatches()).batches[0]!.bytes);
  await writer.skipTo(resumed);
  await writer.settled();
  writer.close();
  await append(eu.client, 'b');
  await (how === 'promoted' ? us.promote() : copy(eu, us, ['log']));
  expect(await lettersOf(us.client)).toBe(how === 'promoted' ? 'a' : 'ab');
});

test('a copy that ends at the fork follows a trim up to the first new record', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'log' });
  await append(eu.client, 'a');
  await skipOffsets(eu.client, 'log');
  await copy(eu, us, ['log']);
  const first = await append(eu.client, 'b');
  await eu.admin.trim('log', first);
  await using _mirror = new Mirror(eu, us);
  await until('the trim', async () => (await us.client.topic('log').tail()).earliest === first);
  await until('the record', async () => (await us.values('log')).join() === 'b');
});

test.for([
  [[], '64 bits', true],
  [['--keep-offsets'], 'continue at the present offsets', false],
] as const)(
  'with the flags %j, a restore and a promotion say what becomes of the offsets',
  async ([flags, text, skips]) => {
    await using scene = await Scene.start();
    await using eu = await Region.start();
    await using us = await Region.start();
    await scene.source.admin.createTopic({ name: 'log' });
    await scene.save();
    const restore = await logdriveOk(['snapshot', 'restore', scene.pathOf('backup'), '-s', eu.url, ...flags]);
    const restored = await append(eu.client, 'a');
    await copy(eu, us, ['log']);
    const promotion = await logdriveOk(['mirror', 'promote', '--to', us.url, '-t', 'log', ...flags]);
    for (const { stderr } of [restore, promotion]) expect(stderr).toContain(text);
    expect([restored > 0, (await append(us.client, 'b')) > restored + 1]).toEqual([skips, skips]);
  },
);

test('a switch keeps the offsets, also in the partitions that an earlier loss has spared', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await createAfter(eu.client, [{ firstOffsets: [NEVER, 0], resumesAt: 2 ** 40 }], 2);
  await eu.append('log', 'a');
  await using _ = new Mirror(eu, us);
  const parts = { env: nodePlatform, intervals: QUICK, source: eu.client, target: us.client, topics: ['*'] };
  await switchOver({ ...parts, timeoutMs: 30_000, log: () => {}, warn: () => {} });
  const appended = [0, 1].map((partition) => us.client.topic('log', utf8).append({ value: 'b', partition }));
  expect(await Promise.all(appended)).toMatchObject([{ offset: 1 }, { offset: 2 ** 40 }]);
});

/** Creates the topic `log` with the timelines that accepted losses would have left. */
async function createAfter({ admin }: Client, losses: readonly Partial<Timeline>[], partitions: number): Promise<void> {
  const mirror = { source: 'lost', clusterId: 'lost', topicId: 900, epoch: 1 };
  const first = { clusterId: 'lost', number: 900, firstOffsets: [] };
  const timelines = [first, ...losses.map((loss, at) => ({ ...first, number: LOSS_NUMBER_MIN + at, ...loss }))];
  await admin.createTopic({ name: 'log', partitions, mirror, timelines });
  await admin.promoteTopic('log', { keepOffsets: true, forgetSource: true });
}

test('a later partition skips the offsets of every loss, whichever was accepted first', async () => {
  await using eu = await Region.start();
  const losses = [
    { firstOffsets: [0, NEVER], resumesAt: 2 ** 41 },
    { firstOffsets: [NEVER, 0], resumesAt: 2 ** 40 },
  ];
  await createAfter(eu.client, losses, 2);
  await eu.admin.setPartitions('log', 3);
  expect(await eu.client.topic('log', utf8).append({ value: 'a', partition: 2 })).toMatchObject({ offset: 2 ** 41 });
});

test('a backup keeps the records before lost offsets that are older than a full history', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await source.admin.createTopic({ name: 'log' });
  await append(source, 'a');
  await skipOffsets(source, 'log');
  await append(source, 'b');
  for (let count = 0; count < TIMELINES_MAX; count += 1) await skipOffsets(source, 'log');
  await scene.save();
  await scene.restore();
  expect(await lettersOf(scene.target)).toBe('ab');
});

test.for(KINDS)('a %s partition whose gap was committed without its batch is read and copied', async ([, settings]) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log', ...settings });
  await append(scene.source, 'a');
  const resumed = await skipOffsets(scene.source, 'log');
  await createCopy(scene.source, eu.client, 'log');
  const writer = await openWriter(eu.client, 'log');
  await writer.write((await scene.source.topic('log').readBatches()).batches[0]!.bytes);
  await writer.skipTo(resumed);
  await writer.settled();
  writer.close();
  await eu.admin.promoteTopic('log', { keepOffsets: true, forgetSource: true });
  expect(await listOf(eu.client.topic('log', utf8).subscribe({ from: { last: 1 }, to: 'tail' }))).toHaveLength(1);
  await scene.save('backup', { client: eu.client });
  await scene.restore();
  await using _ = new Mirror(eu, us);
  const parts = { env: nodePlatform, intervals: QUICK, source: eu.client, target: us.client, topics: ['*'] };
  await switchOver({ ...parts, timeoutMs: 30_000, log: () => {}, warn: () => {} });
  expect(await append(us.client, 'b')).toBe(resumed);
  await append(scene.target, 'c');
  expect([await lettersOf(us.client), await lettersOf(scene.target)]).toEqual(['ab', 'ac']);
});

test('streams that began among the lost records work after the promotion, and in its copies', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await using scene = await Scene.start();
  await eu.admin.createTopic({ name: 'log' });
  await append(eu.client, 'ab');
  const mirror = { source: 'eu', clusterId: 'eu', topicId: 900, epoch: EPOCH };
  const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
  await us.admin.createTopic({ name: 'log', streams: true, streamsFrom: [2], mirror, timelines });
  const writer = await openWriter(us.client, 'log');
  await writer.write((await eu.client.topic('log').readBatches()).batches[0]!.bytes);
  await writer.settled();
  writer.close();
  await us.admin.promoteTopic('log');
  expect((await us.admin.describeTopic('log')).partitions).toMatchObject([{ tail: 1, streamsFrom: 2 }]);
  await us.client.topic('log', utf8).stream('c').append('c', { ifVersion: 'new' });
  await scene.save('backup', { client: us.client });
  await scene.restore();
  await eu.admin.deleteTopic('log');
  await copy(us, eu, ['log']);
  for (const client of [us.client, eu.client, scene.target]) {
    expect(await lettersOf(client)).toBe('ac');
    const stream = client.topic('log', utf8).stream('c');
    expect((await stream.fold((all, value) => all + value, '')).state).toBe('c');
  }
});

/** Leaves the offsets up to this one without records, although no timeline calls them lost. */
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
  await admin.promoteTopic(topic, { keepOffsets: true, forgetSource: true });
}

test.for([5, 2 ** 40])('recovery points keep the records before a hole that ends at %i', async (end) => {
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

test('a queue is restored with its jobs on both sides of a hole before lost offsets', async () => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a', 'b']);
  await leaveHole(scene.source, 5, 'orders');
  await skipOffsets(scene.source, 'orders');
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
  await scene.restore('backup', { keepOffsets: true });
  const { offset } = await target.topic('orders', utf8).append({ value: 'b' });
  expect((await target.admin.describeGroup('audit')).partitions).toMatchObject([{ next: offset }]);
  expect(await work(target, 1)).toEqual(['b']);
});
