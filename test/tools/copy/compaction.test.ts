/** Mirrors and backups of a topic whose compaction changes, or that keeps empty values. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { compactFor, HOUR_MS, put, rowsOf } from '../../support/tables.ts';
import { Scene } from '../backup/support/scene.ts';
import { LATEST, Site } from '../backup/support/site.ts';
import { copy, intercepted, Mirror, Region, until, withoutRecords } from '../mirror/support.ts';

const COMPACTION = { tombstoneRetentionMs: HOUR_MS };

/** Creates topics without the options of compaction, as they were created below feature level 14. */
function withoutOptions(client: Client): Client {
  return intercepted(client, (method, [spec], call) =>
    method === 'createTopic' && (spec as TopicSpec).name === 'table'
      ? client.admin.createTopic({ ...(spec as TopicSpec), compaction: { ...COMPACTION, keepsEmpty: false } })
      : call(),
  );
}

test('a copy follows compaction and growth, and a failback follows a change after the promotion', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'table' });
  await put(eu.client, '=a', 'blank=', 'gone=1');
  {
    await using mirror = new Mirror(eu, us);
    await mirror.round('table');
    await eu.admin.setCompaction('table', COMPACTION);
    await mirror.round('table');
    await eu.admin.setCompaction('table', { minLagMs: 5 });
    await eu.admin.run('setPartitions', { topic: 'table', partitions: 2, evenIfCompacted: true });
    await put(eu.client, 'gone=null');
    await mirror.round('table');
  }
  await us.promote();
  const settings = { compaction: COMPACTION, compactionOptions: { keepsEmpty: true, minLagMs: 5 } };
  expect(await us.admin.describeTopic('table')).toMatchObject({ ...settings, partitions: [{}, {}] });
  await compactFor(us.broker, 8 * HOUR_MS);
  expect(await rowsOf(us.client)).toEqual(['=a', 'blank=']);
  await us.admin.setCompaction('table', { tombstoneRetentionMs: 7 });
  await copy(us, eu, ['table']);
  expect((await eu.admin.describeTopic('table')).compaction).toEqual({ tombstoneRetentionMs: 7 });
});

test('a failback follows compaction once the operator has deleted the old queue', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'table' });
  await eu.admin.ensureQueue({ topic: 'table', name: 'work' });
  await copy(eu, us, ['table']);
  await us.promote();
  await us.admin.deleteQueue('table', 'work');
  await us.admin.setCompaction('table', COMPACTION);
  await put(us.client, 'k=1');
  {
    await using mirror = new Mirror(us, eu);
    await until('the refusal', () => mirror.log.includes('Delete the queues first'));
    await eu.admin.deleteQueue('table', 'work');
    await mirror.round('table');
  }
  await eu.promote(['table']);
  expect((await eu.admin.describeTopic('table')).compaction).toEqual(COMPACTION);
  expect(await rowsOf(eu.client)).toEqual(['k=1']);
});

test('a mirror whose polls are outdated notices the missed deletion of an empty value', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'table' });
  await put(eu.client, 'blank=');
  let [isBlocked, reads] = [false, 0];
  await using mirror = new Mirror(eu, us, {
    source: (client) =>
      intercepted(withoutRecords('table', () => isBlocked)(client), async (method, _, call) => {
        const result = await call();
        if (method === 'readBatches') reads += 1;
        return method === 'describeTopic' && reads < 2 ? { ...(result as object), compaction: undefined } : result;
      }),
  });
  await mirror.round('table');
  [isBlocked, reads] = [true, 0];
  await eu.admin.setCompaction('table', COMPACTION);
  await put(eu.client, 'blank=null');
  await compactFor(eu.broker, 8 * HOUR_MS);
  expect(await rowsOf(eu.client)).toEqual([]);
  isBlocked = false;
  await mirror.logged('has keys that the source has deleted');
});

test('a copy without keepsEmpty gets records until an empty value would delete its key there', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await using scene = await Scene.start();
  await eu.admin.createTopic({ name: 'table', compaction: { keepsEmpty: true, minLagMs: 5 } });
  await put(eu.client, 'k=1', 'gone=null');
  await scene.save('without', { client: eu.client, topics: ['table'] });
  {
    await using mirror = new Mirror(eu, us, { target: withoutOptions });
    await mirror.round('table');
    await put(eu.client, 'k=empty');
    await mirror.logged('offset 2 of table/0 has an empty value');
    expect(await rowsOf(us.client)).toEqual(['k=1', 'gone=null']);
  }
  await scene.save('with', { client: eu.client, topics: ['table'] });
  await us.admin.deleteTopic('table');
  await scene.restore('without', { client: withoutOptions(us.client) });
  expect(await rowsOf(us.client)).toEqual(['k=1', 'gone=null']);
  await us.admin.deleteTopic('table');
  await expect(scene.restore('with', { client: withoutOptions(us.client) })).rejects.toThrow('has an empty value');
});

test('a backup during which compaction is turned on keeps the records before a gap', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'table' });
  await put(source, '=a', 'blank=', 'k=1');
  await source.topic('table', utf8).appendLater({ value: 'delayed' }, { afterMs: 5 * HOUR_MS });
  const change = async (): Promise<void> => {
    await source.admin.setCompaction('table', COMPACTION);
    await put(source, 'k=2');
    await compactFor(scene.eu, HOUR_MS);
  };
  let changed: Promise<void> | undefined;
  const client = intercepted(scene.eu.client(), async (method, _, call) => {
    if (method === 'readBatches') changed ??= change();
    await changed;
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  await compactFor(scene.us, 8 * HOUR_MS);
  expect(await rowsOf(target)).toEqual(['=a', 'blank=', 'k=2', '=delayed']);
});

test('a reader of a restored topic is told of a tombstone that its source had removed', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'table', compaction: { ...COMPACTION, maxLagMs: 1_000 } });
  await put(source, 'gone=1', 'gone=null', 'kept=1');
  await compactFor(scene.eu, 8 * HOUR_MS);
  await scene.save('backup');
  await scene.restore();
  const firstKeyFrom = async (offset: number): Promise<string | undefined> => {
    const options = { from: { offset }, onMissedDeletions: 'error' } as const;
    for await (const { key } of target.topic('table', utf8).subscribe(options)) return key;
    return undefined;
  };
  await expect(firstKeyFrom(1)).rejects.toThrow('may have missed deletions');
  expect(await firstKeyFrom(0)).toBe('kept');
});

test('an increment brings no key back that was forgotten under a change that has been undone', async () => {
  await using site = await Site.start();
  const { source, eu } = site.scene;
  await source.admin.createTopic({ name: 'table', compaction: {} });
  await put(source, 'gone=old', 'k=kept');
  await site.save();
  await source.admin.setCompaction('table', { tombstoneRetentionMs: 1_000 });
  await put(source, 'gone=null');
  await compactFor(eu, HOUR_MS);
  expect(await rowsOf(source)).toEqual(['k=kept']);
  await source.admin.setCompaction('table', { tombstoneRetentionMs: null });
  await site.save();
  expect(await site.restored(LATEST, 'table')).not.toContain('old');
});
