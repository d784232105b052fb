/** Backups and restores wait for many partitions at once: their round trips, their limits, and failures in between. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Client, LogError, type TopicSpec, utf8 } from '../../../src/client/index.ts';
import { listPartitions } from '../../../src/tools/archive/contents.ts';
import { surveyTopic } from '../../../src/tools/archive/topic-survey.ts';
import { NODE_FILES } from '../../../src/tools/backup/files.ts';
import { restoreArchive } from '../../../src/tools/backup/from-archive/restore-archive.ts';
import { readBlocks } from '../../../src/tools/backup/reader.ts';
import { Archives, fill, idOf } from '../../archive/support/copies.ts';
import type { Link } from '../../support/memory-store.ts';
import { intercepted } from '../mirror/support.ts';
import { DAY_MS, listOf, Scene } from './support/scene.ts';
import { Site } from './support/site.ts';

/** Far longer than anything else that a request waits for. */
const LINK_MS = 1_000;
const NAMES = ['a', 'b', 'c', 'd'];
const PARTITIONS = 8;
const KINDS: Readonly<Record<string, Omit<TopicSpec, 'name'>>> = {
  plain: {},
  compacted: { compaction: { tombstoneRetentionMs: DAY_MS } },
  stream: { streams: true },
  archived: { archive: {} },
};

const farLink: Link = (_, effect) => sleep(LINK_MS).then(effect);

function far(client: Client): Client {
  return intercepted(client, (_, __, call) => sleep(LINK_MS).then(call));
}

/** The length of the longest chain of requests that have waited for each other. */
async function roundTripsOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return Math.floor((performance.now() - beganMs) / LINK_MS);
}

async function create(client: Client, spec: Omit<TopicSpec, 'name'> = {}, names = NAMES): Promise<void> {
  for (const name of names) await client.admin.createTopic({ name, partitions: PARTITIONS, ...spec });
  await append(client, 'first', names);
}

/** Appends to every partition. No key is repeated, so compaction removes nothing. */
async function append(client: Client, value: string, names = NAMES): Promise<void> {
  const records = Array.from({ length: 100 }, (_, at) => ({ key: `${value} ${at}`, value }));
  for (const name of names) await Promise.all(records.map((record) => client.topic(name, utf8).append(record)));
}

async function recordsIn(client: Client, names = NAMES): Promise<string[]> {
  const all: string[] = [];
  for (const name of names) {
    const records = await listOf(client.topic(name, utf8).subscribe({ from: 'earliest', to: 'tail' }));
    all.push(...records.map(({ partition, offset, key, value }) => `${name}/${partition}/${offset} ${key} ${value}`));
  }
  return all.sort();
}

/** The topic and partition of each block with records. */
async function placesIn(path: string): Promise<string[]> {
  const blocks = await listOf(readBlocks(path));
  return blocks.flatMap(({ block }) =>
    block.kind === 'batches' ? `${block.batches.topic}/${block.batches.partition}` : [],
  );
}

/** Calls `act` before each read of records. */
function beforeReads(client: Client, act: (place: string) => unknown): Client {
  return intercepted(client, async (method, [topic, options], call) => {
    if (method === 'readBatches') await act(`${topic}/${(options as { partition: number }).partition}`);
    return await call();
  });
}

describe('32 partitions take the round trips of one', () => {
  test.for(Object.keys(KINDS))('in a backup, an increment and a restore of %s topics', async (kind) => {
    new Archives();
    const countsFor = async (names: string[], partitions: number): Promise<Record<string, number>> => {
      await using site = await Site.start();
      const { source, target } = site.scene;
      await source.admin.deleteTopic('log');
      await create(source, { ...KINDS[kind], partitions }, names);
      const save = (): Promise<unknown> => site.save(undefined, {}, far(source));
      const full = await roundTripsOf(save);
      await append(source, 'second', names);
      const increment = await roundTripsOf(save);
      const idle = await roundTripsOf(save);
      const restore = await roundTripsOf(() => site.restore({ client: far(target) }));
      expect(await recordsIn(target, names)).toEqual(await recordsIn(source, names));
      return { full, increment, idle, restore };
    };
    expect(await countsFor(NAMES, PARTITIONS)).toEqual(await countsFor(['a'], 1));
  });

  test('in a restore of positions, jobs and delayed records', async () => {
    const countFor = async (partitions: number): Promise<number> => {
      await using scene = await Scene.start();
      const { source, target } = scene;
      await create(source, { partitions }, ['a']);
      await source.admin.ensureQueue({ topic: 'a', name: 'work' });
      const positions = Array.from({ length: partitions }, (_, partition) => ({ topic: 'a', partition, next: 0 }));
      await source.admin.run('savePositions', { group: 'g', positions });
      for (const { partition } of positions)
        await source.topic('a', utf8).appendLater({ value: 'later', partition }, { afterMs: DAY_MS });
      await scene.save();
      const count = await roundTripsOf(async () => {
        const { topics } = await scene.restore('backup', { client: far(target) });
        expect(topics[0]!.groups[0]!.positions).toHaveLength(partitions);
      });
      expect(await listOf(target.admin.listLater('a'))).toHaveLength(partitions);
      return count;
    };
    expect(await countFor(31)).toBe(await countFor(1));
  });

  test('at the store, in a restore of named topics from a repository', async () => {
    const countFor = async (topics: string[], partitions: number): Promise<number> => {
      await using site = await Site.start();
      await create(site.scene.source, { partitions }, topics);
      await site.save();
      return await roundTripsOf(() => site.restore({ topics, store: site.memory.through(farLink) }));
    };
    // The last blocks, whose append times a new topic needs, are read 16 at a time.
    expect(await countFor(NAMES, PARTITIONS)).toBe((await countFor(['a'], 1)) + 1);
  });

  test('in restores from an archive, with and without a backup', async () => {
    const archives = new Archives();
    const countsFor = async (partitions: number): Promise<Record<string, number>> => {
      await using scene = await Scene.start();
      const { source, target, report } = scene;
      await source.admin.createTopic({ name: 't', partitions, archive: {} });
      await fill(source, 2);
      const clusterId = await idOf(source);
      const store = archives.folderOf(clusterId).through(farLink);
      const listed = await listPartitions(store);
      const save = await roundTripsOf(() => scene.save('backup', { client: far(source), skipsArchived: true }));
      const withoutBackup = await roundTripsOf(async () => {
        const survey = await surveyTopic(store, listed, { topic: 't', without: [] });
        const choices = { name: 'old', partitions, atGaps: 'stop' } as const;
        await restoreArchive({ client: far(target), store, clusterId, survey, report, ...choices });
      });
      // A list has pages of five objects.
      const openArchive = async () => ({ ...store, list: archives.open(clusterId).list });
      const withBackup = await roundTripsOf(() => scene.restore('backup', { client: far(target), openArchive }));
      expect(await recordsIn(target, ['t'])).toEqual(await recordsIn(source, ['t']));
      return { save, withoutBackup, withBackup };
    };
    expect(await countsFor(16)).toEqual(await countsFor(1));
  });
});

describe('a backup', () => {
  test('writes in the order of its plan, whichever read ends first', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    let reads = 0;
    await scene.save('backup', { client: beforeReads(scene.source, () => sleep(LINK_MS - 10 * reads++)) });
    const places = await placesIn(scene.pathOf('backup'));
    expect(places).toHaveLength(NAMES.length * PARTITIONS);
    expect(places).toEqual(places.toSorted());
  });

  test('reads large partitions one at a time', async () => {
    await using scene = await Scene.start();
    await scene.source.admin.createTopic({ name: 'a', partitions: 4 });
    for (const partition of [0, 1, 2, 3])
      await scene.source.topic('a').append({ value: new Uint8Array(300_000), partition });
    const timesMs: number[] = [];
    const client = beforeReads(scene.source, () => sleep(LINK_MS, timesMs.push(performance.now())));
    await scene.save('backup', { client });
    expect(timesMs.map((timeMs) => Math.floor((timeMs - timesMs[0]!) / LINK_MS))).toEqual([0, 1, 2, 3]);
  });

  test('writes nothing after a failed write, and is resumed', async () => {
    await using scene = await Scene.start();
    await create(scene.source, KINDS.compacted);
    let writes = 0;
    const open: typeof NODE_FILES.open = async (...words) => {
      const file = await NODE_FILES.open(...words);
      const write: typeof file.write = (...what) =>
        ++writes === 30 ? Promise.reject(new Error('the disk is full')) : file.write(...what);
      return { ...file, write };
    };
    await expect(scene.save('backup', { files: { ...NODE_FILES, open } })).rejects.toThrow('the disk is full');
    expect(writes).toBe(30);
    await scene.save('backup', { resume: true });
    await scene.restore();
    expect(await recordsIn(scene.target)).toEqual(await recordsIn(scene.source));
  });

  test('saves the other partitions if some have no leader, and names those in order', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const client = beforeReads(scene.source, async (place) => {
      if (place === 'a/3') await sleep(LINK_MS);
      if (place === 'a/3' || place === 'c/0') throw new LogError('NO_LEADER');
    });
    await expect(scene.save('backup', { client })).rejects.toThrow('2 parts could not be saved, first a/3');
    const read: string[] = [];
    await scene.save('backup', { client: beforeReads(scene.source, (place) => read.push(place)), resume: true });
    expect(read).toEqual(['a/3', 'c/0']);
    await scene.restore();
    expect(await recordsIn(scene.target)).toEqual(await recordsIn(scene.source));
  });

  test('reads a compacted partition again if it has waited for half of its tombstone retention', async () => {
    await using scene = await Scene.start();
    await create(scene.source, { partitions: 1 }, ['a']);
    await create(scene.source, { partitions: 1, compaction: { tombstoneRetentionMs: LINK_MS } }, ['b']);
    const read: string[] = [];
    const client = beforeReads(scene.source, (place) => sleep(place === 'a/0' ? LINK_MS : 0, read.push(place)));
    await scene.save('backup', { client });
    expect(read.sort()).toEqual(['a/0', 'b/0', 'b/0']);
  });

  test.for(['has fewer partitions', 'is trimmed'])(
    'leaves out a topic that is created again while it waits for its turn, and %s',
    async (how) => {
      await using scene = await Scene.start();
      const { source } = scene;
      await create(source, { partitions: 1 }, ['a']);
      await source.admin.createTopic({ name: 'b', partitions: 2 });
      await source.topic('b').append({ value: new Uint8Array(300_000), partition: 1 });
      const client = beforeReads(source, async (place) => {
        if (place !== 'a/0') return;
        await sleep(LINK_MS);
        await source.admin.deleteTopic('b');
        await create(source, { partitions: how === 'is trimmed' ? 2 : 1 }, ['b']);
        if (how === 'is trimmed') await source.admin.trim('b', 5, 1);
      });
      expect((await scene.save('backup', { client })).topics.map(({ name }) => name)).toEqual(['a']);
    },
  );
});

describe('a restore', () => {
  test('loads four large partitions at a time, and stops them when one fails', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await source.admin.createTopic({ name: 'a', partitions: 6 });
    for (let at = 0; at < 6 * 5; at++)
      await source.topic('a').append({ value: new Uint8Array(900_000), partition: at % 6 });
    await scene.save();
    const begun: unknown[] = [];
    const client = intercepted(target, async (method, [, partition], call) => {
      if (method !== 'batchAppender') return await call();
      begun.push(partition);
      await sleep(partition === 2 ? LINK_MS : 2 * LINK_MS);
      if (partition === 2) throw new Error('away');
      return await call();
    });
    await expect(scene.restore('backup', { client })).rejects.toThrow('away');
    expect(begun).toEqual([0, 1, 2, 3]);
    expect((await target.admin.describeTopic('a')).partitions.map(({ tail }) => tail)).toEqual([0, 0, 0, 0, 0, 0]);
  });

  test.for(['createTopic', 'append', 'readBatches'])(
    'has no request in flight after a failed %s, names its topics, and is resumed',
    async (failing) => {
      await using scene = await Scene.start();
      const { source, target } = scene;
      await create(source);
      await scene.save();
      let calls = 0;
      let inFlight = 0;
      const client = intercepted(target, async (method, _, call) => {
        if (method === failing && ++calls === 3) throw new Error('away');
        inFlight += 1;
        return await sleep(LINK_MS)
          .then(call)
          .finally(() => (inFlight -= 1));
      });
      await expect(scene.restore('backup', { client })).rejects.toThrow('away');
      expect(inFlight).toBe(0);
      const names = (await listOf(target.admin.listTopics())).map(({ name }) => name).sort();
      expect(scene.lines.at(-1)).toBe(
        `logdrive: the restore failed; repeat it, or delete these topics: ${names.join(', ')}`,
      );
      await scene.restore();
      expect(await recordsIn(target)).toEqual(await recordsIn(source));
    },
  );
});
