/** `logdrive archive restore`, from folders into nodes of this process. */
// @module-tag slow
import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { type Client, utf8 } from '../../src/client/index.ts';
import { historyOf, LOSS_NUMBER_MIN, NEVER } from '../../src/protocol/index.ts';
import { History } from '../../src/server/history.ts';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { findPartitions, indexOf } from '../../src/tools/archive/contents.ts';
import { Site } from '../contract/records/site.ts';
import { logdrive } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';
import { CLUSTER_ID, putObject } from '../tools/archive/support/objects.ts';
import { SEGMENT_BYTES } from './support/cluster.ts';
import { Archives, fill, idOf, recordsIn, untilEvicted } from './support/copies.ts';

/** Each batch is a block. */
const LARGE = { valueBytes: 64 * 1024 };
const FILLER = new Uint8Array(SEGMENT_BYTES / 2);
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
  const again = await site.client.topic('t').read({ partition: 0, from: { timestamp: 1 }, maxRecords: 5 });
  expect(again.records.map(({ appendTime }) => appendTime)).toEqual(early.records.map(({ appendTime }) => appendTime));
  await expect(site.client.topic('t').read({ partition: 0, from: late.cursor })).rejects.toMatchObject({
    code: 'STALE_TOKEN',
    details: { resumeOffset: ends[0] },
  });
});

test('a cursor from after an accepted loss does not continue in the lost records that a restore brings back', async () => {
  new Archives((clusterId) => new FolderStore(join(url, clusterId)));
  const { client } = await Site.start();
  const { admin } = client;
  const topic = await admin.createTopic({ name: 't', partitions: 2, archive: { localBytes: 1 } });
  await fill(client, 4);
  const readTo = (from: string | { offset: number }, reader = client) =>
    reader.topic('t').read({ partition: 0, from, maxRecords: 1 });
  const before = await readTo({ offset: 2 });
  // Partition 0 accepts the loss of uploaded records, and only partition 1 uploads an object afterward.
  const clusterId = await idOf(client);
  const loss = { clusterId, number: LOSS_NUMBER_MIN, firstOffsets: [2, NEVER] };
  const mirror = { source: 'elsewhere', clusterId: 'e'.repeat(32), topicId: topic.id, epoch: 1 };
  await admin.setMirror('t', mirror, { timelines: [...historyOf(topic, clusterId), loss], again: true });
  const after = await readTo({ offset: 2 });
  await admin.promoteTopic('t', { forgetSource: true });
  const { offset } = await client.topic('t').append({ partition: 1, value: Buffer.from('new') });
  await admin.snapshot('t', 1);
  const isUploaded = async () => (await admin.describeTopic('t')).partitions[1]!.archived!.nextOffset > offset!;
  await eventually(isUploaded, { what: 'the upload' });

  const site = await Site.start();
  expect(await restore(site, '', join(url, clusterId))).toMatchObject({ code: 0 });
  expect((await readTo(before.cursor!, site.client)).records[0]).toMatchObject({ offset: 3 });
  await expect(readTo(after.cursor!, site.client)).rejects.toMatchObject({
    code: 'STALE_TOKEN',
    details: { resumeOffset: 2 },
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
  expect(stderr).toMatch(/at 0: 1\..*newest.*reuse the offsets.*last upload.*3 partitions.*positions.*Trims/s);
  expect((await site.client.topic('t', utf8).append({ partition: 0, value: 'new' })).offset).toBe(10);
  expect(contentOf(store.location)).toEqual(before);
  expect((await restore(site, '--as wide --partitions 5')).stderr).toContain('These begin at 0: 1, 3, 4.');
  expect((await site.client.admin.describeTopic('wide')).partitions).toHaveLength(5);
});

test('it names a recovery point only if every partition has objects', async () => {
  await putObject(store, 0, 2);
  await putObject(store, 0, 2, { partition: 2 });
  const warningOf = async (): Promise<{ readonly warning: string; readonly times: readonly number[] }> => {
    const { out, stderr } = await restore(undefined, '--output json');
    const { warnings, partitions } = JSON.parse(out);
    expect(stderr).toContain(warnings[0]);
    return { warning: warnings[0], times: partitions.map((row: { lastAppendTimeMs: number }) => row.lastAppendTimeMs) };
  };
  expect((await warningOf()).warning).not.toContain('recovery point');
  await putObject(store, 0, 10, { partition: 1 });
  const { warning, times } = await warningOf();
  expect(warning).toContain(`The recovery point is ${new Date(Math.min(...times)).toISOString()}.`);
});

describe('the description in the objects', () => {
  const inFolders = (): Archives => new Archives((clusterId) => new FolderStore(join(url, clusterId)));

  test('gives the topic its partitions, growths and settings', async () => {
    inFolders();
    const lost = await Site.start();
    const { admin } = lost.client;
    const retention = { maxAgeMs: 86_400_000, maxRecords: 1_000 };
    const settings = { 'retention.ms': '86400000', 'local.retention.ms': '3600000', 'segment.ms': '60000' };
    await admin.run('createTopic', { name: 't', retention, archive: { localMs: 3_600_000 }, kafka: { settings } });
    await fill(lost.client, 3);
    await admin.setPartitions('t', 2);
    await fill(lost.client, 3);
    await eventually(async () => (await admin.describeTopic('t')).growths![0]!.tails, { what: 'the tails' });
    await admin.setPartitions('t', 4);
    for (let batch = 0; batch < 4; batch++) await lost.client.topic('t').append({ partition: 0, value: FILLER });
    const isUploaded = async () => (await admin.describeTopic('t')).partitions[0]!.archived!.nextOffset > 48;
    await eventually(isUploaded, { what: 'an upload after the growth' });
    const location = join(url, await idOf(lost.client));

    const site = await Site.start();
    expect(await restore(site, '', location)).toMatchObject({ code: 0 });
    const topic = await site.client.admin.describeTopic('t');
    expect(topic).toMatchObject({ retention, archive: { localMs: 3_600_000 }, kafka: { settings } });
    expect([topic.partitions.length, topic.growths]).toEqual([4, [{ from: 1, tails: [48] }, { from: 2 }]]);

    expect(await restore(site, '--as u --archive-above 1MiB', location)).toMatchObject({ code: 0 });
    const beside = await site.client.admin.describeTopic('u');
    expect([beside.retention, beside.archive]).toEqual([{ maxRecords: 1_000 }, { localBytes: 2 ** 20 }]);
    expect(beside.kafka).toEqual({ settings: { 'segment.ms': '60000' } });
  });

  test('is missing from objects of version 1, so the command demands --partitions', async () => {
    await putObject(store, 0, 2, { described: false });
    const site = await Site.start();
    expect((await restore(site)).stderr).toMatch(/do not say how many partitions.*--partitions/);
    expect(await topicsIn(site.client)).toEqual([]);
    expect(await restore(site, '--partitions 2')).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('When partitions were added'),
    });
  });

  test('comes from the newest catalog among the objects that are not ignored', async () => {
    const described = (catalogIndex: number) => ({ catalogIndex, retention: { maxRecords: catalogIndex } });
    await putObject(store, 0, 2, { described: false });
    await putObject(store, 2, 4, { described: described(200) });
    await putObject(store, 4, 6, { described: described(100) });
    const ignored = await putObject(store, 6, 8, { described: described(300) });
    const site = await Site.start();
    const { stderr } = await restore(site, `--without ${ignored}`);
    expect(stderr).toMatch(/t is not archived, so all its records stay on the disks.*archive\.url/);
    expect((await site.client.admin.describeTopic('t')).retention).toEqual({ maxRecords: 200 });
  });

  test('gets a further growth from a higher --partitions, and refuses a lower one', async () => {
    await putObject(store, 0, 4, { described: { partitions: 2, growths: [{ from: 1, tails: [9] }] } });
    const site = await Site.start();
    expect((await restore(site, '--partitions 1')).stderr).toContain('--partitions must be at least 2');
    expect((await restore(site, '--partitions 4')).code).toBe(0);
    expect((await site.client.admin.describeTopic('t')).growths).toEqual([{ from: 1, tails: [4] }, { from: 2 }]);
    await site.client.topic('t', utf8).append({ partition: 3, value: 'new' });
    const records = await listOf(site.client.topic('t', utf8).subscribe({ from: 'earliest', to: 'tail' }));
    expect(records.map(({ value }) => value)).toEqual(['0', '1', '2', '3', 'new']);
  });
});

test('with --keep-gaps, no single bad response loses a record', async () => {
  for (const first of [0, 2, 4]) await putObject(store, first, first + 2);
  const site = await Site.start();
  const { read } = FolderStore.prototype;
  let left = 0;
  const spy = vi.spyOn(FolderStore.prototype, 'read').mockImplementation(async function (
    this: FolderStore,
    ...request
  ) {
    if (--left !== 0) return await read.apply(this, request);
    if (request[1] === 0) return Buffer.alloc(request[2]);
    throw new StoreError('missing', 'a proxy has answered with 404');
  });
  onTestFinished(() => spy.mockRestore());
  for (let bad = 1; left <= 0; bad++) {
    left = bad;
    expect((await restore(site, `--keep-gaps --as t${bad}`)).code).toBe(0);
    expect(await valuesIn(site, 0, `t${bad}`), `read ${bad}`).toBe('0=0 1=1 2=2 3=3 4=4 5=5');
  }
});

test('unreadable objects of another topic stop it only if that topic may have had the same name', async () => {
  await putObject(store, 0, 2);
  const other = { topic: 'other', topicId: 20 };
  const oldest = await putObject(store, 0, 2, other);
  const refused = [await putObject(store, 0, 2, { ...other, partition: 1 })];
  const { read } = FolderStore.prototype;
  const spy = vi.spyOn(FolderStore.prototype, 'read').mockImplementation(function (this: FolderStore, ...request) {
    if (refused.includes(request[0])) throw new StoreError('refused', 'the object is in cold storage');
    return read.apply(this, request);
  });
  onTestFinished(() => spy.mockRestore());
  expect((await restore(undefined)).code).toBe(0);
  refused.push(oldest);
  expect((await restore(undefined)).stderr).toMatch(/id 20 cannot be read.*cold storage.*add --topic-id 7/);
  expect((await restore(undefined, '--topic-id 7')).code).toBe(0);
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
