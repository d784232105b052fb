/** Backups of archived topics, and their restores. */
// @module-tag slow

import { mkdirSync, readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { sleep } from '../../src/base/sleep.ts';
import {
  type ArchiveSettings,
  type Client,
  LogError,
  nodePlatform,
  type TopicInfo,
  utf8,
} from '../../src/client/index.ts';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { testBroker } from '../../src/testing/index.ts';
import type { BackupSummary } from '../../src/tools/backup/summary.ts';
import { parseName } from '../../storage/archive/index.ts';
import { logdrive, logdriveOk } from '../support/command.ts';
import { eventually, within } from '../support/eventually.ts';
import { AS_RESTORE, DAY_MS, listOf, Scene } from '../tools/backup/support/scene.ts';
import { Site } from '../tools/backup/support/site.ts';
import { intercepted } from '../tools/mirror/support.ts';
import { SEGMENT_BYTES } from './support/cluster.ts';
import { Archives, fill, idOf, limitDisks, recordsIn, untilEvicted } from './support/copies.ts';

const SKIP = { skipsArchived: true };
/** The clients of a test broker would retry every few milliseconds. */
const RETRIES = { minDelayMs: 200, maxDelayMs: 500 };

async function create(client: Client, segments: number, partitions = 1, archive: ArchiveSettings = { localMs: 1 }) {
  await client.admin.createTopic({ name: 't', partitions, archive });
  await fill(client, segments);
}

const from = (archives: Archives) => ({ openArchive: async (clusterId: string) => archives.open(clusterId) });
const firstIn = ({ topics }: BackupSummary) => topics.find(({ name }) => name === 't')!.partitions[0]!;
const versionOf = (scene: Scene, name = 'backup') => readFileSync(scene.pathOf(name)).readUInt32LE(8);
const topicsIn = async ({ admin }: Client) => (await listOf(admin.listTopics())).map(({ name }) => name);

/** A client that reads one batch, and is killed at its next read. */
function dying(client: Client): Client {
  let reads = 0;
  return intercepted(client, async (name, [topic, options], call) => {
    if (name !== 'readBatches') return call();
    if (++reads > 1) throw new LogError('CLOSED', 'Killed.');
    return client.topic(topic as string).readBatches({ ...(options as object), maxBytes: 1 });
  });
}

/** A client whose first descriptions lack what only a leader reports. */
function leaderless(client: Client, descriptions: number): Client {
  return intercepted(client, async (name, [operation], call) => {
    if (name !== 'run' || operation !== 'describeTopic' || descriptions-- <= 0) return call();
    const info = (await call()) as TopicInfo;
    return { ...info, partitions: info.partitions.map(({ archived: _, ...partition }) => partition) };
  });
}

describe('a plain backup', () => {
  test('waits out an outage of the store, and has the whole history and the limits', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 8);
    await untilEvicted(scene.source, 24);
    await scene.source.admin.setArchive('t', { isPaused: true });
    archives.away.add(await idOf(scene.source));
    const saving = scene.save('backup', { client: scene.eu.client({ requestTimeoutMs: 6_000, reconnect: RETRIES }) });
    await sleep(nodePlatform.timers, 30_000);
    archives.away.clear();
    expect(firstIn(await saving)).not.toHaveProperty('archivedTo');
    expect(scene.lines.filter((line) => line.includes('t/0 is read again'))).toHaveLength(1);
    expect(versionOf(scene)).toBe(9);
    await scene.restore();
    expect(await recordsIn(scene.target)).toEqual(await recordsIn(scene.source));
    expect((await scene.target.admin.describeTopic('t')).archive).toEqual({ localMs: 1 });
  });

  test.for(['NOT_YET', 'TIMEOUT'] as const)('waits only once for a store that stays away with %s', async (code) => {
    new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 1, 3);
    let reads = 0;
    const client = intercepted(scene.source, (name, _, call) =>
      name === 'readBatches' && ++reads > 0 ? Promise.reject(new LogError(code)) : call(),
    );
    await expect(scene.save('backup', { client })).rejects.toMatchObject({ code });
    // The early reads of the three partitions wait together. Then the first one waits out the outage.
    expect(reads).toBe(2 * (3 + 15 + 2));
  });
});

describe('a backup that skips the archived records', () => {
  test('restores a lost cluster through smaller disks, which the restore waits for', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await using lost = await testBroker({ nodes: 3 });
    const source = lost.client();
    await create(source, 3, 2, { localMs: DAY_MS });
    const group = source.topic('t').subscribe({ group: 'g', from: 'earliest' });
    for await (const { offset } of group) if (offset === 20) break;
    await fill(source, 25);
    await source.admin.trim('t', 11, 0);
    const [records, lostId] = [await recordsIn(source), await idOf(source)];
    const saved = await scene.save('backup', { client: source, ...SKIP });
    expect(saved.bytes).toBeLessThan(4 * SEGMENT_BYTES);
    expect([firstIn(saved).earliest, saved.topics[0]!.lostRecords, versionOf(scene)]).toEqual([11, 0, 9]);
    await lost.stop();
    const objects = new Map(archives.folderOf(lostId).objects);

    await using next = await testBroker({ nodes: 3 });
    const target = next.client({ ...AS_RESTORE, requestTimeoutMs: 2_000, reconnect: RETRIES });
    limitDisks(target, 36 * SEGMENT_BYTES);
    archives.away.add(await idOf(target));
    // The disks are measured once a second, and the old archive is slow enough for that.
    const openArchive = async () =>
      archives.folderOf(lostId).through(async (_, effect) => {
        if (archives.away.size > 0) await sleep(nodePlatform.timers, 100);
        return effect();
      });
    const restoring = scene.restore('backup', { client: target, openArchive });
    await Promise.race([
      restoring,
      eventually(() => scene.lines.join().includes('the restore waits'), { what: 'a full disk', timeoutMs: 30_000 }),
    ]);
    expect(scene.lines.join()).toContain('the restore waits');
    archives.away.clear();
    const restored = await within(restoring, { what: 'the restore', timeoutMs: 40_000 });
    expect(await recordsIn(target)).toEqual(records);
    expect(restored.topics[0]!.groups).toEqual(saved.topics[0]!.groups);
    expect(restored.topics[0]!.groups).toHaveLength(1);
    const { archive, timelines } = await target.admin.describeTopic('t');
    expect([archive, timelines!.length]).toEqual([{ localMs: DAY_MS }, 2]);
    expect(archives.folderOf(lostId).objects).toEqual(objects);
  });

  test('is refused without the archive, before anything changes, unless other topics are selected', async () => {
    new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 3);
    await scene.source.admin.createTopic({ name: 'plain' });
    await scene.save('backup', SKIP);
    await expect(scene.restore()).rejects.toThrow(
      `Add --archive URL, with the archive.url of cluster ${await idOf(scene.source)}`,
    );
    expect(await topicsIn(scene.target)).toEqual([]);
    await scene.restore('backup', { topics: ['plain'] });
    expect(await topicsIn(scene.target)).toEqual(['plain']);
  });

  test.each([0, 2])('fails if object %i is missing, unless the partition may begin after it', async (at) => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 6);
    const [records, id] = [(await recordsIn(scene.source))[0]!, await idOf(scene.source)];
    await scene.save('backup', SKIP);
    await scene.eu.stop();
    const name = archives.namesOf(id)[at]!;
    const { firstOffset, nextOffset } = parseName(name)!;
    archives.folderOf(id).objects.delete(name);
    await expect(scene.restore('backup', from(archives))).rejects.toThrow(
      `t/0: offsets [${firstOffset}, ${nextOffset})`,
    );
    expect(await topicsIn(scene.target)).toEqual([]);
    const restored = await scene.restore('backup', { ...from(archives), acceptsMissing: true });
    expect(scene.lines).toContain(`t/0: offsets [0, ${nextOffset}) are not restored`);
    expect(firstIn(restored).earliest).toBe(nextOffset);
    expect(await recordsIn(scene.target)).toEqual([records.slice(nextOffset)]);
  });

  test.each(['repaired', 'given up'])('stops at an altered object, and continues once that is %s', async (how) => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 12);
    const [records, id] = [(await recordsIn(scene.source))[0]!, await idOf(scene.source)];
    await scene.save('backup', SKIP);
    await scene.eu.stop();
    const name = archives.namesOf(id)[9]!;
    const { objects } = archives.folderOf(id);
    objects.get(name)![10]! ^= 1;
    await expect(scene.restore('backup', from(archives))).rejects.toThrow(`at offset ${parseName(name)!.firstOffset}`);
    await eventually(async () => (await scene.target.topic('t').tail()).offset > 0, { what: 'the first records' });
    if (how === 'repaired') objects.get(name)![10]! ^= 1;
    else objects.delete(name);
    await scene.restore('backup', { ...from(archives), acceptsMissing: true });
    expect(scene.lines).toContain('t: resuming an interrupted restore');
    expect(await recordsIn(scene.target)).toEqual([
      records.slice(how === 'repaired' ? 0 : parseName(name)!.nextOffset),
    ]);
  });

  test('resumes after more was archived, and is restored beside the live topic', async () => {
    const archives = new Archives();
    await using scene = await Scene.startOneCluster();
    await create(scene.source, 3, 2);
    await scene.source.admin.setArchive('t', { isPaused: true });
    for (let count = 0; count < 12; count++) {
      await scene.source.topic('t', utf8).append({ value: 'large'.padEnd(SEGMENT_BYTES / 2, '.'), partition: 0 });
    }
    const records = await recordsIn(scene.source);
    const client = dying(scene.source);
    await expect(scene.save('backup', { client, ...SKIP })).rejects.toThrow('Killed');
    await scene.source.admin.setArchive('t', { isPaused: false });
    await fill(scene.source, 0);
    expect(firstIn(await scene.save('backup', { resume: true })).archivedTo).toBeGreaterThan(26);
    expect(scene.lines).toContain('--resume continues the first attempt, which was made with --skip-archived');
    await scene.restore('backup', { ...from(archives), topics: ['t'], as: 'beside' });
    expect(await recordsIn(scene.target, 'beside')).toEqual(records);
  });

  test('refuses records that were appended in a later term than the backup has seen', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 3);
    const client = intercepted(scene.source, async (name, _, call) =>
      name === 'tail' || name === 'readBatches' ? { ...((await call()) as object), term: 0 } : call(),
    );
    await scene.save('backup', { client, ...SKIP });
    await expect(scene.restore('backup', from(archives))).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  });

  test('refuses the records of a later start at the same offsets, as after a rollback of volumes', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 3);
    await scene.save('backup', SKIP);
    // Terms follow the clock in whole seconds.
    await sleep(nodePlatform.timers, 1_000);
    await using rolledBack = await testBroker();
    await create(rolledBack.client(), 5);
    const { id } = await scene.source.admin.describeTopic('t');
    const { objects } = archives.folderOf(await idOf(scene.source));
    for (const [name, bytes] of archives.folderOf(await idOf(rolledBack.client())).objects) {
      objects.set(name.replace(/-t\d+-/, `-t${id}-`), bytes);
    }
    await expect(scene.restore('backup', from(archives))).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  });

  test.each([
    { what: 'outlasts an election', withoutMajority: false, descriptions: 3 },
    { what: 'has all records without a majority', withoutMajority: true, descriptions: Infinity },
  ])('$what', async ({ withoutMajority, descriptions }) => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 3);
    const client = leaderless(scene.source, descriptions);
    const saved = await scene.save('backup', { client, withoutMajority, ...SKIP });
    expect('archivedTo' in firstIn(saved)).toBe(!withoutMajority);
    await scene.restore('backup', from(archives));
    expect(await recordsIn(scene.target)).toEqual(await recordsIn(scene.source));
  });

  test('gives up all skipped records only without an archive, and not for a wrong URL', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 3);
    const { archivedTo } = firstIn(await scene.save('backup', SKIP));
    const wrong = { openArchive: async () => archives.open('other'), acceptsMissing: true };
    await expect(scene.restore('backup', wrong)).rejects.toThrow('Check the URL');
    expect(await topicsIn(scene.target)).toEqual([]);
    await scene.restore('backup', { acceptsMissing: true });
    expect(await recordsIn(scene.target)).toEqual([(await recordsIn(scene.source))[0]!.slice(archivedTo)]);
  });

  test('stops waiting for a disk that stays full, and can be repeated', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 2);
    await scene.save('backup', SKIP);
    let refusals = 0;
    const client = intercepted(scene.target, (name, _, call) =>
      name === 'batchAppender' && ++refusals < 200 ? Promise.reject(new LogError('STORAGE_FULL')) : call(),
    );
    const restoring = scene.restore('backup', { ...from(archives), client });
    await expect(restoring).rejects.toMatchObject({ code: 'STORAGE_FULL' });
    expect(refusals).toBe(90);
    await scene.restore('backup', from(archives));
    expect(await recordsIn(scene.target)).toEqual(await recordsIn(scene.source));
  });

  test('continues after an append that timed out, and arrives during the next attempt', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 2);
    await scene.save('backup', SKIP);
    let sendLate: (() => Promise<unknown>) | undefined;
    let first: unknown[] | undefined;
    let [appenders, hasArrived] = [0, false];
    const client = intercepted(scene.target, async (name, [topic, ...words], call) => {
      if (name === 'batchAppender' && ++appenders === 1) {
        const other = await scene.target.topic(topic as string).batchAppender(0, words[1]!);
        sendLate = () => other.append(...(first as [Uint8Array, number]));
      } else if (name === 'append' && appenders === 1) {
        first ??= words;
        throw new LogError('TIMEOUT');
      } else if (name === 'batchAppender' && appenders === 2) hasArrived = (await sendLate!()) === 0;
      return await call();
    });
    await scene.restore('backup', { ...from(archives), client });
    expect({ appenders, hasArrived }).toEqual({ appenders: 3, hasArrived: true });
    expect(await recordsIn(scene.target)).toEqual(await recordsIn(scene.source));
  });

  test('is restored to disk if archive.url is not set', async () => {
    const archives = new Archives();
    await using scene = await Scene.start();
    await create(scene.source, 3);
    const limit = { retention: { maxBytes: 1_000_000 }, kafka: { settings: { 'retention.bytes': '1000000' } } };
    await scene.source.admin.run('configureTopic', { topic: 't', ...limit });
    await scene.save('backup', SKIP);
    archives.hasStore = false;
    await using other = await testBroker();
    const client = other.client(AS_RESTORE);
    await scene.restore('backup', { ...from(archives), client });
    expect(scene.lines.find((line) => line.startsWith('t: the copy is not archived'))).toContain(
      'archive.url is not set',
    );
    expect(await recordsIn(client)).toEqual(await recordsIn(scene.source));
    const { maxBytes } = (await client.admin.describeTopic('t')).retention;
    expect(maxBytes).toBe(1_000_000);
  });
});

test('a chain continues with and without skipping, and each recovery point is restored', async () => {
  const archives = new Archives();
  await using site = await Site.start();
  const { source, target } = site.scene;
  await create(source, 0);
  const points = [];
  for (const [segments, skipsArchived] of [
    [3, true],
    [0.25, true],
    [4, true],
    [0, true],
    [0.25, false],
    [0.25, true],
  ] as const) {
    await fill(source, segments);
    points.push({
      skipsArchived,
      point: await site.save(undefined, { skipsArchived }),
      records: await recordsIn(source),
    });
  }
  expect(await site.verified()).toEqual(['full', ...Array(5).fill('increment')]);
  const manifests = site.names.filter((name) => name.endsWith('.json'));
  const versions = manifests.map((name) => JSON.parse(`${site.memory.objects.get(name)}`).version);
  expect(versions).toEqual([3, 3, 3, 3, 2, 3]);
  for (const { skipsArchived, point, records } of points) {
    expect([point.bytes < 2 * SEGMENT_BYTES, 'archivedTo' in firstIn(point)]).toEqual([skipsArchived, skipsArchived]);
    expect(point.topics.map(({ missedRecords, lostRecords }) => missedRecords ?? lostRecords)).toEqual([0, 0]);
    await site.restore({ atMs: point.endedAtMs, topics: ['t'], ...(skipsArchived && from(archives)) });
    expect(await recordsIn(target)).toEqual(records);
    await target.admin.deleteTopic('t');
  }
  expect(points[3]!.point.bytes).toBeLessThan(SEGMENT_BYTES / 8);
});

test('the commands save, inspect and restore with a folder as the archive', async () => {
  await using scene = await Scene.start();
  const url = scene.pathOf('archive');
  mkdirSync(url);
  new Archives((clusterId) => new FolderStore(`${url}/${clusterId}`));
  await using eu = await testBroker({ listen: true });
  await using us = await testBroker({ listen: true });
  await create(eu.client(), 3);
  const [records, id] = [await recordsIn(eu.client()), await idOf(eu.client())];
  const [file, repository] = [scene.pathOf('file'), scene.pathOf('repository/')];
  const depends = `This backup depends on the archive. Restore it with --archive ARCHIVE_URL/${id}/`;
  const save = (to: string) => logdriveOk(['snapshot', 'save', to, '--skip-archived', '-s', eu.url!]);
  for (const to of [file, repository]) expect(`${(await save(to)).stdout}`).toContain(depends);
  expect((await save('-')).stdout.readUInt32LE(8)).toBe(9);
  expect(`${(await logdriveOk(['snapshot', 'inspect', file])).stdout}`).toContain(depends);
  await eu.stop();
  const restore = (...words: string[]) => logdrive(['snapshot', 'restore', ...words, '-s', us.url!]);
  expect(await restore(file)).toMatchObject({ code: 2, stderr: expect.stringContaining('Add --archive URL') });
  expect((await restore(file, '--archive', `${url}/other`)).stderr).toContain(`other/${id}/ has no archived`);
  for (const [backup, archive] of [
    [file, `${url}/${id}/`],
    [repository, url],
  ] as const) {
    const { code, stdout } = await restore(backup, '--archive', archive);
    expect([code, `${stdout}`.includes('archive.')]).toEqual([0, false]);
    expect(await recordsIn(us.client())).toEqual(records);
    await us.client().admin.deleteTopic('t');
  }
});
