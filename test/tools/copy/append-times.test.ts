/** A time selects the same records in a copy as in its source, or the read is refused. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { createBroker } from '../../../src/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { CopyWriter } from '../../../src/tools/copy/copy-writer.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import { logdriveOk } from '../../support/command.ts';
import { copyTopic, openWriter } from '../../support/copies.ts';
import { hasReleased, Released } from '../../support/released.ts';
import { AS_RESTORE, DAY_MS, Scene } from '../backup/support/scene.ts';
import { copy, listOf, Region, until } from '../mirror/support.ts';

const GOLDEN = new URL('../../golden/backup/backup.v9.hex', import.meta.url);
const SLOW = { tags: 'slow' };
const NODE = { listen: '127.0.0.1:0', log: { level: 'silent' } } as const;
const REFUSAL = { code: 'INVALID', message: expect.stringContaining('without the append times') };

/** Appends each value at another time. @returns the times. */
async function appendApart(client: Client, values: readonly string[], topic = 'log'): Promise<readonly number[]> {
  const times: number[] = [];
  for (const value of values) {
    await sleep(50);
    times.push((await client.topic(topic, utf8).append({ value })).timestamp);
  }
  await sleep(50);
  return times;
}

async function timesIn(client: Client): Promise<readonly (number | undefined)[]> {
  const records = await listOf(client.topic('log').subscribe({ from: 'earliest', to: 'tail' }));
  return records.map(({ appendTime }) => appendTime);
}

/** The four ways to read by a time. Each gives the values from that time on, or before it. */
function readsAt(client: Client, timestamp: number): readonly (() => Promise<string>)[] {
  const topic = client.topic('log', utf8);
  const joined = (records: readonly { readonly value: string }[]): string => records.map(({ value }) => value).join('');
  return [
    async () => joined((await topic.read({ from: { timestamp } })).records),
    async () => joined(await listOf(topic.subscribe({ from: { timestamp }, to: 'tail' }))),
    async () => joined((await topic.read({ from: 'earliest', to: { timestamp } })).records),
    async () => joined(await listOf(topic.subscribe({ from: 'earliest', to: { timestamp } }))),
  ];
}

async function expectSplit(client: Client, timestamp: number, before: string, since: string): Promise<void> {
  expect(await Promise.all(readsAt(client, timestamp).map((read) => read()))).toEqual([since, since, before, before]);
}

async function expectRefused(client: Client, timestamp: number): Promise<void> {
  for (const read of readsAt(client, timestamp)) await expect(read()).rejects.toMatchObject(REFUSAL);
}

function versionOf(file: Uint8Array): number {
  return Buffer.from(file).readUInt32LE(8);
}

test('a restore keeps the times, and so does a restore of the restored topic', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log' });
  const times = [...(await appendApart(scene.source, ['a', 'b', 'c']))];
  await scene.save();
  await scene.restore();
  await expectSplit(scene.target, times[1]!, 'a', 'bc');
  times.push(...(await appendApart(scene.target, ['d'])));
  await scene.save('second', { client: scene.target });
  await scene.target.admin.deleteTopic('log');
  await scene.restore('second');
  expect(await timesIn(scene.target)).toEqual(times);
  await expectSplit(scene.target, times[0]! - 1, '', 'abcd');
  await expectSplit(scene.target, times[3]!, 'abc', 'd');
  expect(scene.lines.join()).not.toContain('append times');
});

test('a backup of version 9 keeps its meaning', async () => {
  await using scene = await Scene.start();
  if (!existsSync(GOLDEN) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined) {
    await scene.source.admin.createTopic({ name: 'log' });
    await appendApart(scene.source, ['a', 'b']);
    await scene.save('first');
    await scene.source.admin.deleteTopic('log');
    await scene.restore('first');
    await appendApart(scene.target, ['c']);
    await scene.save('second', { client: scene.target });
    await scene.target.admin.deleteTopic('log');
    writeFileSync(
      GOLDEN,
      `${readFileSync(scene.pathOf('second'))
        .toString('hex')
        .replace(/.{120}/g, '$&\n')}\n`,
    );
  }
  const file = Buffer.from(readFileSync(GOLDEN, 'utf8').replace(/\s/g, ''), 'hex');
  writeFileSync(scene.pathOf('backup'), file);
  await scene.restore();
  const { records } = await scene.target.topic('log', utf8).read({ from: 'earliest' });
  const found = records.map(({ value, offset, appendTime }) => `${value} ${offset} ${appendTime}`);
  expect([versionOf(file), ...found]).toMatchInlineSnapshot(`
    [
      9,
      "a 0 1768464000375",
      "b 1 1768464000425",
      "c 2 1768464000529",
    ]
  `);
});

/** Appends to `log` on a node of 0.11.0, whose backups have no append times, and saves it with that release. */
async function saveWithoutTimes(scene: Scene, backup: string, values: readonly string[]): Promise<readonly number[]> {
  const release = await Released.build('0.11.0');
  await using old = await (await release.module('logdrive')).createBroker({ ...NODE, dataDir: scene.pathOf('data') });
  await old.ready();
  await old.client().admin.createTopic({ name: 'log' });
  const times = await appendApart(old.client(), values);
  await logdriveOk(['snapshot', 'save', backup, '-s', old.url!], { run: await release.commandLine() });
  return times;
}

test.runIf(hasReleased)('after a restore of a backup without times, earlier times are refused', SLOW, async () => {
  await using scene = await Scene.start();
  const [, before] = await saveWithoutTimes(scene, scene.pathOf('backup'), ['a', 'b']);
  await scene.restore();
  expect(scene.lines.join()).toContain('log: the append times of the records are not kept');
  const [after] = await appendApart(scene.target, ['c']);
  // A later backup has times, but they are not those of the first source.
  await scene.save('second', { client: scene.target });
  await scene.restore('second', { client: scene.eu.client(AS_RESTORE) });
  for (const client of [scene.target, scene.source]) {
    await expectRefused(client, before!);
    await expectSplit(client, after!, 'ab', 'c');
    await expectSplit(client, 0, '', 'abc');
  }
});

test.runIf(hasReleased)('an increment saves a topic whole if its parent has no times', SLOW, async () => {
  await using scene = await Scene.start();
  await using target = await Region.start();
  const repository = `${scene.pathOf('repository')}/`;
  const earlier = await saveWithoutTimes(scene, repository, ['a'.repeat(50_000), 'b']);
  await using upgraded = await createBroker({ ...NODE, dataDir: scene.pathOf('data') });
  await upgraded.ready();
  const later = await appendApart(upgraded.client(), ['c']);
  await logdriveOk(['snapshot', 'save', repository, '-s', upgraded.url!]);
  await logdriveOk(['snapshot', 'restore', repository, '-s', target.url]);
  expect(await timesIn(target.client)).toEqual([...earlier, ...later]);
});

test('a restore fails if a batch has got another time than in the backup', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log' });
  await appendApart(scene.source, ['a']);
  await scene.save();
  const { write } = CopyWriter.prototype;
  using _ = vi.spyOn(CopyWriter.prototype, 'write').mockImplementation(function (this: CopyWriter, batch, timeMs) {
    return write.call(this, batch, timeMs! + 1);
  });
  await expect(scene.restore()).rejects.toThrow('the append time of the batch at 0 differs');
});

test('a mirror keeps the times through elections, trims and moves, and through its promotion', async () => {
  await using eu = await Region.start();
  await using us = await Region.start((options) => testBroker({ ...options, nodes: 3 }));
  await eu.admin.createTopic({ name: 'log' });
  const times = [...(await appendApart(eu.client, ['x', 'a']))];
  await copy(eu, us, ['log']);
  times.push(...(await appendApart(eu.client, ['b', 'c'])));
  const { id: topicId, mirror } = await us.admin.describeTopic('log');
  await us.admin.trim('log', 1, 0, { mirrorEpoch: mirror!.epoch, topicId });
  await eu.admin.trim('log', 1);
  await us.admin.run('setReplicas', { topic: 'log', replicas: 3 });
  const isMoved = async () =>
    (await us.admin.describeTopic('log')).partitions.every(
      ({ replicas, move }) => replicas.length === 3 && move === undefined,
    );
  await until('the move', isMoved);
  await us.broker.kill('leader', 'log');
  await us.broker.restart();
  await copy(eu, us, ['log']);
  expect(await timesIn(us.client)).toEqual(times.slice(1));
  await expectSplit(us.client, times[0]!, '', 'abc');
  await us.promote();
  await expectSplit(us.client, times[2]!, 'a', 'bc');
});

test('a copy takes batches that are months apart from one producer, and none without its time', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'log' });
  await appendApart(scene.source, ['a', 'b', 'c']);
  const mirror = { source: 'elsewhere', clusterId: 'c', topicId: 1, epoch: 1, hasTimes: true } as const;
  const timelines = [{ clusterId: 'c', number: 1, firstOffsets: [] }];
  await scene.target.admin.createTopic({ name: 'log', mirror, timelines });
  const { batches } = await scene.source.topic('log').readBatches({ partition: 0, from: 'earliest' });
  const untimed = await openWriter(scene.target, 'log');
  await untimed.write(batches[0]!.bytes);
  await expect(untimed.settled()).rejects.toThrow('keeps the append times of its source');
  untimed.close();
  const times = [900, 600, 300].map((days) => Date.now() - days * DAY_MS);
  const writer = await openWriter(scene.target, 'log');
  for (const [at, { bytes }] of batches.entries()) {
    await writer.write(bytes, times[at]);
    await writer.settled();
  }
  writer.close();
  expect(await timesIn(scene.target)).toEqual(times);
});

test('a time that a copy could not keep is refused even if its leader dies right after the append', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'log' });
  const [early, late] = await appendApart(eu.client, ['a', 'b']);
  const mirror = { source: 'elsewhere', clusterId: 'c', topicId: 1, epoch: 1, hasTimes: true } as const;
  await us.admin.createTopic({ name: 'log', mirror, timelines: [{ clusterId: 'c', number: 1, firstOffsets: [] }] });
  const { batches } = await eu.client.topic('log').readBatches({ partition: 0, from: 'earliest' });
  const writer = await openWriter(us.client, 'log');
  for (const [at, timeMs] of [late, early].entries()) {
    await writer.write(batches[at]!.bytes, timeMs);
    await writer.settled();
  }
  writer.close();
  await us.broker.kill('leader', 'log');
  await us.broker.restart();
  expect(await timesIn(us.client)).toEqual([late, late]);
  await expectRefused(us.client, late!);
});

test('a mirror that continues a copy without times keeps the times from then on', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'log' });
  const [, before] = await appendApart(eu.client, ['a', 'b']);
  await copyTopic(eu.client, us.client, 'log');
  await expectRefused(us.client, before!);
  await copy(eu, us, ['log']);
  const [, after] = await appendApart(eu.client, ['c', 'd']);
  await copy(eu, us, ['log']);
  await us.promote();
  await expectRefused(us.client, before!);
  await expectSplit(us.client, after!, 'abc', 'd');
});

test.each([true, false])(
  'a failback keeps the times if its target was demoted, and refuses them otherwise: %s',
  async (isDemoted) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    const original = await eu.admin.createTopic({ name: 'log' });
    const [, first] = await appendApart(eu.client, ['a', 'b']);
    await copy(eu, us, ['log']);
    const clusterId = (await us.admin.cluster()).clusterId!;
    if (isDemoted) await setDemotion(eu.client, original, { reason: 'switch', clusterId });
    await us.promote();
    const [, meanwhile] = await appendApart(us.client, ['c', 'd']);
    await eu.broker.kill('leader', 'log');
    await eu.broker.restart();
    await copy(us, eu, ['log']);
    const [last] = await appendApart(us.client, ['e']);
    await copy(us, eu, ['log']);
    await eu.broker.advance(1_000);
    await eu.promote();
    expect((await eu.admin.describeTopic('log')).id).toBe(original.id);
    await (isDemoted ? expectSplit(eu.client, meanwhile!, 'abc', 'de') : expectRefused(eu.client, meanwhile!));
    await expectSplit(eu.client, first!, 'a', 'bcde');
    await expectSplit(eu.client, last!, 'abcd', 'e');
  },
);
