/** Which partitions a worker polls while one of them has jobs. */
import { expect, test, vi } from 'vitest';
import { TakenJobs, type Taker } from '../../../src/client/queue/taken-jobs.ts';
import { bytes } from '../../../src/client/records/codec.ts';
import type { StreamHost } from '../../../src/client/stream/stream.ts';
import { crc32cPortable, encodeRecordBatch, patchBatch, type TakeBody } from '../../../src/protocol/index.ts';
import { World } from '../support/world.ts';

const PARTITIONS = [0, 1, 2];

/** A worker whose requests stay in flight until the test answers them. */
async function workerWith(taker: Pick<Taker, 'freeSlots' | 'ahead'>) {
  const world = new World();
  const inFlight = new Map<number, { readonly body: TakeBody; readonly resolve: (answer: unknown) => void }>();
  const send = (body: TakeBody) => new Promise((resolve) => inFlight.set(body.partition, { body, resolve }));
  const topic = { name: 'orders', id: 1, partitions: PARTITIONS.map((partition) => ({ partition })) };
  let onTopic = (_topic: unknown): void => undefined;
  const watch = (_name: string, listener: typeof onTopic) => {
    onTopic = listener;
    return () => undefined;
  };
  const host = {
    platform: world.platform,
    requests: { send },
    slicer: { next: () => undefined },
    directory: { known: () => undefined, watch, refresh: async () => undefined },
    settings: { retries: true, requestTimeoutMs: 10_000, backoff: { minDelayMs: 1, maxDelayMs: 1, factor: 1 } },
  } as unknown as StreamHost;
  const ref = { topic: 'orders', queue: 'mails', codec: bytes };
  const jobs = new TakenJobs(host, ref, { ...taker, onLate: () => undefined, isSerial: () => false });
  onTopic(topic);
  await world.settle();
  let nextOffset = 0;
  /** Answers the partition's request with `count` jobs. */
  const answer = (partition: number, count: number): void => {
    const records = Array.from({ length: count }, () => ({ value: Buffer.from('a') }));
    const payload = count === 0 ? new Uint8Array(0) : encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const taken = count === 0 ? [] : [{ first: nextOffset, last: nextOffset + count - 1, grant: 1, deliveries: 1 }];
    if (count > 0) patchBatch(payload, nextOffset, 0);
    nextOffset += count;
    inFlight.get(partition)!.resolve({ body: { taken, notHeld: [], holdMs: 30_000 }, payload });
    inFlight.delete(partition);
  };
  const requestTo = (partition: number): TakeBody | undefined => inFlight.get(partition)?.body;
  return { world, jobs, answer, requestTo };
}

test('partitions without jobs get a long poll while a request to another one is in flight', async () => {
  const { world, answer, requestTo } = await workerWith({ freeSlots: () => 10, ahead: () => 0 });
  answer(1, 0);
  answer(2, 0);
  await world.settle();
  expect(requestTo(0)?.waitMs).toBe(0);
  expect(requestTo(1)?.waitMs).toBeGreaterThan(0);
  expect(requestTo(2)?.waitMs).toBeGreaterThan(0);
});

test('a worker that is short of slots starts no long polls', async () => {
  let freeSlots = 3;
  const { world, jobs, answer, requestTo } = await workerWith({ freeSlots: () => freeSlots, ahead: () => 0 });
  freeSlots = 0;
  answer(1, 0);
  answer(2, 0);
  await world.settle();
  freeSlots = 3;
  jobs.changed();
  await world.settle();
  expect([requestTo(1), requestTo(2)]).toEqual([undefined, undefined]);
});

test('a partition with few jobs leaves slots for the others, and one with many gets more', async () => {
  const { world, jobs, answer, requestTo } = await workerWith({ freeSlots: () => 30, ahead: () => 0 });
  const finish = async (partition: number, count: number): Promise<void> => {
    answer(partition, count);
    await jobs.until(() => jobs.hasBuffered);
    while (jobs.hasBuffered) void jobs.beginNext()?.ack();
    await world.settle();
  };
  for (const partition of PARTITIONS) answer(partition, 0);
  await world.settle();
  await finish(0, 1);
  expect(requestTo(0)?.recordsMax).toBe(10);
  await finish(1, 8);
  expect(requestTo(1)?.recordsMax).toBe(16);
});

test('a worker that could only prefetch leaves empty partitions alone until a slot is free', async () => {
  let freeSlots = 3;
  const { world, jobs, answer, requestTo } = await workerWith({ freeSlots: () => freeSlots, ahead: () => 2 });
  freeSlots = 0;
  for (const partition of PARTITIONS) answer(partition, 0);
  await world.settle();
  expect(PARTITIONS.map(requestTo)).toEqual([undefined, undefined, undefined]);
  freeSlots = 1;
  jobs.changed();
  await world.settle();
  for (const partition of PARTITIONS) expect(requestTo(partition)?.waitMs).toBeGreaterThan(0);
});

test('a buffered job does not start after a pause that has outlasted its lease', async () => {
  const { world, jobs, answer } = await workerWith({ freeSlots: () => 10, ahead: () => 0 });
  answer(0, 2);
  await jobs.until(() => jobs.hasBuffered);
  expect(jobs.beginNext()?.offset).toBe(0);
  // The process resumes before its overdue timers fire.
  const { clock } = world.platform;
  const resumedMs = clock.monotonicMs() + 60_000;
  vi.spyOn(clock, 'monotonicMs').mockReturnValue(resumedMs);
  expect(jobs.hasBuffered).toBe(true);
  expect(jobs.beginNext()?.offset).toBeUndefined();
});

test('a full worker asks the partitions of its jobs for cancellations every second', async () => {
  let freeSlots = 3;
  const { world, jobs, answer, requestTo } = await workerWith({ freeSlots: () => freeSlots, ahead: () => 0 });
  const started = jobs.next().then(() => (freeSlots = 0));
  for (const partition of PARTITIONS) answer(partition, partition === 0 ? 1 : 0);
  await world.run(started);
  await world.advance(900);
  expect(requestTo(0)).toBeUndefined();
  await world.advance(400);
  expect(requestTo(0)).toMatchObject({ recordsMax: 0, held: [{ first: 0, last: 0 }] });
  expect([requestTo(1), requestTo(2)]).toEqual([undefined, undefined]);
});
