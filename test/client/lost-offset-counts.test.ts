/** Every count of records leaves out the offsets that a restore has skipped. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { previewDeletion } from '../../src/client/admin/deletion-preview.ts';
import { connect, json } from '../../src/client/index.ts';
import { recordsIn } from '../../src/console/format.ts';
import { Site } from '../contract/records/site.ts';
import { logdrive } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { skipOffsets } from '../support/wide-gap.ts';

/** Partition 0 has three records before its gap, and two after it. Partition 1 has one record, after its gap. */
async function setUp() {
  const site = await Site.start();
  const { client } = site;
  const append = (partition: number, count: number) =>
    client.topic('t').appendBatch(Array.from({ length: count }, () => ({ partition, value: Buffer.from('1') })));
  await client.admin.createTopic({ name: 't', partitions: 2 });
  await append(0, 3);
  const resumesAt = await skipOffsets(client, 't');
  await append(0, 2);
  await append(1, 1);
  const printed = async (...words: string[]): Promise<string> =>
    String((await logdrive([...words, '-s', site.broker.url!])).stdout);
  const save = (next: number) => client.admin.savePositions('g', [{ topic: 't', partition: 0, next }]);
  return { site, client, admin: client.admin, resumesAt, printed, save };
}

test('a topic reports its records and its lost offsets', async () => {
  const { admin, resumesAt, printed } = await setUp();
  const topic = await admin.describeTopic('t');
  expect(topic.partitions).toMatchObject([
    { records: 5, lostOffsets: [{ from: 3, to: resumesAt }] },
    { records: 1, lostOffsets: [{ from: 0, to: resumesAt }] },
  ]);
  expect(recordsIn(topic)).toBe(6);
  expect(await printed('topic', 'ls')).toMatch(/^t\s+2\s+1\s+6\s/m);
});

test('a group counts its unread records, and knows their age', async () => {
  const { admin, resumesAt, printed, save } = await setUp();
  await save(3);
  await sleep(5_000);
  const { partitions, unsaved } = JSON.parse(await printed('group', 'info', 'g', '--output', 'json'));
  expect([partitions[0].lag, Math.floor(partitions[0].lagMs / 1_000), unsaved]).toEqual([2, 5, 1]);
  const preview = await previewDeletion(admin, 't', new AbortController().signal);
  expect(preview).toEqual(['Stored: 6 records', 'Group g: 3 unread records']);
  const reset = async (to: 'earliest' | 'latest') =>
    (await admin.resetGroup('g', { to, partition: 0, dryRun: true })).partitions[0];
  expect(await reset('latest')).toMatchObject({ repeated: 0, skipped: 2 });
  await save(resumesAt + 1);
  expect(await reset('earliest')).toMatchObject({ repeated: 4, skipped: 0 });
});

test('the failure of a group counts the records up to the one that its codec refuses', async () => {
  const { client, admin, resumesAt, save } = await setUp();
  await client.topic('t').append({ partition: 0, value: Buffer.from('{') });
  await admin.describeTopic('t');
  await save(2);
  const reading = listOf(client.topic('t', json()).subscribe({ group: 'g', saveMs: false }));
  await expect(reading).rejects.toMatchObject({ details: { offset: resumesAt + 2 } });
  const { failure } = (await admin.describeGroup('g', { details: true })).partitions.find(
    ({ partition }) => partition === 0,
  )!;
  expect(failure).toMatchObject({ records: { count: 4 } });
});

test('the last records and the lag of a subscription reach across the gap', async () => {
  const { client, resumesAt, printed, site } = await setUp();
  const offsets = [2, resumesAt, resumesAt + 1];
  const subscription = client.topic('t').subscribe({ partitions: [0], from: { last: 3 }, to: 'tail' });
  const seen: [number, number][] = [];
  for await (const { offset } of subscription) seen.push([offset, subscription.lag]);
  expect(seen).toEqual(offsets.map((offset, at) => [offset, 2 - at]));
  const lines = await printed('consume', 't', '-p', '0', '--offset=-3', '-e', '--json');
  expect(lines.match(/.+/g)!.map((line) => JSON.parse(line).offset)).toEqual(offsets);
  const url = `${site.broker.url!.replace(/^ws/, 'http').replace(/\/v1\/ws$/, '')}/v1/topics/t/records`;
  const page = await (await fetch(`${url}?partition=0&last=3`, { headers: { accept: 'application/json' } })).json();
  expect(page.records.map(({ offset }: { offset: number }) => offset)).toEqual(offsets);
});

test('the lag of a running subscription leaves out a gap that its metadata lacked', async () => {
  const { site, client } = await setUp();
  await using other = await connect(site.broker.url!);
  const subscription = client.topic('t').subscribe({ partitions: [0], from: 'latest' });
  await subscription.caughtUp();
  await skipOffsets(other, 't');
  await other.topic('t').append({ partition: 0, value: Buffer.from('1') });
  await sleep(100);
  expect(subscription.lag).toBe(1);
});

test('the metrics count records', async () => {
  const { site, client, admin } = await setUp();
  await listOf(client.topic('t').subscribe({ from: 'earliest', to: 'tail' }));
  await admin.trim('t', 1, 0);
  const text = await site.broker.metrics();
  for (const [name, value] of [
    ['records', 5],
    ['lifetime_records', 6],
    ['append_records_total', 6],
    ['read_records_total', 6],
  ]) {
    expect(text.match(new RegExp(`^logdrive_topic_${name}{topic="t"} (.*)`, 'm'))?.[1], `${name}`).toBe(`${value}`);
  }
});
