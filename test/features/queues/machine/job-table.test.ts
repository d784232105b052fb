/** Postponed and dead jobs in the state machine of work queues. */
import { describe, expect, test } from 'vitest';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { type JobRow, JobTable } from '../../../../src/features/queues/machine/job-table.ts';
import { Queues } from '../../../../src/features/queues/machine/queues.ts';
import type { QueueCommand, Settlement } from '../../../../src/features/queues/machine/types.ts';
import { Prng } from '../../../raft/support/prng.ts';

const [A, B] = ['a'.repeat(32), 'b'.repeat(32)];
const queue = 'mails';

function rowOf(offset: number, timeMs: number): JobRow {
  return { offset, grant: 1, timeMs, deliveries: 2, losses: 0, keyHash: 3, copy: undefined };
}

describe('rows', () => {
  test('are what a map would be, in any order of changes, and a copy stays as it was', { tags: 'slow' }, () => {
    const random = new Prng(7);
    const [rows, expected] = [new JobTable(), new Map<number, number>()];
    for (let round = 0; round < 6; round += 1) {
      for (let step = 0; step < 4_000; step += 1) {
        const offset = random.below(round === 3 ? 100 : 5_000);
        if (random.chance(0.4)) {
          rows.delete(offset);
          expected.delete(offset);
        } else {
          rows.set(rowOf(offset, step));
          expected.set(offset, step);
        }
      }
      const all = [...expected].sort(([a], [b]) => a - b);
      expect([...rows.from()].map(({ offset, timeMs }) => [offset, timeMs])).toEqual(all);
      expect([rows.size, rows.first]).toEqual([expected.size, all[0]![0]]);
      const due = Array.from(rows.within(100, 200), ({ offset }) => offset);
      expect(due).toEqual(all.filter(([, timeMs]) => timeMs >= 100 && timeMs < 200).map(([offset]) => offset));
      const copy = rows.copy();
      rows.set(rowOf(1, -5));
      rows.delete(all[0]![0]);
      expect([...copy.from()]).toHaveLength(all.length);
      expect(copy.get(all[0]![0])?.timeMs).toBe(all[0]![1]);
      rows.set(rowOf(...all[0]!));
      if (expected.has(1)) rows.set(rowOf(1, expected.get(1)!));
      else rows.delete(1);
    }
  });
});

test('the cached summary of due rows follows changes, copies and a clock that goes both ways', () => {
  const random = new Prng(5);
  let rows = new JobTable();
  for (let round = 0; round < 60; round += 1) {
    for (let step = random.pick([0, 1, 300]); step > 0; step -= 1) {
      const [offset, timeMs] = [random.below(3_000), random.chance(0.01) ? 0 : 1 + random.below(50_000)];
      if (random.chance(0.3)) rows.delete(offset);
      else rows.set({ ...rowOf(offset, timeMs), readyMs: random.pick([undefined, 0, 1 + random.below(50_000)]) });
    }
    if (random.chance(0.2)) rows = rows.copy();
    if (random.chance(0.1)) rows.trim(random.below(1_000));
    const beforeMs = random.pick([1, 25_000, 25_001, 1 + random.below(50_000)]);
    const due = [...rows.within(0, beforeMs)];
    const aging = [...rows.from()].filter(({ timeMs, readyMs }) => timeMs < beforeMs || readyMs !== undefined);
    expect(rows.dueBefore(beforeMs)).toEqual({
      count: due.length,
      sinceMs: Math.min(...aging.map(({ timeMs, readyMs = timeMs }) => readyMs || Infinity)),
      firstUndated: aging.find(({ timeMs, readyMs = timeMs }) => readyMs === 0)?.offset ?? Infinity,
      firstDelivered: rows.first,
    });
  }
});

test('a trim removes rows that have no dead letter, in one moment', { tags: 'slow' }, () => {
  const random = new Prng(11);
  for (const fraction of [0, 0.5, 1]) {
    const rows = new JobTable();
    for (let offset = 0; offset < 1_500; offset += 1) {
      const copy = random.chance(fraction) ? { group: 9, offset } : undefined;
      if (random.chance(0.9)) rows.set({ ...rowOf(offset, offset), copy });
    }
    const before = [...rows.from()];
    for (const end of [0, 511, 1_100, 5_000]) {
      const [trimmed, shared] = [rows.copy(), rows.copy()];
      const left = before.filter(({ offset, copy }) => offset >= end || copy !== undefined);
      expect(trimmed.trim(end)).toBe(before.length - left.length);
      expect([...trimmed.from()]).toEqual(left);
      expect([trimmed.size, trimmed.first]).toEqual([left.length, left[0]?.offset ?? Number.POSITIVE_INFINITY]);
      expect([...shared.from()]).toEqual(before);
    }
  }
});

class Log {
  readonly machine = new Queues();
  index = 0;

  constructor() {
    this.apply({ kind: 'open', queue, next: 0 });
  }

  apply(command: QueueCommand): Record<string, unknown> {
    this.index += 1;
    return { ...this.machine.apply(encodeQueueCommand(command), { index: this.index, appendTimeMs: this.index }) };
  }

  take(first: number, last: number, worker: string = A): number {
    this.apply({ kind: 'take', queue, worker, perKey: 0, ranges: [{ first, last, keyHash: 0, after: -1 }] });
    return this.index;
  }

  settle(grant: number, settlement: Settlement, first: number, last: number = first): unknown {
    return this.apply({ kind: 'settle', queue, grant, settlement, ranges: [{ first, last }] }).notHeld;
  }

  get queue() {
    return this.machine.get(queue)!;
  }
}

describe('a job', () => {
  test('that is postponed uses no attempt, even if postponed twice, but one that failed does', () => {
    const log = new Log();
    const grant = log.take(0, 1);
    const failed = { kind: 'fail', dueMs: 90, error: 'no route', worker: 'host-1' } as const;
    for (let times = 0; times < 2; times += 1) {
      expect(log.settle(grant, { kind: 'postpone', dueMs: 70 }, 0)).toEqual([]);
      expect(log.settle(grant, failed, 1)).toEqual([]);
    }
    expect([log.queue.open.size, log.queue.postponed.size, log.queue.isSettled(0)]).toEqual([0, 2, false]);
    expect([0, 1].map((offset) => log.queue.find(offset)!.deliveries)).toEqual([0, 1]);
    expect(log.queue.notes.get(1)).toMatchObject({ error: 'no route', worker: 'host-1' });
    const next = log.take(0, 1, B);
    expect(log.settle(grant, { kind: 'ack' }, 0)).toHaveLength(1);
    expect([...log.queue.leasedBy(B).values()].map(({ deliveries }) => deliveries)).toEqual([1, 2]);
    log.settle(next, { kind: 'ack' }, 0, 1);
    expect(log.queue.notes.get(1)).toBeUndefined();
  });

  test('that a lost worker had only taken ahead has no attempt more', () => {
    const log = new Log();
    log.take(0, 3);
    log.apply({ kind: 'lost', queue, worker: A, ahead: [{ first: 2, last: 3 }] });
    expect([...log.queue.open.values()].map(({ deliveries, losses }) => [deliveries, losses])).toEqual([
      ...[1, 1].map((one) => [one, one]),
      ...[0, 0].map((none) => [none, 1]),
    ]);
  });

  test('is dead once its copy is written, and gets workers again without a second record', () => {
    const log = new Log();
    const batch = { queue, target: 9, epoch: 0, sequence: 0 };
    log.settle(log.take(0, 3), { kind: 'refuse', reason: 'no address', worker: 'host-1' }, 1, 2);
    log.apply({ kind: 'begin-batch', ...batch, ranges: [{ first: 1, last: 2 }] });
    for (let times = 0; times < 2; times += 1) {
      log.apply({ kind: 'dead-lettered', ...batch, copies: [{ first: 40, last: 41 }] });
    }
    expect([...log.queue.dead.from()]).toMatchObject(
      [1, 2].map((offset) => ({ offset, copy: { offset: 39 + offset } })),
    );
    expect(log.queue.notes.get(2)).toEqual({ error: 'no address', worker: 'host-1' });
    const reopen = { kind: 'reopen', queue, to: '', ranges: [{ first: 0, last: 1 }] } as const;
    expect([log.apply(reopen).jobs, log.apply(reopen).jobs]).toEqual([1, 0]);
    // Its own log has lost the record, and the dead letter has not.
    log.machine.trimmed(10);
    log.take(1, 1, B);
    expect([...log.queue.leasedBy(B)]).toMatchObject([[1, { deliveries: 1, copy: { group: 9, offset: 40 } }]]);
    log.apply({ kind: 'skip', queue, ranges: [{ first: 0, last: 5 }] });
    expect([log.queue.open.size, log.queue.dead.size]).toEqual([0, 0]);
  });

  test('of another queue that has settled it is opened there', () => {
    const log = new Log();
    log.apply({ kind: 'open', queue: 'other', next: 5 });
    const row = { timeMs: 1, deliveries: 8, share: 0, reason: 'old' };
    const dead = [2, 3].map((offset) => ({ ...row, offset, copy: { group: 9, offset: 7 } }));
    log.take(0, 9);
    log.settle(log.index, { kind: 'ack' }, 0, 2);
    log.apply({ kind: 'adopt', queue, isLast: true, dead });
    // Somebody works on the other one.
    expect([log.queue.hasAdopted, [...log.queue.dead.from()].map(({ offset }) => offset)]).toEqual([true, [2]]);
    log.apply({ kind: 'reopen', queue, to: 'other', ranges: [{ first: 0, last: 9 }] });
    expect([log.queue.dead.size, log.machine.get('other')!.postponed.size]).toEqual([0, 1]);
  });
});

test('a snapshot of a million postponed jobs shares them', { tags: 'slow' }, () => {
  const rows = new JobTable();
  for (let offset = 0; offset < 1_000_000; offset += 1) rows.set(rowOf(offset, 1_700_000_000_000 + offset));
  const before = process.memoryUsage().arrayBuffers;
  const copy = rows.copy();
  rows.delete(500_000);
  // The rows take 8 MB.
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(1_000_000);
  expect([copy.size, copy.get(500_000)?.timeMs, rows.size]).toEqual([1_000_000, 1_700_000_500_000, 999_999]);
});
