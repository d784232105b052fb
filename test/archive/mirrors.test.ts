/** Mirrors of archived topics. */
// @module-tag slow
import { expect, test } from 'vitest';
import { sleep } from '../../src/base/sleep.ts';
import { type Client, nodePlatform, utf8 } from '../../src/client/index.ts';
import { within } from '../support/eventually.ts';
import { DAY_MS } from '../tools/backup/support/scene.ts';
import { copy, intercepted, Mirror, Region, until } from '../tools/mirror/support.ts';
import { SEGMENT_BYTES } from './support/cluster.ts';
import { Archives, fill, idOf, limitDisks, recordsIn, untilEvicted } from './support/copies.ts';

const archiveIn = async ({ admin }: Region) => (await admin.describeTopic('t')).archive;

test('a copy is archived before its first record, waits for a full disk, and does not wait for localMs', async () => {
  const archives = new Archives();
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't', archive: { localMs: DAY_MS, localBytes: 8 * SEGMENT_BYTES } });
  await fill(eu.client, 45);
  await untilEvicted(eu.client, 32 * 8);
  await eu.admin.setArchive('t', { localBytes: null });
  limitDisks(us.client, 22 * SEGMENT_BYTES);
  archives.away.add(await idOf(us.client));
  const seen: unknown[] = [];
  // The disk is measured only once a second, so the mirror reads slowly.
  const source = (client: Client) =>
    intercepted(client, async (method, [topic, options], call) => {
      if (method !== 'readBatches' || archives.away.size === 0) return call();
      await sleep(nodePlatform.timers, 100);
      if ((await us.client.topic('t').tail()).offset === 0) seen.push(await archiveIn(us));
      return client.topic(topic as string).readBatches({ ...(options as object), maxBytes: SEGMENT_BYTES });
    });
  await using mirror = new Mirror(eu, us, { source, pollMs: 100, requestTimeoutMs: 6_000 });
  const isFull = async () => (await us.admin.overview()).nodes[0]!.diskFreeBytes! < 4 * SEGMENT_BYTES;
  await until('a full disk', isFull);
  await sleep(nodePlatform.timers, 3_000);
  expect((await us.client.topic('t').tail()).offset).toBeLessThan(40 * 8);
  archives.away.clear();
  await mirror.round('t');
  expect(seen[0]).toEqual({ localMs: DAY_MS });
  expect(await recordsIn(us.client)).toEqual(await recordsIn(eu.client));
  await untilEvicted(us.client, 36 * 8);
});

test('a mirror follows the limits, but not a pause, and a promoted copy keeps its new records for localMs', async () => {
  new Archives();
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't' });
  {
    await using mirror = new Mirror(eu, us, { pollMs: 100 });
    await mirror.round('t');
    for (const [change, expected] of [
      [{ localBytes: 1_000 }, { localBytes: 1_000 }],
      [{ localBytes: null, localMs: DAY_MS, isPaused: true }, { localMs: DAY_MS }],
    ] as const) {
      const kafka = { settings: { 'remote.log.copy.disable': `${'isPaused' in change}` } };
      await eu.admin.run('configureTopic', { topic: 't', archive: change, kafka });
      await mirror.round('t');
      expect(await archiveIn(us)).toEqual(expected);
    }
  }
  await us.promote();
  await fill(us.client, 8);
  await us.broker.advance(30_000);
  expect((await us.admin.describeTopic('t')).partitions[0]!.archived!.firstLocalOffset).toBe(0);
});

test('a copy is not archived while a promotion would create its queues', async () => {
  new Archives();
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't' });
  await eu.admin.ensureQueue({ topic: 't', name: 'q' });
  await using mirror = new Mirror(eu, us, { pollMs: 100 });
  await mirror.round('t');
  await sleep(nodePlatform.timers, 2_000);
  await eu.admin.deleteQueue('t', 'q');
  await eu.admin.setArchive('t', { localMs: 1 });
  await eu.append('t', 'a');
  await until('the record', async () => (await us.values('t')).length === 1);
  expect(await archiveIn(us)).toBeUndefined();
  expect(await until('the archive', () => archiveIn(us))).toEqual({ localMs: 1 });
  expect(mirror.log.match(/a copied queue uses it/g)).toHaveLength(1);
});

test('a promotion keeps its queue right after a former dead-letter topic was archived', async () => {
  new Archives();
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't' });
  await eu.admin.ensureQueue({ topic: 't', name: 'q' });
  {
    await using mirror = new Mirror(eu, us, { pollMs: 100 });
    await mirror.round('t', 't.dead');
    await sleep(nodePlatform.timers, 2_000);
    await eu.admin.run('setQueue', { topic: 't', queue: 'q', deadLetters: false });
    await eu.admin.setArchive('t.dead', { localMs: 1 });
    await sleep(nodePlatform.timers, 1_000);
  }
  await us.promote();
  expect(await us.queues('t')).toEqual(['q']);
});

test('a mirror warns once, and copies, if archive.url is not set', async () => {
  const archives = new Archives();
  await using eu = await Region.start();
  archives.hasStore = false;
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't', archive: { localMs: 1 } });
  await fill(eu.client, 3);
  let skippedMs = 0;
  const clock = { ...nodePlatform.clock, monotonicMs: () => nodePlatform.clock.monotonicMs() + skippedMs };
  await using mirror = new Mirror(eu, us, { env: { ...nodePlatform, clock }, pollMs: 100 });
  await mirror.round('t');
  skippedMs = 60_000;
  await mirror.round('t');
  expect(mirror.log.split('\n').filter((line) => line.includes('is not archived'))).toEqual([
    expect.stringContaining('archive.url is not set'),
  ]);
  expect(await recordsIn(us.client)).toEqual(await recordsIn(eu.client));
});

test('a failback reports an archived copy that gets dead letters in its source', async () => {
  const archives = new Archives();
  await using eu = await Region.start();
  archives.hasStore = false;
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't' });
  await eu.admin.createTopic({ name: 'letters', archive: { localMs: 1 } });
  await copy(eu, us, ['t', 'letters']);
  await us.promote();
  await us.admin.ensureQueue({ topic: 't', name: 'q', deadLetters: 'letters' });
  await using mirror = new Mirror(us, eu);
  await mirror.requestRound();
  await within(mirror.logged('"letters" is archived'), { what: 'the problem', timeoutMs: 10_000 });
  expect(await mirror.flags()).toEqual([expect.stringMatching(/^letters\/copy:/)]);
});

test('a failback reports an archived copy whose source has got a queue, and starts over if it may', async () => {
  const archives = new Archives();
  await using eu = await Region.start();
  archives.hasStore = false;
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't', archive: { localMs: 1 } });
  await eu.append('t', 'a');
  await copy(eu, us, ['t']);
  await us.promote();
  await us.admin.ensureQueue({ topic: 't', name: 'q', from: 'earliest' });
  let discarded: readonly string[];
  {
    await using mirror = new Mirror(us, eu);
    await mirror.requestRound();
    await within(mirror.logged('would lose the queues'), { what: 'the problem', timeoutMs: 10_000 });
    discarded = await mirror.flags();
    await us.append('t', 'b');
    await until('the record', async () => (await eu.values('t')).length === 2);
  }
  await copy(us, eu, ['t'], { discarded });
  await eu.promote();
  expect(await eu.work('t', 'q', 2)).toEqual(['a', 'b']);
});

test.each(['streams', 'compaction'])('a failback starts over if it may, once the source has got %s', async (kind) => {
  const archives = new Archives();
  await using eu = await Region.start();
  archives.hasStore = false;
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 't', archive: { localMs: 1 } });
  await eu.client.topic('t', utf8).append({ key: 'one', value: 'a' });
  await copy(eu, us, ['t']);
  await us.promote();
  await (kind === 'streams' ? us.admin.enableStreams('t') : us.admin.setCompaction('t', {}));
  await us.client.topic('t', utf8).append({ key: 'two', value: 'b' });
  let discarded: readonly string[];
  {
    await using mirror = new Mirror(us, eu);
    await within(mirror.logged(`cannot get the ${kind}`), { what: 'the problem', timeoutMs: 10_000 });
    discarded = await mirror.flags();
  }
  await copy(us, eu, ['t'], { discarded });
  expect(await eu.values('t')).toEqual(['a', 'b']);
});
