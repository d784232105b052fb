/** The state machine of work queues. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { dueJobsOf, hasActiveJobs } from '../../../../src/features/queues/leader/jobs/job-state.ts';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { JobTable } from '../../../../src/features/queues/machine/job-table.ts';
import { type OffsetRange, offsetsOf } from '../../../../src/features/queues/machine/offset-set.ts';
import { Queues } from '../../../../src/features/queues/machine/queues.ts';
import type { BatchId, QueueCommand, Settlement, WantedRange } from '../../../../src/features/queues/machine/types.ts';
import { encodeMachine, restoreMachine } from '../../../machines/support/machine-bytes.ts';
import { atOnce } from '../../../partition/support/state-bytes.ts';
import { Prng } from '../../../raft/support/prng.ts';

const A = 'a'.repeat(32);
const B = 'b'.repeat(32);
const ranges = (...list: readonly (number | readonly [number, number])[]): WantedRange[] =>
  list.map((item) => {
    const [first, last] = typeof item === 'number' ? [item, item] : item;
    return { first, last, keyHash: 0, after: -1 };
  });

class Log {
  readonly machine = new Queues();
  index = 0;
  apply(command: QueueCommand): Record<string, unknown> {
    this.index += 1;
    return { ...this.machine.apply(encodeQueueCommand(command), { index: this.index, appendTimeMs: this.index }) };
  }
  take(worker: string, wanted: readonly WantedRange[], perKey = 0) {
    return this.apply({ kind: 'take', queue: 'mails', worker, perKey, ranges: wanted }).ranges;
  }
}

function opened(next = 0): Log {
  const log = new Log();
  log.apply({ kind: 'open', queue: 'mails', next });
  return log;
}

describe('a queue', () => {
  test('gives each record to one worker', () => {
    const log = opened();
    expect(log.take(A, ranges([0, 9]))).toEqual([{ first: 0, last: 9, deliveries: 1 }]);
    expect(log.take(B, ranges([5, 14]))).toEqual([{ first: 10, last: 14, deliveries: 1 }]);
    const queue = log.machine.get('mails')!;
    expect([queue.next, queue.open.size, queue.leasedBy(A).size]).toEqual([15, 15, 10]);
  });

  test('is not active because of jobs that wait for their time, unless one has failed', () => {
    const log = opened();
    const queue = log.machine.get('mails')!;
    const settle = (offset: number, settlement: Settlement): void => {
      log.take(A, ranges(offset));
      log.apply({ kind: 'settle', queue: 'mails', grant: log.index, settlement, ranges: ranges(offset) });
    };
    for (const offset of [0, 1]) settle(offset, { kind: 'postpone', dueMs: 5_000 });
    expect([4_000, 5_000].map((nowMs) => hasActiveJobs({ queue, tail: 2, nowMs }))).toEqual([false, true]);
    settle(2, { kind: 'fail', dueMs: 5_000, error: 'no answer', worker: 'w' });
    settle(3, { kind: 'ack' });
    expect(hasActiveJobs({ queue, tail: 4, nowMs: 4_000 })).toBe(true);
  });

  test('finds a due job behind thousands that wait without making a row of each', () => {
    const log = opened();
    const queue = log.machine.get('mails')!;
    const postpone = (range: readonly [number, number], dueMs: number): void => {
      log.take(A, ranges(range));
      const settlement = { kind: 'postpone', dueMs } as const;
      log.apply({ kind: 'settle', queue: 'mails', grant: log.index, settlement, ranges: ranges(range) });
    };
    postpone([0, 10_999], 9_000);
    postpone([11_000, 11_999], 5_000);
    // A node does this for many partitions in one tick, and rows take a hundred times as long.
    const rows = vi.spyOn(JobTable.prototype, 'from');
    onTestFinished(() => rows.mockRestore());
    const sinceAt = (nowMs: number): number => dueJobsOf({ queue, tail: 12_000, nowMs }, 0).sinceMs;
    expect([4_000, 5_000, 9_000].map(sinceAt)).toEqual([Infinity, 5_000, 5_000]);
    expect(rows).not.toHaveBeenCalled();
  });

  test('settles by grant, also twice, and refuses the grant of an earlier worker', () => {
    const log = opened();
    log.take(A, ranges([0, 3]));
    const first = log.index;
    const settle = (grant: number, kind: 'ack' | 'return', range: readonly [number, number]) =>
      log.apply({ kind: 'settle', queue: 'mails', grant, settlement: { kind }, ranges: ranges(range) }).notHeld;
    expect(settle(first, 'ack', [0, 1])).toEqual([]);
    expect(settle(first, 'ack', [0, 1])).toEqual([]);
    log.apply({ kind: 'lose', queue: 'mails', worker: A });
    // Nobody has it yet.
    expect(settle(first, 'ack', [2, 2])).toEqual([]);
    expect(log.take(B, ranges([0, 3]))).toEqual([{ first: 3, last: 3, deliveries: 2 }]);
    expect(settle(first, 'ack', [0, 3])).toEqual([expect.objectContaining({ first: 3, last: 3 })]);
    expect(settle(log.index, 'ack', [9, 9])).toHaveLength(1);
  });

  test('leases the records of a key only in order, and only as many as allowed', () => {
    const log = opened();
    const row = (offset: number, after: number): WantedRange => ({ first: offset, last: offset, keyHash: 7, after });
    expect(log.take(A, [row(0, -1), row(4, 0)], 1)).toEqual([{ first: 0, last: 0, deliveries: 1 }]);
    const grant = log.index;
    expect(log.take(B, [row(4, 0)], 1)).toEqual([]);
    log.apply({ kind: 'settle', queue: 'mails', grant, settlement: { kind: 'ack' }, ranges: ranges(0) });
    expect(log.take(B, [row(4, 0)], 1)).toEqual([{ first: 4, last: 4, deliveries: 1 }]);
    const queue = log.machine.get('mails')!;
    expect([queue.next, queue.isDispatched(4), queue.isDispatched(3)]).toEqual([1, true, false]);
  });

  test('has each of the two rules by itself', () => {
    const ordered = opened();
    const record = (offset: number, before: number): WantedRange => ({
      first: offset,
      last: offset,
      keyHash: 7,
      after: before,
    });
    expect(ordered.take(A, [record(0, -1), record(4, 0)], 0)).toEqual([{ first: 0, last: 0, deliveries: 1 }]);
    const limited = opened();
    expect(limited.take(A, [record(0, -1), record(4, -1)], 1)).toEqual([{ first: 0, last: 0, deliveries: 1 }]);
  });

  test('forgets what a trim removed', () => {
    const log = opened();
    log.take(A, ranges([0, 9], 20));
    log.machine.trimmed(15);
    const queue = log.machine.get('mails')!;
    expect([queue.next, [...queue.open.keys()]]).toEqual([15, [20]]);
  });

  test('is in a snapshot as it was when that was begun', () => {
    const log = opened();
    log.take(A, ranges([0, 9]));
    const before = encodeMachine(log.machine);
    const frozen = log.machine.freeze();
    log.apply({
      kind: 'settle',
      queue: 'mails',
      grant: log.index,
      settlement: { kind: 'ack' },
      ranges: ranges([0, 4]),
    });
    log.take(B, ranges([10, 19]));
    expect(atOnce(frozen.encode())).toEqual(before);
    expect(log.machine.get('mails')!.open.size).toBe(15);
  });

  test('has 10,000 open records in random order in 40 KB of a snapshot', () => {
    const random = new Prng(1);
    const log = opened();
    const offsets = Array.from({ length: 10_000 }, (_, at) => at);
    for (let at = offsets.length - 1; at > 0; at -= 1) {
      const other = random.below(at + 1);
      [offsets[at], offsets[other]] = [offsets[other]!, offsets[at]!];
    }
    for (let at = 0; at < offsets.length; at += 10) {
      log.take(random.below(2) === 0 ? A : B, ranges(...offsets.slice(at, at + 10)));
    }
    expect(log.machine.get('mails')!.open.size).toBe(10_000);
    expect(encodeMachine(log.machine).length).toBeLessThan(40_000);
  });
});

/** The id of the next batch, that of the in-flight batch, and a wrong one. */
function batchIds(log: Log): BatchId[] {
  const { epoch = 0, sequence = 0 } = log.machine.get('mails')!.targets.get(7) ?? {};
  const place = { queue: 'mails', target: 7, epoch, sequence };
  return [place, { ...place, epoch: epoch + 1, sequence: 0 }, { ...place, sequence: sequence + 1 }];
}

function unsentOf(log: Log): OffsetRange[] {
  return [...log.machine.get('mails')!.unsent].slice(0, 3).map((offset) => ({ first: offset, last: offset }));
}

/** The commands of feature level 7. */
function newCommands(
  random: Prng,
  log: Log,
  worker: string,
  grant: number,
  range: readonly WantedRange[],
): (() => QueueCommand)[] {
  const settle = (settlement: Settlement): QueueCommand => {
    return { kind: 'settle', queue: 'mails', grant, settlement, ranges: range };
  };
  const copies = [{ first: log.index, last: log.index + random.below(4) }];
  return [
    () => settle({ kind: 'postpone', dueMs: random.below(99) }),
    () => settle({ kind: 'fail', dueMs: random.below(99), error: 'no', worker: 'w' }),
    () => settle({ kind: 'refuse', reason: 'no', worker: 'w' }),
    () => ({ kind: 'lost', queue: 'mails', worker, ahead: range }),
    () => ({ kind: 'dead-lettered', ...random.pick(batchIds(log)), copies }),
    () => ({ kind: 'reopen', queue: 'mails', to: '', ranges: range }),
    () => ({ kind: 'adopt', queue: 'mails', isLast: random.chance(0.1), dead: [] }),
    () => ({ kind: 'used', queue: 'mails' }),
  ];
}

test('replicas have the same bytes, also one that began with a snapshot, and every record is accounted for', {
  tags: 'slow',
}, () => {
  for (let seed = 1; seed <= 60; seed += 1) {
    const random = new Prng(seed);
    const log = opened(random.below(5));
    let late: Queues | undefined;
    const settledOnce = new Set<number>();
    for (let step = 0; step < 200; step += 1) {
      const first = random.below(200);
      const range = ranges([first, first + random.below(6)]);
      const worker = random.pick([A, B]);
      const grant = Math.max(1, log.index - random.below(6));
      const command = random.pick<() => QueueCommand>([
        () => ({
          kind: 'take',
          queue: 'mails',
          worker,
          perKey: random.below(3),
          ranges: range.map((row) => ({ ...row, keyHash: random.below(3) })),
        }),
        () => ({ kind: 'take', queue: 'mails', worker, perKey: 0, ranges: range }),
        () => ({ kind: 'settle', queue: 'mails', grant, settlement: { kind: 'ack' }, ranges: range }),
        () => ({
          kind: 'settle',
          queue: 'mails',
          grant,
          settlement: { kind: 'retry', dueMs: random.below(99) },
          ranges: range,
        }),
        () => ({ kind: 'settle', queue: 'mails', grant, settlement: { kind: 'reject', reason: 'no' }, ranges: range }),
        () => ({ kind: 'settle', queue: 'mails', grant, settlement: { kind: 'return' }, ranges: range }),
        () => ({ kind: 'skip', queue: 'mails', ranges: random.chance(0.2) ? range : [] }),
        () => ({ kind: 'lose', queue: 'mails', worker }),
        () => ({ kind: 'begin-batch', ...random.pick(batchIds(log)), ranges: unsentOf(log) }),
        () => ({ kind: 'delivered', ...random.pick(batchIds(log)) }),
        () => ({ kind: 'abort', queue: 'mails', target: 7, epoch: random.below(3) }),
        ...(seed % 2 === 0 ? [] : newCommands(random, log, worker, grant, range)),
      ])();
      log.apply(command);
      late?.apply(encodeQueueCommand(command), { index: log.index, appendTimeMs: log.index });
      if (step === 100) {
        late = new Queues();
        restoreMachine(late, encodeMachine(log.machine));
      }
      const queue = log.machine.get('mails')!;
      const opened = [...queue.open.keys()];
      const sending = [...queue.targets.values()].flatMap(({ inFlight = [] }) => offsetsOf(inFlight));
      const rejected = opened.filter((offset) => queue.open.get(offset)!.reason !== undefined);
      const leaves = [...queue.unsent, ...sending.filter((offset) => queue.open.has(offset))];
      if (leaves.sort().join() !== rejected.sort().join()) throw new Error(`seed ${seed}: what leaves`);
      for (const { offset } of queue.dead.from()) if (!queue.isSettled(offset)) throw new Error(`seed ${seed}: dead`);
      // A dead letter that was sent back.
      if (seed % 2 === 1) continue;
      // What is settled is never open again.
      if (opened.some((offset) => settledOnce.has(offset) || !queue.isDispatched(offset)))
        throw new Error(`seed ${seed}`);
      for (let offset = 0; offset < 206; offset += 1) if (queue.isSettled(offset)) settledOnce.add(offset);
    }
    expect(Buffer.from(encodeMachine(late!))).toEqual(Buffer.from(encodeMachine(log.machine)));
  }
});
