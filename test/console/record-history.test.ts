import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LogError, type TopicSpec } from '../../src/client/index.ts';
import { hasRecords, type Page, placeAtTail, readPage } from '../../src/console/record-history.ts';
import { offsetsIn, RangeReader, rangeOf, readPageAfter } from '../../src/console/record-range.ts';
import { testBroker } from '../../src/testing/index.ts';

const MiB = 1024 * 1024;
const { signal } = new AbortController();

async function setUp(spec: Omit<TopicSpec, 'name'>) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 't', ...spec });
  const topic = client.topic('t');
  /** The ids of all appended records, newest first. */
  const appended: string[] = [];
  const append = async (partition: number, count: number, size = 1): Promise<void> => {
    const records = Array.from({ length: count }, () => ({ partition, value: new Uint8Array(size) }));
    const { offset } = await topic.appendBatch(records);
    for (let at = 0; at < count; at++) appended.unshift(`${partition}/${offset! + at}`);
    await sleep(2);
  };
  const tails = async () => (await client.admin.describeTopic('t')).partitions.map(placeAtTail);
  const readAll = async (): Promise<Page[]> => {
    const pages = [await readPage(topic, await tails(), signal)];
    while (pages.at(-1)!.older.some(hasRecords)) pages.push(await readPage(topic, pages.at(-1)!.older, signal));
    return pages;
  };
  return { admin: client.admin, topic, appended, append, tails, readAll };
}

function idsIn(...pages: Page[]): string[] {
  return pages.flatMap(({ records }) => records.map(({ partition, offset }) => `${partition}/${offset}`).reverse());
}

test('pages list every record once, newest first, across busy, quiet and empty partitions', async () => {
  const { appended, append, readAll } = await setUp({ partitions: 4 });
  await append(2, 3);
  for (let turn = 0; turn < 20; turn++) await append(turn % 2, 1 + turn);
  await append(0, 130);
  const pages = await readAll();
  expect(idsIn(...pages)).toEqual(appended);
  expect(pages.map(({ records }) => records.length)).toEqual([100, 100, 100, 43]);
  expect(pages.some(({ isPartial }) => isPartial)).toBe(false);
});

test('a range is counted and read in the order of time, and pages turn forward again', async () => {
  const { admin, topic, appended, append, readAll } = await setUp({ partitions: 3 });
  for (let turn = 0; turn < 12; turn++) await append(turn % 2, 20, 20_000);
  for (let turn = 0; turn < 6; turn++) await append(turn % 3, 15);
  const { partitions } = await admin.describeTopic('t');
  const range = await rangeOf(topic, partitions, ['earliest', 'latest'], signal);
  expect(offsetsIn(range.spans)).toBe(appended.length);
  const reader = new RangeReader(topic, range);
  const read: string[] = [];
  const more = () => reader.next(1_000, signal);
  for (let records = await more(); records.length > 0; records = await more())
    read.push(...records.map(({ partition, offset }) => `${partition}/${offset}`));
  expect(read).toEqual(appended.toReversed());

  const [newest, second, third] = await readAll();
  const previous = await readPageAfter(topic, partitions, third!.older, signal);
  const next = await readPageAfter(topic, partitions, previous.newer!, signal);
  const last = await readPageAfter(topic, partitions, next.newer!, signal);
  expect(idsIn(last, next, previous)).toEqual(idsIn(newest!, second!, third!));
  expect(last.newer).toBeUndefined();
});

test('a range names a partition that it cannot read, and notices a trim', async () => {
  const { admin, topic, append } = await setUp({ partitions: 2 });
  await append(0, 10);
  const [known, other] = (await admin.describeTopic('t')).partitions;
  const range = await rangeOf(topic, [known!, { ...other!, state: 'unknown' }], ['earliest', 'latest'], signal);
  await admin.trim('t', 4, 0);
  const reader = new RangeReader(topic, range);
  expect(await reader.next(100, signal)).toHaveLength(6);
  expect([reader.isOvertaken, [...reader.failures.keys()]]).toEqual([true, [1]]);
});

test('a window that has larger records than expected loses none of them', async () => {
  const { appended, append, readAll } = await setUp({});
  for (let turn = 0; turn < 8; turn++) await append(0, 1, 200_000);
  for (let turn = 0; turn < 12; turn++) await append(0, 1);
  expect(idsIn(...(await readAll()))).toEqual(appended);
});

test('a page of large records ends at its size limit, says so, and leaves the rest for later', {
  tags: 'slow',
}, async () => {
  const { appended, append, readAll } = await setUp({ partitions: 20 });
  for (let turn = 0; turn < 40; turn++) await append(turn % 20, 1, MiB - 100);
  const pages = await readAll();
  expect(pages[0]!.isPartial).toBe(true);
  expect(Math.max(...pages.map(({ records }) => records.length))).toBeLessThanOrEqual(24);
  expect(idsIn(...pages).sort()).toEqual(appended.sort());
});

test('an older page of a topic with 256 partitions reads only some of them', { tags: 'slow' }, async () => {
  const { topic, appended, append, tails } = await setUp({ partitions: 256 });
  for (let partition = 0; partition < 256; partition++) await append(partition, 20);
  const reads = vi.spyOn(topic, 'readBatches');
  const first = await readPage(topic, await tails(), signal);
  expect(reads.mock.calls.length).toBeLessThan(350);
  reads.mockClear();
  const second = await readPage(topic, first.older, signal);
  expect(reads.mock.calls.length).toBeLessThan(100);
  expect(idsIn(first, second)).toEqual(appended.slice(0, 200));
});

test('a partition that cannot be read is named, and hides no other partition', async () => {
  const { topic, append, tails } = await setUp({ partitions: 3 });
  for (const partition of [0, 1, 2]) await append(partition, 1);
  const [first, second, third] = await tails();
  vi.spyOn(topic, 'readBatches').mockRejectedValueOnce(new LogError('NO_LEADER', 'It has no leader.'));
  const page = await readPage(topic, [first!, second!, { ...third!, before: undefined }], signal);
  expect(idsIn(page)).toEqual(['1/0']);
  expect([...page.failures.keys()]).toEqual([0, 2]);
  expect(idsIn(await readPage(topic, page.older, signal))).toEqual(['0/0']);
});

test('a page ends at the records that were trimmed after its start was chosen', async () => {
  const { admin, topic, appended, append, tails } = await setUp({});
  for (let turn = 0; turn < 6; turn++) await append(0, 5);
  const places = await tails();
  await admin.trim('t', 20);
  const page = await readPage(topic, places, signal);
  expect(idsIn(page)).toEqual(appended.slice(0, 10));
  expect([page.failures.size, page.older.some(hasRecords)]).toEqual([0, false]);
});
