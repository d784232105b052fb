import { setImmediate } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import type { KeyRules } from '../../../src/features/queues/leader/keys/key-rules.ts';
import { KeyedCandidates, type KeyedParts } from '../../../src/features/queues/leader/keys/keyed-candidates.ts';
import { QUEUE_LIMITS } from '../../../src/features/queues/leader/limits.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import type { WantedRange } from '../../../src/features/queues/machine/types.ts';
import {
  BATCH_RECORDS_MAX,
  crc32cPortable,
  encodeRecordBatch,
  MARKER_HEADER,
  patchBatch,
} from '../../../src/protocol/index.ts';

const GIVEN = 99;
const RECORDS = 2 * GIVEN + 2;
const LIMITS = { ...QUEUE_LIMITS, indexed: 400_000 };

/** @param keys The keys of the records in the log. A word after a space makes the record a marker. */
function batchesOf(keys: readonly string[], from: number): readonly Uint8Array[] {
  if (from >= keys.length) return [];
  const records = keys.slice(from, from + BATCH_RECORDS_MAX).map((text) => {
    const [key, marker] = text.split(' ').map((word) => Buffer.from(word));
    if (marker === undefined) return { key, value: Buffer.from('x') };
    return { key, value: Buffer.from(''), headers: [{ key: MARKER_HEADER, value: marker }] };
  });
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(batch, from, 0);
  return [batch, ...batchesOf(keys, from + records.length)];
}

async function candidatesOf(
  queue: Queue,
  keys: readonly string[],
  rules: KeyRules = { isOrdered: true, perKey: 0 },
  atYield: (candidates: KeyedCandidates) => Promise<void> | void = () => undefined,
): Promise<KeyedCandidates> {
  const reads = {
    get tail() {
      return keys.length;
    },
    earliest: 0,
    markersFrom: 0,
    read: async (from: number) => ({ kind: 'batches', batches: batchesOf(keys, from), nextOffset: keys.length }),
  };
  const candidates: KeyedCandidates = new KeyedCandidates({
    rules,
    limits: LIMITS,
    reads: reads as unknown as KeyedParts['reads'],
    nextTick: async () => atYield(candidates),
    queue: () => queue,
    found: () => undefined,
    cachedAppendTimeOf: () => undefined,
    offsetOfTime: async () => 0,
  });
  await candidates.readAhead();
  return candidates;
}

/** Every second record was dispatched. @param keys How many keys the others have. */
function candidatesWith(keys: number): Promise<KeyedCandidates> {
  const queue = new Queue('q', 0, 0);
  queue.skip(Array.from({ length: GIVEN + 1 }, (_, at) => ({ first: 2 * at + 1, last: 2 * at + 1 })));
  const numbers = Array.from({ length: RECORDS }, (_, at) => `${(at / 2) % keys}`);
  return candidatesOf(queue, numbers);
}

test('with many gaps records that close one go on, whatever keys there are', async () => {
  const candidates = await candidatesWith(RECORDS);
  expect(candidates.takeNew(3).map(({ first }) => first)).toEqual([0, 2, 4]);
  expect(candidates.has(RECORDS, 0, false)).toBe(true);
});

test('with many gaps a key that has a job holds back its next one', async () => {
  const candidates = await candidatesWith(2);
  expect(candidates.takeNew(4).map(({ first }) => first)).toEqual([0, 2]);
  expect(candidates.takeNew(4)).toEqual([]);
  expect(candidates.has(RECORDS, 0, false)).toBe(false);
});

test('with many gaps, an endless retry does not keep the oldest record waiting', async () => {
  const runs = 110;
  const queue = new Queue('q', 0, 0);
  queue.skip(Array.from({ length: runs }, (_, at) => ({ first: 2 * at + 1, last: 2 * at + 1 })));
  const keys = new Array<string>(2 * runs).fill('a');
  const candidates = await candidatesOf(queue, keys, { isOrdered: false, perKey: 0, ratePerKey: 1 });
  const [endless] = candidates.takeNew(1);
  const offsets: number[] = [];
  let job = [endless!];
  for (let second = 1; second <= 4; second += 1) {
    queue.take('worker', job, 0, second);
    candidates.finishDispatch(job, () => true);
    queue.settle(job, second, { kind: job[0] === endless ? 'return' : 'ack' });
    if (job[0] === endless) candidates.add(0);
    candidates.count(keys.length, second * 1_000);
    // For a worker with several free handlers, the dispatcher chooses retries first.
    job = candidates.takeRetry(second * 1_000, () => true) === undefined ? [...candidates.takeNew(1)] : [endless!];
    offsets.push(job[0]!.first);
  }
  expect(offsets).toEqual([0, 2, 0, 4]);
});

test('a clock that is set back neither ends the interval of a key nor adds more than one', async () => {
  const [queue, hourMs] = [new Queue('q', 0, 0), 3_600_000];
  const candidates = await candidatesOf(queue, ['a', 'a'], { isOrdered: false, perKey: 0, ratePerKey: 1 / 60 });
  const takeAt = (nowMs: number) => {
    candidates.count(2, nowMs);
    return candidates.takeNew(2);
  };
  const first = takeAt(2 * hourMs);
  queue.take('worker', first, 0, 1);
  candidates.finishDispatch(first, () => true);
  expect([hourMs, hourMs + 59_000, hourMs + 61_000].map((nowMs) => takeAt(nowMs).length)).toEqual([0, 0, 1]);
});

describe('a key whose job is postponed', () => {
  const held = async (): Promise<{ readonly queue: Queue; readonly candidates: KeyedCandidates }> => {
    const queue = new Queue('q', 0, 0);
    const candidates = await candidatesOf(queue, ['a', 'a']);
    const chosen = candidates.takeNew(2);
    queue.take('worker', chosen, 0, 1);
    candidates.finishDispatch(chosen, () => true);
    queue.settle(chosen, 1, { kind: 'retry', dueMs: 5_000 });
    candidates.add(0, 5_000);
    expect(candidates.takeNew(2)).toEqual([]);
    return { queue, candidates };
  };

  test('is not looked at again until that is settled', async () => {
    const { queue, candidates } = await held();
    for (let ticks = 0; ticks < 3; ticks += 1) candidates.tick(false, 0);
    expect(candidates.has(2, 0, false)).toBe(false);
    const settled = candidates.settling([{ first: 0, last: 0 }]);
    queue.skip([{ first: 0, last: 0 }]);
    settled();
    expect(candidates.takeNew(2).map(({ first }) => first)).toEqual([1]);
  });

  test('continues when that is trimmed', async () => {
    const { queue, candidates } = await held();
    queue.trimmed(1);
    candidates.tick(true, 0);
    await Promise.resolve();
    expect(candidates.takeNew(2).map(({ first }) => first)).toEqual([1]);
  });
});

test('a job that is due twice counts once against the limit of its key', async () => {
  const queue = new Queue('q', 0, 0);
  const candidates = await candidatesOf(queue, ['a', 'a', 'a', 'a'], { isOrdered: false, perKey: 3 });
  const chosen = candidates.takeNew(1);
  queue.take('worker', chosen, 3, 1);
  candidates.finishDispatch(chosen, () => true);
  queue.settle(chosen, 1, { kind: 'retry', dueMs: 5_000 });
  for (let time = 0; time < 2; time += 1) candidates.add(0, 5_000);
  expect(candidates.count(3, 5_000)).toBeGreaterThan(0);
  expect([0, 1].map(() => candidates.takeRetry(5_000, () => true))).toEqual([0, 0]);
  candidates.finishDispatch([...chosen, ...chosen], () => true);
  expect(candidates.takeNew(4)).toHaveLength(3);
});

test('there is nothing to give out while the last job of a key runs', async () => {
  const queue = new Queue('q', 0, 0);
  const candidates = await candidatesOf(queue, ['a'], { isOrdered: true, perKey: 1 });
  expect(candidates.has(1, 0, false)).toBe(true);
  const chosen = candidates.takeNew(1);
  queue.take('worker', chosen, 1, 1);
  candidates.finishDispatch(chosen, () => true);
  candidates.tick(false, 0);
  expect([candidates.has(1, 0, false), candidates.count(1, 0)]).toEqual([false, 0]);
});

test('a retry that is due while a new leader indexes the postponed jobs still blocks its key', async () => {
  // The jobs are indexed in two chunks, and the last of them has a successor.
  const keys = [...Array.from({ length: 2_001 }, (_, at) => `${at}`), '2000'];
  const queue = new Queue('q', 0, 0);
  const first = (await candidatesOf(queue, keys)).takeNew(keys.length);
  queue.take('worker', first, 1, 1);
  queue.settle(first, 1, { kind: 'postpone', dueMs: 1 });
  const retry = first.slice(-1);
  let leases = 0;
  const candidates = await candidatesOf(queue, keys, { isOrdered: true, perKey: 1 }, (starting) => {
    if (leases > 0) return;
    starting.tick(false, 0);
    starting.add(2_000);
    if (starting.takeRetry(1, () => true) !== undefined) leases += queue.take('worker', retry, 1, 2).length;
  });
  expect(leases).toBe(1);
  candidates.finishDispatch(retry, () => true);
  queue.settle(retry, 2, { kind: 'postpone', dueMs: 2 });
  expect(candidates.takeNew(1)).toEqual([]);
});

test('a key that a sweep forgets and a new record brings back keeps its order', async () => {
  const queue = new Queue('q', 0, 0);
  const keys = ['a'];
  const candidates = await candidatesOf(queue, keys, { isOrdered: true, perKey: 1 });
  const append = async (): Promise<void> => {
    keys.push('a');
    candidates.readAhead();
    await setImmediate();
  };
  const first = candidates.takeNew(1);
  queue.take('worker', first, 1, 1);
  candidates.finishDispatch(first, () => true);
  // The job is acknowledged after the tick that starts the sweep.
  candidates.tick(true, 0);
  const settled = candidates.settling(first);
  queue.settle(first, 1, { kind: 'ack' });
  settled();
  await setImmediate();
  await append();
  candidates.tick(false, 0);
  await append();
  expect(candidates.takeNew(2)).toMatchObject([{ first: 1 }]);
});

test('a job whose key cannot be read at first still blocks that key', async () => {
  const queue = new Queue('q', 0, 0);
  queue.take('worker', [{ first: 0, last: 0, keyHash: 0, after: -1 }], 0, 1);
  const record = { key: Buffer.from('a'), value: Buffer.from('x') };
  const batch = encodeRecordBatch([record, record], { nowMs: 1, crc32c: crc32cPortable });
  const failures = [{ kind: 'busy' }];
  const read = async () => failures.pop() ?? { kind: 'batches', batches: [batch], nextOffset: 2 };
  const candidates = new KeyedCandidates({
    rules: { isOrdered: true, perKey: 1 },
    reads: { tail: 2, earliest: 0, markersFrom: 0, read } as unknown as KeyedParts['reads'],
    nextTick: async () => undefined,
    queue: () => queue,
    found: () => undefined,
    cachedAppendTimeOf: () => undefined,
    offsetOfTime: async () => 0,
  });
  await candidates.readAhead();
  await candidates.readAhead();
  expect(candidates.takeNew(1)).toEqual([]);
  const settled = candidates.settling([{ first: 0, last: 0 }]);
  queue.settle([{ first: 0, last: 0 }], 1, { kind: 'ack' });
  settled();
  expect(candidates.takeNew(1)).toMatchObject([{ first: 1 }]);
});

test('a sweep that has yielded does not forget the new state of a key', async () => {
  const queue = new Queue('q', 0, 0);
  const keys = ['a'];
  const yields: Promise<void>[] = [];
  const candidates = await candidatesOf(queue, keys, { isOrdered: true, perKey: 1 }, () => yields.pop());
  const lease = (): readonly WantedRange[] => {
    const chosen = candidates.takeNew(1);
    queue.take('worker', chosen, 1, 1);
    candidates.finishDispatch(chosen, () => true);
    return chosen;
  };
  const ack = (ranges: readonly WantedRange[]): void => {
    const settled = candidates.settling(ranges);
    queue.settle(ranges, 1, { kind: 'ack' });
    settled();
  };
  const first = lease();
  let resumeSweep = (): void => undefined;
  yields.push(new Promise((resolve) => (resumeSweep = resolve)));
  candidates.tick(true, 0);
  ack(first);
  candidates.tick(false, 0);
  keys.push('a', 'a');
  await candidates.readAhead();
  const second = lease();
  queue.settle(second, 1, { kind: 'postpone', dueMs: 5_000 });
  resumeSweep();
  await setImmediate();
  expect(lease()).toEqual([]);
  candidates.tick(false, 0);
  ack(second);
  expect(lease()).toMatchObject([{ first: 2 }]);
});

describe('keys without jobs do not fill the index', { tags: 'slow' }, () => {
  /** So many keys stop the read-ahead. */
  const KEYS = LIMITS.indexed / 25;

  test('after their streams were deleted', async () => {
    const keys = Array.from({ length: KEYS }, (_, at) => `${at} delete`);
    const candidates = await candidatesOf(new Queue('q', 0, 0), keys, { isOrdered: false, perKey: 0 });
    candidates.tick(false, 0);
    keys.push('a');
    await candidates.readAhead();
    expect(candidates.takeNew(1)).toMatchObject([{ first: KEYS }]);
  });

  test('after their due retries were dropped', async () => {
    const queue = new Queue('q', 0, 0);
    const keys: string[] = [];
    const candidates = await candidatesOf(queue, keys, { isOrdered: false, perKey: 0 });
    for (let offset = 0; offset < KEYS; offset += 1) {
      const job = [{ first: offset, last: offset, keyHash: offset + 1, after: -1 }];
      keys.push(`${offset}`);
      queue.take('worker', job, 0, 1);
      queue.settle(job, 1, { kind: 'retry', dueMs: 1 });
      candidates.add(offset, 1);
      candidates.count(0, 1);
      const settled = candidates.settling(job);
      queue.skip(job);
      settled();
      candidates.tick(false, 1);
      candidates.takeRetry(1, () => true);
    }
    candidates.tick(false, 1);
    keys.push('a');
    await candidates.readAhead();
    expect(candidates.takeNew(1)).toMatchObject([{ first: KEYS }]);
  });
});

test('a dead job that is redriven and dropped at the same time does not block its key', async () => {
  const queue = new Queue('q', 0, 0);
  const candidates = await candidatesOf(queue, ['a', 'a'], { isOrdered: true, perKey: 1 });
  const job = candidates.takeNew(1);
  queue.take('worker', job, 1, 1);
  candidates.finishDispatch(job, () => true);
  queue.settle(job, 1, { kind: 'reject', reason: 'bad' });
  const batch = { queue: 'q', target: 1, epoch: 1, sequence: 0 };
  queue.beginBatch(batch, job, 0, 2);
  queue.delivered(batch, 0, job);
  const dropped = candidates.settling(job);
  queue.reopen(job, queue, 3, 0);
  const meanwhile = candidates.takeNew(1);
  candidates.tick(false, 0);
  queue.skip(job);
  dropped();
  expect([...meanwhile, ...candidates.takeNew(1)]).toMatchObject([{ first: 1, after: -1 }]);
});

test.each(['postponed', 'running'])('dropped jobs behind a %s job leave the index', { tags: 'slow' }, async (state) => {
  /** So many records fill the index. */
  const FLOOD = LIMITS.indexed;
  const BATCH = 1_000;
  const [flood] = batchesOf(new Array<string>(BATCH).fill('a'), 0);
  const [other] = batchesOf(['b'], 0);
  const read = async (from: number) => {
    const [batch, count] = from < FLOOD ? [flood!, BATCH] : [other!, 1];
    patchBatch(batch, from, 0);
    return { kind: 'batches', batches: [batch], nextOffset: from + count };
  };
  const queue = new Queue('q', 0, 0);
  const candidates = new KeyedCandidates({
    rules: { isOrdered: true, perKey: 1 },
    limits: LIMITS,
    reads: { tail: FLOOD + 1, earliest: 0, markersFrom: 0, read } as unknown as KeyedParts['reads'],
    nextTick: async () => undefined,
    queue: () => queue,
    found: () => undefined,
    cachedAppendTimeOf: () => undefined,
    offsetOfTime: async () => 0,
  });
  // Reads and sweeps need only microtasks here, so they end before the next event-loop tick.
  const tick = async (): Promise<void> => {
    candidates.tick(false, 0);
    await setImmediate();
    candidates.readAhead();
    await setImmediate();
  };
  await tick();
  const job = candidates.takeNew(1);
  queue.take('worker', job, 1, 1);
  candidates.finishDispatch(job, () => true);
  if (state === 'postponed') queue.settle(job, 1, { kind: 'postpone', dueMs: 3_600_000 });
  await tick();
  expect(candidates.takeNew(2)).toMatchObject([{ first: FLOOD }]);
  await tick();
  expect(candidates.readAheadUsed).toBeGreaterThanOrEqual(1);
  // A job whose retry is due is waiting too, so a range can start with a dispatched record.
  queue.take('lost', [{ first: 1, last: 1, keyHash: 0, after: -1 }], 1, 2);
  queue.lose('lost');
  const waiting = [{ first: 1, last: FLOOD - 1 }];
  const dropped = candidates.settling(waiting);
  queue.skip(waiting);
  dropped();
  await tick();
  expect(candidates.readAheadUsed).toBeLessThan(0.001);
});

test('in log order, a record that cannot be leased does not hold back those of other keys', async () => {
  const rules = { isOrdered: false, perKey: 0, isInLogOrder: true };
  const candidates = await candidatesOf(new Queue('q', 0, 0), ['a', 'a', 'b'], rules);
  const offered = [0, 1].flatMap(() => {
    const chosen = candidates.takeNew(1);
    candidates.finishDispatch(chosen, () => false);
    return chosen.map(({ first }) => first);
  });
  expect(offered).toEqual([0, 2]);
});
