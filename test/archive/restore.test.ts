/** `logdrive archive restore`, from folders into nodes of this process. */
// @module-tag slow
import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { type Client, utf8 } from '../../src/client/index.ts';
import { History } from '../../src/server/history.ts';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { findPartitions, indexOf } from '../../src/tools/archive/contents.ts';
import { Site } from '../contract/records/site.ts';
import { logdrive } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { putObject } from '../tools/archive/support/objects.ts';
import { Archives, fill, idOf, recordsIn, untilEvicted } from './support/copies.ts';

const CLUSTER_ID = 'c'.repeat(32);
/** Each batch is a block. */
const LARGE = { valueBytes: 64 * 1024 };
let url: string;
let store: FolderStore;

beforeEach(() => {
  url = mkdtempSync(join(tmpdir(), 'logdrive-restore-'));
  store = new FolderStore(join(url, CLUSTER_ID));
  return () => rmSync(url, { recursive: true });
});

async function restore(site: Site | undefined, flags = '', location = store.location) {
  const server = site === undefined ? ['--dry-run'] : ['-s', site.broker.url!];
  const words = ['archive', 'restore', location, 't', ...server, ...flags.split(' ').filter(Boolean)];
  const { code, stdout, stderr } = await logdrive(words, { timeoutMs: 600_000 });
  return { code, out: String(stdout), stderr };
}

/** The offset and value of each record of a partition. */
async function valuesIn({ client }: Site, partition = 0, topic = 't'): Promise<string> {
  const records = await listOf(client.topic(topic, utf8).subscribe({ from: 'earliest', to: 'tail' }));
  const own = records.filter((record) => record.partition === partition);
  return own.map(({ offset, value }) => `${offset}=${value.trim()}`).join(' ');
}

const topicsIn = async ({ admin }: Client): Promise<string[]> => (await listOf(admin.listTopics())).map((t) => t.name);
const contentOf = (folder: string): unknown => readdirSync(folder).map((name) => [name, readFileSync(folder + name)]);

/** Fails the reads of an object's records, but not those of its index. */
function failBlocksOf(object: string): { mockRestore(): void } {
  const { read } = FolderStore.prototype;
  const spy = vi.spyOn(FolderStore.prototype, 'read').mockImplementation(function (this: FolderStore, ...request) {
    if (request[0] === object && request[1] === 0) throw new StoreError('refused', 'the keys have expired');
    return read.apply(this, request);
  });
  onTestFinished(() => spy.mockRestore());
  return spy;
}

function setFreeBytes(diskFreeBytes: number): void {
  const facts = { diskFreeBytes, diskTotalBytes: 1_000_000, roundTripMs: {} };
  const spy = vi.spyOn(History.prototype, 'facts').mockReturnValue(facts);
  onTestFinished(() => spy.mockRestore());
}

test("a cluster's history is archived again, on a new timeline, and its cursors continue", async () => {
  new Archives((clusterId) => new FolderStore(join(url, clusterId)));
  const lost = await Site.start();
  const { id } = await lost.client.admin.createTopic({ name: 't', partitions: 2, archive: {} });
  await lost.client.topic('t').appendBatch([0, 1, 2].map(() => ({ partition: 0, value: Buffer.from('trimmed') })));
  await lost.client.admin.trim('t', 1, 0);
  await fill(lost.client, 12);
  await lost.client.admin.setArchive('t', { isPaused: true });
  await lost.client.topic('t').append({ partition: 0, value: Buffer.from('not uploaded') });
  const { partitions } = await lost.client.admin.describeTopic('t');
  const ends = partitions.map(({ archived }) => archived!.nextOffset);
  const records = (await recordsIn(lost.client)).map((all, at) => all.filter((r) => parseInt(r, 10) < ends[at]!));
  const early = await lost.client.topic('t').read({ partition: 0, from: 'earliest', maxRecords: 5 });
  const late = await lost.client.topic('t').read({ partition: 0, from: { offset: partitions[0]!.tail - 1 } });
  const clusterId = await idOf(lost.client);

  const site = await Site.start();
  const { code, stderr } = await restore(site, '--archive-above 32KiB', join(url, clusterId));
  expect(code, stderr).toBe(0);
  await untilEvicted(site.client, 40);
  expect(await recordsIn(site.client)).toEqual(records);
  const topic = await site.client.admin.describeTopic('t');
  expect(topic).toMatchObject({
    archive: { localBytes: 32 * 1024 },
    timelines: [{ clusterId, number: id }, { firstOffsets: ends }],
  });
  expect(topic.mirror).toBeUndefined();
  const continued = await site.client.topic('t').read({ partition: 0, from: early.cursor });
  expect(continued.records[0]!.offset).toBe(early.nextOffset);
  await expect(site.client.topic('t').read({ partition: 0, from: late.cursor })).rejects.toMatchObject({
    code: 'STALE_TOKEN',
    details: { resumeOffset: ends[0] },
  });
});

test('it keeps partitions and offsets, says what it cannot know, and leaves the source unchanged', async () => {
  await putObject(store, 4, 8);
  await putObject(store, 6, 10);
  await putObject(store, 0, 2, { partition: 2, mark: 'p' });
  const before = contentOf(store.location);
  const site = await Site.start();
  const { code, out, stderr } = await restore(site);
  expect([code, out.split('\n')[0]]).toEqual([0, 'restored and verified 2 partitions of t']);
  expect([await valuesIn(site), await valuesIn(site, 2)]).toEqual(['4=4 5=5 6=6 7=7 8=8 9=9', '0=p0 1=p1']);
  expect(stderr).toMatch(/3 partitions.*--partitions.*at 0: 1\..*newest.*were added.*settings.*positions.*Trims/s);
  expect(await site.client.topic('t', utf8).append({ partition: 0, value: 'new' })).toMatchObject({ offset: 10 });
  expect(contentOf(store.location)).toEqual(before);
  expect((await restore(site, '--as wide --partitions 5')).stderr).toContain('These begin at 0: 1, 3, 4.');
  expect((await site.client.admin.describeTopic('wide')).partitions).toHaveLength(5);
});

test('it changes no existing topic, even an empty one', async () => {
  await putObject(store, 0, 2);
  const site = await Site.start();
  const existing = await site.client.admin.createTopic({ name: 't' });
  expect((await restore(site)).stderr).toContain('Topic "t" already exists, and a restore never changes it');
  expect(await site.client.admin.describeTopic('t')).toMatchObject({ id: existing.id, partitions: [{ tail: 0 }] });
});

test.each([
  ['--partitions 1', '--partitions must be at least 2'],
  ['--keep-gaps --accept-missing', 'not both'],
  ['--without other.records', 't has no object other.records'],
  ['--topic-id 8', 'has no records of topic t with id 8'],
  ['--archive-after 1d', 'archive.url'],
])('it refuses %s, and creates nothing', async (flags, message) => {
  await putObject(store, 0, 2, { partition: 1 });
  const site = await Site.start();
  const { code, stderr } = await restore(site, flags);
  expect([code === 0, stderr, await topicsIn(site.client)]).toEqual([false, expect.stringContaining(message), []]);
});

test('without archive limits, it refuses a history that does not fit the disks', async () => {
  new Archives();
  await putObject(store, 0, 4, LARGE);
  await putObject(store, 0, 4, LARGE);
  setFreeBytes(50_000 + 250_000);
  const site = await Site.start();
  expect((await restore(site)).stderr).toMatch(/need about 262.* has room for 250.*Add --archive-after/);
  expect(await topicsIn(site.client)).toEqual([]);
  expect((await restore(site, '--as archived --archive-above 1KiB')).code).toBe(0);
  setFreeBytes(50_000 + 270_000);
  expect((await restore(await Site.start())).code).toBe(0);
});

describe('at a gap', () => {
  beforeEach(async () => {
    await putObject(store, 0, 2);
    truncateSync(store.location + (await putObject(store, 4, 6)), 100);
    await putObject(store, 6, 8);
  });

  test('a dry run shows it without a cluster', async () => {
    const { code, out, stderr } = await restore(undefined);
    expect(out).toMatch(/\nPARTITION +FIRST +NEXT +SIZE +LAST APPEND +GAPS\n +0 +0 +8 .*01\.006Z +offsets 2 to 5\n$/);
    expect([code, stderr]).toEqual([1, expect.stringContaining('.records is unreadable')]);
    const { partitions } = JSON.parse((await restore(undefined, '--accept-missing --output json')).out);
    expect(partitions).toMatchObject([{ firstOffset: 6, nextOffset: 8, gaps: [{ firstOffset: 2, nextOffset: 6 }] }]);
  });

  test('it stops before any change, and each choice that it names works', async () => {
    const site = await Site.start();
    expect((await restore(site)).stderr).toMatch(/t\/0: offsets 2 to 5\n.*--keep-gaps.*--accept-missing/s);
    expect(await topicsIn(site.client)).toEqual([]);
    expect((await restore(site, '--keep-gaps')).stderr).toContain('t/0: offsets 2 to 5 are not restored');
    expect(await valuesIn(site)).toBe('0=0 1=1 6=6 7=7');
    expect((await restore(site, '--accept-missing --as u')).stderr).toContain('u/0: offsets 0 to 5 are not restored');
    expect(await valuesIn(site, 0, 'u')).toBe('6=6 7=7');
  });
});

test('it stops at a damaged block, and continues with --keep-gaps', async () => {
  await putObject(store, 0, 2);
  const path = store.location + (await putObject(store, 2, 4));
  await putObject(store, 4, 6);
  writeFileSync(path, readFileSync(path).fill(7, 10, 14));
  const site = await Site.start();
  expect((await restore(site)).stderr).toMatch(/cannot be read at offset 2.*--keep-gaps/s);
  expect((await restore(site, '--keep-gaps')).code).toBe(0);
  expect(await valuesIn(site)).toBe('0=0 1=1 4=4 5=5');
});

test('it says how to ignore a damaged object that it has loaded in part', async () => {
  await putObject(store, 0, 2);
  const object = await putObject(store, 2, 8, LARGE);
  await putObject(store, 8, 10);
  const bytes = readFileSync(store.location + object);
  const [last] = (await indexOf(store, (await findPartitions(store))[0]!.objects[1]!)).blocks.slice(-1);
  writeFileSync(store.location + object, bytes.fill(7, last!.position + 10, last!.position + 14));
  const site = await Site.start();
  expect.soft((await restore(site)).stderr).toMatch(/--without OBJECT.*Delete the topic first/);
  const flags = `--keep-gaps --without ${object}`;
  expect((await restore(site, flags)).stderr).toContain('the batch at 8 differs');
  await site.client.admin.deleteTopic('t');
  expect((await restore(site, flags)).code).toBe(0);
  expect(await valuesIn(site)).toBe('0=0 1=1 8=8 9=9');
});

test('it stops at objects that disagree, until the operator has chosen a history', async () => {
  await putObject(store, 0, 2);
  const lost = [await putObject(store, 2, 4), await putObject(store, 4, 6)];
  const kept = await putObject(store, 2, 4, { mark: 'new', startMs: 2_000 });
  const site = await Site.start();
  const { stderr } = await restore(site, '--keep-gaps');
  expect(stderr).toMatch(new RegExp(`different records at offset 2\n +${lost[0]}.*\n +${kept}.*--without`, 's'));
  expect((await restore(site, `--without ${lost[0]}`)).stderr).toContain('from offset 4 on are older');
  expect(await topicsIn(site.client)).toEqual([]);
  expect((await restore(site, `--without ${lost[0]} --without ${lost[1]}`)).code).toBe(0);
  expect(await valuesIn(site)).toBe('0=0 1=1 2=new2 3=new3');
});

describe('an interrupted restore', () => {
  async function interrupted(flags = ''): Promise<{ readonly site: Site; readonly first: string }> {
    const first = await putObject(store, 0, 2, LARGE);
    const failure = failBlocksOf(await putObject(store, 2, 4));
    const site = await Site.start();
    expect((await restore(site, flags)).stderr).toMatch(/repeat it to continue.*the keys have expired/s);
    failure.mockRestore();
    return { site, first };
  }

  test('keeps its topic closed, and is resumed at its tail', async () => {
    const { site } = await interrupted('--partitions 2');
    const append = await logdrive(['produce', 't', '-s', site.broker.url!], { stdin: 'early\n' });
    expect(append.stderr).toContain('is being restored');
    expect((await restore(site)).stderr).toContain('has 2 partitions and 1 replica');
    expect(await restore(site, '--partitions 2')).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('resuming'),
    });
    expect(await valuesIn(site)).toBe('0=0 1=1 2=2 3=3');
  });

  test('has had its archive limits from the start, and takes new ones', async () => {
    new Archives();
    const { site } = await interrupted('--archive-after 1s');
    expect((await site.client.admin.describeTopic('t')).archive).toEqual({ localMs: 1_000 });
    expect((await restore(site, '--archive-above 1KiB')).code).toBe(0);
    expect((await site.client.admin.describeTopic('t')).archive).toEqual({ localBytes: 1_024 });
  });

  test('is not completed from another history', async () => {
    const { site, first } = await interrupted();
    await putObject(store, 0, 2, { mark: 'other' });
    expect((await restore(site, `--without ${first}`)).stderr).toContain('the batch at 0 differs');
    expect((await site.client.admin.describeTopic('t')).mirror).toBeDefined();
  });

  test('keeps the records whose objects have been deleted since, unless the operator gives them up', async () => {
    const { site, first } = await interrupted();
    rmSync(store.location + first);
    expect((await restore(site, '--keep-gaps')).stderr).toMatch(/t\/0: offsets 0 to 1\n.*--accept-missing/s);
    expect((await site.client.admin.describeTopic('t')).partitions[0]!.earliest).toBe(0);
    expect((await restore(site, '--accept-missing')).code).toBe(0);
    expect(await valuesIn(site)).toBe('2=2 3=3');
  });

  test('is not completed from another topic of that name', async () => {
    const { site } = await interrupted();
    await putObject(store, 0, 8, { topicId: 20 });
    expect((await restore(site)).stderr).toContain('add --topic-id 7 or 20');
    expect((await restore(site, '--topic-id 20')).stderr).toContain('already exists');
  });
});
