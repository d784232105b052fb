/** Rejected records on their way to another partition, in the state machine of work queues. */
import { describe, expect, test } from 'vitest';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { Queues, type Route } from '../../../../src/features/queues/machine/index.ts';
import { REDRIVE } from '../../../../src/features/queues/machine/queue.ts';
import type { QueueCommand } from '../../../../src/features/queues/machine/types.ts';

const WORKER = 'a'.repeat(32);
const TARGET = 9;

class Log {
  readonly machine = new Queues();
  index = 0;

  apply(command: QueueCommand): void {
    this.index += 1;
    this.machine.apply(encodeQueueCommand(command), { index: this.index, appendTimeMs: this.index * 1_000 });
  }

  lot(epoch: number, sequence: number, first: number, last = first, queue = 'mails'): void {
    this.apply({ kind: 'lot', queue, target: TARGET, epoch, sequence, ranges: [{ first, last }] });
  }

  relayed(epoch: number, sequence: number): void {
    this.apply({ kind: 'relayed', queue: 'mails', target: TARGET, epoch, sequence });
  }

  get route(): Route | undefined {
    return this.machine.get('mails')!.routes.get(TARGET);
  }

  get leaving(): number[] {
    return [...this.machine.get('mails')!.leaving].sort((a, b) => a - b);
  }
}

/** Records 0 to 9 with a worker, of which 0 to 5 are rejected. */
function rejected(): Log {
  const log = new Log();
  log.apply({ kind: 'open', queue: 'mails', next: 0 });
  const ranges = [{ first: 0, last: 9, share: 0, after: -1 }];
  log.apply({ kind: 'take', queue: 'mails', worker: WORKER, perShare: 0, ranges });
  const settlement = { kind: 'reject', reason: 'no address' } as const;
  log.apply({ kind: 'settle', queue: 'mails', grant: log.index, settlement, ranges: [{ first: 0, last: 5 }] });
  return log;
}

describe('a route', () => {
  test('has one lot at a time, each with the sequence after the one before', () => {
    const log = rejected();
    log.lot(0, 0, 0, 2);
    log.lot(0, 3, 3, 5);
    expect(log.route).toEqual({ epoch: 0, sequence: 0, lot: [{ first: 0, last: 2 }], sinceMs: 4_000 });
    expect(log.leaving).toEqual([3, 4, 5]);
    log.relayed(0, 0);
    expect(log.route).toEqual({ epoch: 0, sequence: 3, lot: undefined, sinceMs: 6_000 });
    expect([2, 3].map((offset) => log.machine.get('mails')!.isSettled(offset))).toEqual([true, false]);
    // What an earlier leader has sent twice.
    log.relayed(0, 0);
    log.lot(0, 0, 3, 5);
    expect(log.route).toEqual({ epoch: 0, sequence: 3, lot: undefined, sinceMs: 6_000 });
  });

  test('takes only rejected records, all of a lot or none', () => {
    const log = rejected();
    log.lot(0, 0, 4, 6);
    expect([log.route, log.leaving]).toEqual([undefined, [0, 1, 2, 3, 4, 5]]);
  });

  test('begins a new epoch with sequence 0', () => {
    const log = rejected();
    log.lot(0, 0, 0);
    log.relayed(0, 0);
    log.lot(1, 1, 1);
    expect(log.route?.lot).toBeUndefined();
    log.lot(1, 0, 1);
    expect(log.route).toMatchObject({ epoch: 1, sequence: 0, lot: [{ first: 1, last: 1 }] });
  });

  test('gives a recalled lot back, to be sent under a later epoch', () => {
    const log = rejected();
    log.lot(0, 0, 0, 5);
    log.apply({ kind: 'recall', queue: 'mails', target: TARGET, epoch: 1 });
    expect(log.leaving).toEqual([0, 1, 2, 3, 4, 5]);
    log.lot(0, 0, 0, 5);
    expect(log.route).toMatchObject({ epoch: 1, lot: undefined });
    log.lot(1, 0, 0, 5);
    expect(log.leaving).toEqual([]);
    log.apply({ kind: 'recall', queue: 'mails', target: TARGET, epoch: 0 });
    expect([log.route, log.leaving.length]).toEqual([undefined, 6]);
  });
});

test('a trim leaves rejected records, and removes the other open ones', () => {
  const log = rejected();
  log.lot(0, 0, 0, 2);
  log.machine.trimmed(8);
  expect([...log.machine.get('mails')!.open.keys()]).toEqual([0, 1, 2, 3, 4, 5, 8, 9]);
  log.relayed(0, 0);
  expect(log.leaving).toEqual([3, 4, 5]);
});

test('dead letters that were sent back are remembered, and do not keep the log', () => {
  const log = new Log();
  log.apply({ kind: 'open', queue: REDRIVE, next: 0 });
  expect(log.machine.keepFrom).toBeUndefined();
  log.lot(0, 0, 3, 4, REDRIVE);
  const queue = log.machine.get(REDRIVE)!;
  expect([log.machine.keepFrom, queue.isGiven(3), queue.isGiven(2)]).toEqual([3, true, false]);
  log.apply({ kind: 'relayed', queue: REDRIVE, target: TARGET, epoch: 0, sequence: 0 });
  expect([log.machine.keepFrom, queue.isSettled(4), queue.open.size]).toEqual([undefined, true, 0]);
});
