/** The archive of a topic whose offsets have the wide gap of a restore. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { historyOf, LOSS_NUMBER_MIN, NEVER } from '../../src/protocol/index.ts';
import { FolderStore } from '../../src/stores/folder-store.ts';
import { Site } from '../contract/records/site.ts';
import { searchRequest } from '../server/kafka/support/requests.ts';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { skipOffsets } from '../support/wide-gap.ts';
import { Archives, fill, idOf, recordsIn, untilEvicted } from './support/copies.ts';

const SEGMENTS = 4;
const RECORDS = 8 * SEGMENTS;
let url: string;

beforeEach(() => {
  url = mkdtempSync(join(tmpdir(), 'logdrive-wide-gaps-'));
  new Archives((clusterId) => new FolderStore(join(url, clusterId)));
  return () => rmSync(url, { recursive: true });
});

async function run(...words: string[]): Promise<{ code: unknown; out: string; stderr: string }> {
  const { code, stdout, stderr } = await logdrive(words, { timeoutMs: 600_000 });
  return { code, out: String(stdout), stderr };
}

/** Partition 0 has records on both sides of its gap, and partition 1 begins with its gap. All are archived. */
async function archived(): Promise<{ site: Site; location: string; resumesAt: number; records: string[][] }> {
  const site = await Site.start();
  const { client } = site;
  await client.admin.createTopic({ name: 't', archive: { localBytes: 1 } });
  await fill(client, SEGMENTS);
  await client.admin.setPartitions('t', 2);
  const resumesAt = await skipOffsets(client, 't');
  await fill(client, SEGMENTS);
  for (const partition of [0, 1]) await client.admin.snapshot('t', partition);
  await untilEvicted(client, resumesAt + RECORDS / 2);
  const isWhole = async (): Promise<boolean> =>
    (await client.admin.describeTopic('t')).partitions.every(({ tail, archived }) => archived!.nextOffset === tail);
  await eventually(isWhole, { what: 'the last uploads' });
  return { site, location: join(url, await idOf(client)), resumesAt, records: await recordsIn(client) };
}

test('nodes and commands read the evicted records on both sides of the gap', async () => {
  const { site, location, resumesAt, records } = await archived();
  expect(records.map(({ length }) => length)).toEqual([2 * RECORDS, RECORDS]);
  const topic = site.client.topic('t');
  const first = async (from: object): Promise<number | undefined> =>
    (await topic.read({ partition: 0, from: from as never })).records[0]?.offset;
  expect([await first({ offset: RECORDS }), await first({ last: RECORDS + 2 })]).toEqual([resumesAt, RECORDS - 2]);
  const [newer] = (await topic.read({ partition: 0, from: { offset: resumesAt } })).records;
  expect(await first({ timestamp: newer!.appendTime })).toBe(resumesAt);
  const found = await (await site.kafka('kafkaAddress')).ask('ListOffsets', searchRequest('t', newer!.timestamp));
  expect(found.topics[0].partitions[0]).toMatchObject({ errorCode: 0, offset: resumesAt });

  const listed = JSON.parse((await run('archive', 'ls', location, '--output', 'json')).out);
  expect(listed).toMatchObject([0, 1].map(() => ({ firstOffset: 0, nextOffset: resumesAt + RECORDS, gaps: [] })));
  expect(await run('archive', 'verify', location, '-s', site.broker.url!)).toMatchObject({ code: 0 });
  const cat = (...flags: string[]) => run('archive', 'cat', location, 't', '-p', '0', '--json', ...flags);
  const offsetsOf = async (...flags: string[]): Promise<number[]> =>
    (await cat(...flags)).out.match(/.+/g)!.map((line) => JSON.parse(line).offset);
  const offsets = records[0]!.map((record) => parseInt(record, 10));
  expect(await offsetsOf()).toEqual(offsets);
  expect(await offsetsOf(`--offset=-${RECORDS + 3}`)).toEqual(offsets.slice(RECORDS - 3));
  expect(await offsetsOf('--offset', `${RECORDS}`)).toEqual(offsets.slice(RECORDS));
  expect((await cat('--offset', `${RECORDS + 1}`)).stderr).toContain('STALE_TOKEN');
});

test('a restore keeps the gap, and its records resume above it', async () => {
  const { location, resumesAt, records } = await archived();
  const { partitions } = JSON.parse(
    (await run('archive', 'restore', location, 't', '--dry-run', '--output', 'json')).out,
  );
  expect(partitions[0].bytes / partitions[1].bytes).toBeCloseTo(2, 1);
  const { client, broker } = await Site.start();
  expect(await run('archive', 'restore', location, 't', '-s', broker.url!)).toMatchObject({ code: 0 });
  await untilEvicted(client, resumesAt);
  expect(await recordsIn(client)).toEqual(records);
  const { offset } = await client.topic('t').append({ partition: 0, value: Buffer.from('new') });
  expect(offset).toBeGreaterThan(resumesAt + 2 ** 20);
  expect((await client.admin.describeTopic('t')).partitions).toMatchObject([
    { records: 2 * RECORDS + 1, lostOffsets: [{ from: RECORDS, to: resumesAt }, { to: offset }] },
    { records: RECORDS },
  ]);
  await expect(client.topic('t').read({ partition: 0, from: { offset: RECORDS + 1 } })).rejects.toMatchObject({
    code: 'STALE_TOKEN',
    details: { resumeOffset: RECORDS },
  });
});

test('a limit on records keeps archived records before the gap, and a trim beyond it drops their objects', async () => {
  const { site, resumesAt, records } = await archived();
  const { admin } = site.client;
  const firstPartition = async () => (await admin.describeTopic('t')).partitions[0]!;
  const { objects } = (await firstPartition()).archived!;
  await admin.setRetention('t', { maxRecords: RECORDS + 12 });
  await eventually(async () => (await firstPartition()).earliest > 0, { what: 'the retention' });
  expect((await recordsIn(site.client))[0]!.slice(-RECORDS - 12)).toEqual(records[0]!.slice(RECORDS - 12));
  await admin.trim('t', resumesAt + 2, 0);
  expect((await recordsIn(site.client))[0]).toEqual(records[0]!.slice(RECORDS + 2));
  expect((await firstPartition()).archived!.objects).toBeLessThan(objects - 2);
});

test('a restore brings back readable records that the cluster had lost after their upload', async () => {
  const { client } = await Site.start();
  const { admin } = client;
  const topic = await admin.createTopic({ name: 't', partitions: 2, archive: { localBytes: 1 } });
  await fill(client, SEGMENTS);
  const records = await recordsIn(client);
  const { nextOffset } = (await admin.describeTopic('t')).partitions[0]!.archived!;
  // Partition 0 accepts the loss of uploaded records, and only partition 1 uploads an object afterward.
  const clusterId = await idOf(client);
  const loss = { clusterId, number: LOSS_NUMBER_MIN, firstOffsets: [2, NEVER], resumesAt: 2 ** 40 };
  const mirror = { source: 'elsewhere', clusterId: 'e'.repeat(32), topicId: topic.id, epoch: 1 };
  await admin.setMirror('t', mirror, { timelines: [...historyOf(topic, clusterId), loss], again: true });
  await admin.promoteTopic('t', { forgetSource: true, keepOffsets: true });
  await client.topic('t').append({ partition: 1, value: Buffer.from('new') });
  await admin.snapshot('t', 1);
  const isUploaded = async () => (await admin.describeTopic('t')).partitions[1]!.archived!.nextOffset > RECORDS;
  await eventually(isUploaded, { what: 'the upload' });

  const target = await Site.start();
  expect(await run('archive', 'restore', join(url, clusterId), 't', '-s', target.broker.url!)).toMatchObject({
    code: 0,
  });
  expect((await recordsIn(target.client))[0]!.slice(0, nextOffset)).toEqual(records[0]!.slice(0, nextOffset));
  const read = (offset: number) => target.client.topic('t').read({ partition: 0, from: { offset } });
  expect((await read(3)).records[0]).toMatchObject({ offset: 3 });
  // This reader has undone the records that are back now, so it must not continue after them.
  const refusal = await read(2 ** 40 + 1).catch((error) => error);
  expect([refusal.code, refusal.details.resumeOffset]).toEqual(['STALE_TOKEN', undefined]);
});
