/** Rejected records on their way to another partition, in the state machine of work queues. */
import { describe, expect, test } from 'vitest';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { type DeliveryState, Queues } from '../../../../src/features/queues/machine/index.ts';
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

  begin(epoch: number, sequence: number, first: number, last = first, queue = 'mails'): void {
    this.apply({ kind: 'begin-batch', queue, target: TARGET, epoch, sequence, ranges: [{ first, last }] });
  }

  delivered(epoch: number, sequence: number): void {
    this.apply({ kind: 'delivered', queue: 'mails', target: TARGET, epoch, sequence });
  }

  get delivery(): DeliveryState | undefined {
    return this.machine.get('mails')!.targets.get(TARGET);
  }

  get unsent(): number[] {
    return [...this.machine.get('mails')!.unsent].sort((a, b) => a - b);
  }
}

/** Records 0 to 9 with a worker, of which 0 to 5 are rejected. */
function rejected(): Log {
  const log = new Log();
  log.apply({ kind: 'open', queue: 'mails', next: 0 });
  const ranges = [{ first: 0, last: 9, keyHash: 0, after: -1 }];
  log.apply({ kind: 'take', queue: 'mails', worker: WORKER, perKey: 0, ranges });
  const settlement = { kind: 'reject', reason: 'no address' } as const;
  log.apply({ kind: 'settle', queue: 'mails', grant: log.index, settlement, ranges: [{ first: 0, last: 5 }] });
  return log;
}

describe('the delivery to a target', () => {
  test('has one batch in flight at a time, each with the sequence after the one before', () => {
    const log = rejected();
    log.begin(0, 0, 0, 2);
    log.begin(0, 3, 3, 5);
    expect(log.delivery).toEqual({ epoch: 0, sequence: 0, inFlight: [{ first: 0, last: 2 }], sinceMs: 4_000 });
    expect(log.unsent).toEqual([3, 4, 5]);
    log.delivered(0, 0);
    expect(log.delivery).toEqual({ epoch: 0, sequence: 3, inFlight: undefined, sinceMs: 6_000 });
    expect([2, 3].map((offset) => log.machine.get('mails')!.isSettled(offset))).toEqual([true, false]);
    // What an earlier leader has sent twice.
    log.delivered(0, 0);
    log.begin(0, 0, 3, 5);
    expect(log.delivery).toEqual({ epoch: 0, sequence: 3, inFlight: undefined, sinceMs: 6_000 });
  });

  test('takes only rejected records, all of a batch or none', () => {
    const log = rejected();
    log.begin(0, 0, 4, 6);
    expect([log.delivery, log.unsent]).toEqual([undefined, [0, 1, 2, 3, 4, 5]]);
  });

  test('begins a new epoch with sequence 0', () => {
    const log = rejected();
    log.begin(0, 0, 0);
    log.delivered(0, 0);
    log.begin(1, 1, 1);
    expect(log.delivery?.inFlight).toBeUndefined();
    log.begin(1, 0, 1);
    expect(log.delivery).toMatchObject({ epoch: 1, sequence: 0, inFlight: [{ first: 1, last: 1 }] });
  });

  test('sends an aborted batch again under a later epoch', () => {
    const log = rejected();
    log.begin(0, 0, 0, 5);
    log.apply({ kind: 'abort', queue: 'mails', target: TARGET, epoch: 1 });
    expect(log.unsent).toEqual([0, 1, 2, 3, 4, 5]);
    log.begin(0, 0, 0, 5);
    expect(log.delivery).toMatchObject({ epoch: 1, inFlight: undefined });
    log.begin(1, 0, 0, 5);
    expect(log.unsent).toEqual([]);
    log.apply({ kind: 'abort', queue: 'mails', target: TARGET, epoch: 0 });
    expect([log.delivery, log.unsent.length]).toEqual([undefined, 6]);
  });
});

test('a trim leaves rejected records, and removes the other open ones', () => {
  const log = rejected();
  log.begin(0, 0, 0, 2);
  log.machine.trimmed(8);
  expect([...log.machine.get('mails')!.open.keys()]).toEqual([0, 1, 2, 3, 4, 5, 8, 9]);
  log.delivered(0, 0);
  expect(log.unsent).toEqual([3, 4, 5]);
});

test('dead letters that were sent back are remembered, and do not keep the log', () => {
  const log = new Log();
  log.apply({ kind: 'open', queue: REDRIVE, next: 0 });
  expect(log.machine.keepFrom).toBeUndefined();
  log.begin(0, 0, 3, 4, REDRIVE);
  const queue = log.machine.get(REDRIVE)!;
  expect([log.machine.keepFrom, queue.isDispatched(3), queue.isDispatched(2)]).toEqual([3, true, false]);
  log.apply({ kind: 'delivered', queue: REDRIVE, target: TARGET, epoch: 0, sequence: 0 });
  expect([log.machine.keepFrom, queue.isSettled(4), queue.open.size]).toEqual([undefined, true, 0]);
});
