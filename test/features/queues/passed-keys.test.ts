/** An ordered queue whose backlog is many times its read-ahead index, under random appends, drops and trims. */

import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { keyHashOf } from '../../../src/features/queues/key-hash.ts';
import type { KeyRules } from '../../../src/features/queues/leader/keys/key-rules.ts';
import { KeyedCandidates, type KeyedParts } from '../../../src/features/queues/leader/keys/keyed-candidates.ts';
import { QUEUE_LIMITS } from '../../../src/features/queues/leader/limits.ts';
import { Queue, type WantedRange } from '../../../src/features/queues/machine/index.ts';
import { crc32cPortable, encodeRecordBatch, patchBatch } from '../../../src/protocol/index.ts';
import { Prng } from '../../raft/support/prng.ts';

const RECORDS_PER_READ = 20;

class Partition {
  readonly keys: string[] = [];
  readonly queue = new Queue('q', 0, 0);
  readonly candidates: KeyedCandidates;
  /** The offset below which all jobs of a key are settled. */
  readonly #settledBelow = new Map<string, number>();

  constructor(indexed: number, rules: KeyRules = { isOrdered: true, perKey: 1 }) {
    const { keys, queue } = this;
    const read = async (from: number) => {
      const records = keys
        .slice(from, from + RECORDS_PER_READ)
        .map((key) => ({ key: Buffer.from(key), value: Buffer.from('') }));
      const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
      patchBatch(batch, from, 0);
      return { kind: 'batches', batches: [batch], nextOffset: from + records.length };
    };
    const reads = {
      get tail() {
        return keys.length;
      },
      earliest: 0,
      markersFrom: 0,
      read,
    };
    this.candidates = new KeyedCandidates({
      rules,
      limits: { ...QUEUE_LIMITS, indexed },
      reads: reads as unknown as KeyedParts['reads'],
      nextTick: async () => undefined,
      queue: () => queue,
      found: () => undefined,
      cachedAppendTimeOf: () => undefined,
      offsetOfTime: async () => 0,
    });
  }

  /** Reads and sweeps need only microtasks here, so they end before the next event-loop tick. */
  async tick(isTrimmed = false): Promise<void> {
    this.candidates.tick(isTrimmed, 0);
    await setImmediate();
    this.candidates.readAhead();
    await setImmediate();
  }

  lease(max: number): readonly WantedRange[] {
    const chosen = this.candidates.takeNew(max);
    expect(this.queue.take('worker', chosen, 1, 1).length > 0).toBe(chosen.length > 0);
    this.candidates.finishDispatch(chosen, () => true);
    return chosen;
  }

  settle(first: number, last = first): void {
    const settled = this.candidates.settling([{ first, last }]);
    this.queue.skip([{ first, last }]);
    settled();
  }

  /** The offset of the oldest unsettled job of a key, or -1. */
  oldestOf(key: string): number {
    const { keys, queue } = this;
    let offset = keys.indexOf(key, this.#settledBelow.get(key));
    while (offset >= 0 && queue.isSettled(offset)) offset = keys.indexOf(key, offset + 1);
    this.#settledBelow.set(key, offset < 0 ? keys.length : offset);
    return offset;
  }
}

test.each([1, 2, 3, 4, 5, 6])(
  'each key runs in order, and only behind its own jobs: seed %i',
  { tags: 'slow' },
  async (seed) => {
    const random = new Prng(seed);
    const partition = new Partition(600);
    const { keys, queue, candidates } = partition;
    const names = ['a', 'a', 'a', 'a', 'b', 'b', 'c', 'd'];
    for (let round = 0; round < 300 || queue.firstUnsettled < keys.length; round += 1) {
      const isOver = round >= 300;
      if (!isOver) keys.push(...Array.from({ length: random.below(30) }, () => random.pick(names)));
      const first = random.below(keys.length + 1);
      if (first < keys.length && random.chance(0.03)) partition.settle(first, Math.min(first + 100, keys.length - 1));
      const isTrimmed = random.chance(0.01);
      if (isTrimmed) queue.trimmed(Math.min(queue.next + 50, keys.length));
      // A key whose indexed jobs were dropped needs a tick to notice, and a read.
      for (let ticks = 0; ticks < 3; ticks += 1) await partition.tick(isTrimmed);
      partition.lease(10);
      const oldest = [...new Set(names)].map((key) => partition.oldestOf(key)).filter((offset) => offset >= 0);
      expect(new Set(queue.open.keys())).toEqual(new Set(oldest));
      expect(candidates.readAheadUsed).toBeLessThan(1.25);
      for (const offset of oldest) if (isOver || (keys[offset] !== 'a' && random.chance(0.8))) partition.settle(offset);
    }
    await partition.tick(true);
    await partition.tick();
    expect(candidates.readAheadUsed).toBe(0);
  },
);

test('other partitions wait for a key whose older jobs are all missing in the index', async () => {
  const partition = new Partition(600);
  partition.keys.push(...new Array<string>(700).fill('a'));
  await partition.tick();
  partition.settle(0, 649);
  expect(partition.candidates.unfinishedKeys(0, 700).keyHashes).toEqual([keyHashOf(Buffer.from('a'))]);
});

test('a queue without a key setting runs a backlog beyond its index in log order', { tags: 'slow' }, async () => {
  const partition = new Partition(40_000, { isOrdered: false, perKey: 0, isInLogOrder: true });
  const { keys, queue, candidates } = partition;
  // The index fills up within the run of one key. Other keys follow between its later jobs.
  keys.push(...Array.from({ length: 48_000 }, (_, at) => (at < 40_100 || at % 32 !== 0 ? 'a' : 'b')));
  keys.fill('c', 0, 30_000);
  const started: number[] = [];
  for (let round = 0; round < 100; round += 1) {
    await partition.tick();
    const chosen = candidates.takeNew(1_000);
    queue.take('worker', chosen, 0, 1);
    candidates.finishDispatch(chosen, () => true);
    queue.settle(chosen, 1, { kind: 'ack' });
    started.push(...chosen.map(({ first }) => first));
  }
  expect(started.length).toBe(keys.length);
  expect(started.findIndex((offset, at) => offset !== at)).toBe(-1);
});

test('in log order, jobs that were put back out of order hold up no others', async () => {
  const partition = new Partition(40_000, { isOrdered: false, perKey: 0, isInLogOrder: true });
  const { keys, queue, candidates } = partition;
  keys.push(...new Array<string>(8_000).fill('a'));
  await partition.tick();
  const dispatches = Array.from({ length: 7 }, () => candidates.takeNew(1_000));
  // Each response has room for one job.
  for (const chosen of dispatches) {
    queue.take('worker', chosen.slice(0, 1), 0, 1);
    candidates.finishDispatch(chosen, (offset) => offset === chosen[0]!.first);
  }
  expect(candidates.takeNew(10)).toHaveLength(10);
});
