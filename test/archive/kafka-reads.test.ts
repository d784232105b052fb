/** Kafka's clients read and search an archived topic, on the node with its replica and on another one. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { TIMES } from '../../src/server/kafka/records/list-offsets.ts';
import { CODES } from '../../src/server/kafka/wire/errors.ts';
import { batchOf, fetchFrom, produce } from '../server/kafka/support/requests.ts';
import { ArchivedSite, LATENCY_MS, RECORDS, timestampOf, valueAt } from './support/archived-site.ts';

const SIDES = ['replica', 'other'] as const;
const OFFSETS = Array.from({ length: RECORDS }, (_, offset) => offset);

test.each(SIDES)('cold partitions download together, and hold up no other partition: %s', async (side) => {
  const site = await ArchivedSite.start(3);
  const wire = site.cluster.connect(site.nodes[side]);
  await produce(wire, 'hot', batchOf(['new']));
  const wanted = (partition: number, fetchOffset = 0) => ({ partition, fetchOffset, partitionMaxBytes: 1 << 20 });
  const fetch = async (hotOffset: number): Promise<boolean[]> => {
    const cold = { topic: 'cold', partitions: [wanted(0), wanted(1), wanted(2)] };
    const topics = [cold, { topic: 'hot', partitions: [wanted(0, hotOffset)] }];
    const { responses } = await wire.ask('Fetch', { minBytes: 1, maxWaitMs: 10_000, topics });
    const all = responses.flatMap(({ partitions }: { partitions: object[] }) => partitions);
    expect(all).toMatchObject(Array(4).fill({ errorCode: 0 }));
    return all.map(({ records }: { records: Uint8Array }) => records.length > 0);
  };
  for (const mode of ['hanging', 'failing'] as const) {
    site.mode = mode;
    const startMs = Date.now();
    expect(await fetch(0)).toEqual([false, false, false, true]);
    expect(Date.now() - startMs).toBeLessThan(LATENCY_MS);
    if (mode === 'hanging') expect(site.running).toBe(3);
    expect(await fetch(1)).toEqual([false, false, false, false]);
  }
  site.mode = 'up';
  await sleep(2_000);
  const startMs = Date.now();
  expect((await fetch(1)).slice(0, 3)).toContain(true);
  // The response does not wait for the periodic check of idle partitions.
  expect(Date.now() - startMs).toBeLessThan(300);
});

test.each(SIDES)('a consumer gets the whole history, and a search is exact at each seam: %s', async (side) => {
  const site = await ArchivedSite.start();
  const node = site.nodes[side];
  expect(await site.listOffset(node, timestampOf(14))).toBe(OFFSETS.find((at) => timestampOf(at) >= timestampOf(14)));
  expect(site.gets).toBe(2);
  const wire = site.cluster.connect(node);
  const values: string[] = [];
  while (values.length < RECORDS)
    values.push(...(await fetchFrom(wire, 'cold', values.length, { maxWaitMs: 500 })).values);
  expect(values).toEqual(OFFSETS.map(valueAt));

  for (const earliest of [0, 5]) {
    await site.cluster.client.admin.trim('cold', earliest);
    const kept = OFFSETS.slice(earliest);
    const largest = Math.max(...kept.map(timestampOf));
    for (const timeMs of [TIMES.maxTimestamp, 0, largest + 1, ...OFFSETS.map(timestampOf)]) {
      const expected = kept.find((at) => timestampOf(at) >= (timeMs < 0 ? largest : timeMs)) ?? -1;
      expect(await site.listOffset(node, timeMs), `time ${timeMs}`).toBe(expected);
    }
  }
});

test.each(SIDES)('a consumer with a limit of one byte gets evicted records: %s', async (side) => {
  const site = await ArchivedSite.start();
  const wire = site.cluster.connect(site.nodes[side]);
  const topics = [{ topic: 'cold', partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }] }];
  const fetch = async () => (await wire.ask('Fetch', { minBytes: 1, maxWaitMs: 10_000, topics })).responses[0];
  // A node without the replica responds at once when it first learns the tail.
  await fetch();
  expect((await fetch()).partitions[0].records.length).toBeGreaterThan(0);
});

test('ListOffsets reports the first local and the last archived offset without the store', async () => {
  const site = await ArchivedSite.start();
  site.mode = 'failing';
  const ends = [...site.objects.objects.keys()]
    .flatMap((name) => /-\d{16}-(\d{16})-/.exec(name)?.[1] ?? [])
    .map(Number);
  for (const node of Object.values(site.nodes)) {
    expect(await site.listOffset(node, TIMES.earliest)).toBe(0);
    expect(ends).toContain(await site.listOffset(node, TIMES.earliestLocal));
    expect(await site.listOffset(node, TIMES.latestTiered)).toBe(Math.max(...ends) - 1);
  }
  await site.cluster.client.admin.trim('cold', RECORDS);
  expect(await site.listOffset(site.nodes.other, TIMES.earliestLocal)).toBe(RECORDS);
  expect(await site.listOffset(site.nodes.other, TIMES.latestTiered)).toBe(-1);
  expect(site.gets).toBe(0);
});

test('only the retry of a batch whose original is archived waits for the store', async () => {
  const site = await ArchivedSite.start();
  const [wire, another] = [site.cluster.connect(site.nodes.replica), site.cluster.connect(site.nodes.replica)];
  const { producerId: id } = await wire.ask('InitProducerId', { transactionalId: null });
  const batch = batchOf(['once'], { id, epoch: 0, sequence: 0 });
  expect(await produce(wire, 'cold', batch)).toMatchObject({ baseOffset: RECORDS });
  for (const offset of OFFSETS) await produce(wire, 'cold', batchOf([valueAt(offset)]));
  await sleep(10_000);
  expect(await site.listOffset(site.nodes.replica, TIMES.earliestLocal)).toBeGreaterThan(RECORDS);
  site.mode = 'failing';
  const retry = produce(wire, 'cold', batch);
  await sleep(100);
  const startMs = Date.now();
  expect(await produce(another, 'cold', batchOf(['next']))).toMatchObject({ errorCode: CODES.NONE });
  expect(Date.now() - startMs).toBeLessThan(LATENCY_MS);
  await sleep(20_000);
  site.mode = 'up';
  await retry;
  expect(await produce(wire, 'cold', batch)).toMatchObject({ errorCode: CODES.NONE, baseOffset: RECORDS });
  expect((await site.cluster.client.topic('cold').tail()).offset).toBe(2 * RECORDS + 2);
});

test.each(SIDES)('a search by time asks the store for all partitions together: %s', async (side) => {
  const site = await ArchivedSite.start(4);
  const wire = site.cluster.connect(site.nodes[side]);
  const partitions = [0, 1, 2, 3].map((partitionIndex) => ({ partitionIndex, timestamp: timestampOf(14) }));
  const startMs = Date.now();
  const { topics } = await wire.ask('ListOffsets', { replicaId: -1, topics: [{ name: 'cold', partitions }] });
  const offset = OFFSETS.find((at) => timestampOf(at) >= timestampOf(14));
  expect(topics[0].partitions).toMatchObject(
    partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode: 0, offset })),
  );
  // Each search needs an index and a block.
  expect(Date.now() - startMs).toBeLessThan(3 * LATENCY_MS);
});
