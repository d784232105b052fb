/** The priority and the retry budget of a job in the state machine of work queues. */
import { expect, test } from 'vitest';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { JobTable } from '../../../../src/features/queues/machine/job-table.ts';
import { Queues } from '../../../../src/features/queues/machine/queues.ts';
import { CRASHES_MAX, FORGIVEN_MAX } from '../../../../src/features/queues/machine/standing.ts';
import type { QueueCommand } from '../../../../src/features/queues/machine/types.ts';
import { atOnce } from '../../../partition/support/state-bytes.ts';

const queue = 'mails';
const worker = 'a'.repeat(32);
const at = (offset: number) => [{ first: offset, last: offset }];

function machine() {
  const queues = new Queues();
  let index = 0;
  const apply = (command: QueueCommand): number => {
    index += 1;
    queues.apply(encodeQueueCommand(command), { index, appendTimeMs: 1_000 } as Parameters<Queues['apply']>[1]);
    return index;
  };
  apply({ kind: 'open', queue, next: 0 });
  const take = (): number =>
    apply({ kind: 'take', queue, worker, perKey: 0, ranges: [{ first: 0, last: 2, keyHash: 0, after: -1 }] });
  return { queues, apply, take };
}

function restored(queues: Queues): Queues {
  const copy = new Queues();
  atOnce(copy.decode(atOnce(queues.freeze().encode())))();
  return copy;
}

test('a snapshot has the standings of open, postponed and dead jobs', () => {
  const { queues, apply, take } = machine();
  const grant = take();
  for (const offset of [0, 1, 2])
    apply({ kind: 'adjust', queue, grant, ranges: at(offset), priority: offset, isRestart: false });
  apply({ kind: 'settle', queue, grant, ranges: at(0), settlement: { kind: 'crash' } });
  apply({ kind: 'settle', queue, grant, ranges: at(1), settlement: { kind: 'postpone', dueMs: 9 } });
  apply({ kind: 'settle', queue, grant, ranges: at(2), settlement: { kind: 'reject', reason: 'no' } });
  const batch = { queue, target: 7, epoch: 1, sequence: 0 };
  apply({ kind: 'begin-batch', ...batch, ranges: at(2) });
  apply({ kind: 'dead-lettered', ...batch, copies: at(0) });
  expect([0, 1, 2].map((offset) => restored(queues).get(queue)!.standingOf(offset))).toEqual([
    { priority: 0, forgiven: 1, crashes: 1 },
    { priority: 1, forgiven: 0, crashes: 0 },
    { priority: 2, forgiven: 0, crashes: 0 },
  ]);
});

test('an adjustment changes only the delivery that it names', () => {
  const { queues, apply, take } = machine();
  const grant = take();
  const adjust = { kind: 'adjust', queue, grant, ranges: at(0), priority: 3, isRestart: true } as const;
  apply({ kind: 'lose', queue, worker });
  apply(adjust);
  const second = take();
  apply(adjust);
  expect(queues.get(queue)!.standingOf(0)).toBeUndefined();
  apply({ ...adjust, grant: second });
  apply({ ...adjust, grant: second });
  expect(queues.get(queue)!.standingOf(0)).toEqual({ priority: 3, forgiven: 1, crashes: 0 });
});

test('an import restores the largest standing, and that a job has not started', () => {
  const { queues, apply } = machine();
  const job = { offset: 0, state: 'open', timeMs: 9, deliveries: 0, losses: 0, keyHash: 5, copy: undefined } as const;
  const standing = { priority: 31, forgiven: FORGIVEN_MAX, crashes: CRASHES_MAX };
  apply({ kind: 'import', queue, ranges: at(0), jobs: [{ ...job, error: '', worker: '', awaits: [] }] });
  apply({ kind: 'import-standings', queue, jobs: [{ offset: 0, standing, isDeferred: true, isParked: false }] });
  const state = restored(queues).get(queue)!;
  expect([state.standingOf(0), state.isDeferred(0)]).toEqual([standing, true]);
});

test('no settlement reaches a parked job, which has never been leased', () => {
  const { queues, apply } = machine();
  apply({ kind: 'park', queue, jobs: [{ offset: 0, keyHash: 5 }] });
  for (const settlement of [{ kind: 'ack' }, { kind: 'reject', reason: 'no' }] as const) {
    apply({ kind: 'settle', queue, grant: 0, settlement, ranges: at(0) });
    expect(queues.get(queue)!.isParked(0)).toBe(true);
  }
});

test('rows that stay behind share their chunks', () => {
  const rows = new JobTable();
  const row = { grant: 1, timeMs: 0, deliveries: 0, losses: 0, keyHash: 0, copy: undefined };
  for (let offset = 0; offset < 5_000; offset += 1) rows.set({ ...row, offset });
  const full = rows.copy();
  for (let offset = 0; offset < 5_000; offset += 1) if (offset % 500 !== 0) rows.delete(offset);
  expect([...rows.from()].map(({ offset }) => offset)).toEqual(Array.from({ length: 10 }, (_, step) => step * 500));
  expect([[...full.from()].length, rows.has(501), rows.has(4_500)]).toEqual([5_000, false, true]);
});
