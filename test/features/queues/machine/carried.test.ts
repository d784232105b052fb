/** The table of carried jobs, and what trims do to them. */
import { expect, test } from 'vitest';
import { encodeQueueCommand, type QueueCommand, Queues } from '../../../../src/features/queues/machine/index.ts';
import { encodeMachine, restoreMachine } from '../../../machines/support/machine-bytes.ts';

const queue = 'mails';
const ALL = Number.MAX_SAFE_INTEGER;

/** A queue that has settled all jobs below 20,000, except the deferred ones. */
function withDeferred(offsets: readonly number[]) {
  const machine = new Queues();
  let index = 0;
  const apply = (command: QueueCommand): number => {
    index += 1;
    machine.apply(encodeQueueCommand(command), { index, appendTimeMs: 1_000 });
    return index;
  };
  apply({ kind: 'open', queue, next: 0 });
  apply({ kind: 'defer', queue, jobs: offsets.map((offset) => ({ offset, dueMs: 9_000, keyHash: 0 })) });
  apply({ kind: 'skip', queue, ranges: machine.get(queue)!.withoutJobs({ first: 0, last: 19_999 }) });
  const carry = (some: readonly number[], replaces: readonly number[] = [], position = 20_000): number => {
    const jobs = some.map((offset) => ({ offset, keyHash: offset + 1, appendTimeMs: 500 }));
    return apply({ kind: 'carry', position, logStart: 0, bytes: 100, replaces, jobs });
  };
  const left = (): number[] => [...machine.get(queue)!.postponed.from()].map(({ offset }) => offset);
  return { machine, apply, carry, left };
}

test('retention is held by the first job without a copy, and then by the first parcel', () => {
  const { machine, carry } = withDeferred([3, 5_000, 9_000]);
  const first = carry([3, 9_000], [], 15_000);
  expect([machine.keepFrom, machine.keepIndex, machine.uncarried(0, ALL, 10)]).toEqual([5_000, first, [5_000]]);
  const second = carry([5_000]);
  expect(machine.keepFrom).toBe(15_000);
  carry([3, 9_000], [first]);
  expect([machine.keepFrom, machine.keepIndex]).toEqual([20_000, second]);
  expect(machine.get(queue)!.firstUnsettled).toBe(3);
});

test('a trim spares exactly the carried jobs, which keep their keys', () => {
  const { machine, carry, left } = withDeferred([3, 4, 5, 5_000, 12_000]);
  carry([3, 5, 5_000]);
  machine.trimmed(10_000);
  expect(left()).toEqual([3, 5, 5_000, 12_000]);
  expect(machine.get(queue)!.takeTrimmed()).toBe(1);
  expect([machine.carried.offsetsOfKey(6), machine.get(queue)!.find(5)!.keyHash]).toEqual([[5], 6]);
});

test('a job that loses its copy is removed only if its record is gone too', () => {
  const { machine, apply, carry, left } = withDeferred([3, 5, 7, 12_000]);
  const parcel = carry([3, 5, 7, 12_000]);
  machine.trimmed(10_000);
  apply({ kind: 'uncarry', parcel, before: 4 });
  expect(left()).toEqual([5, 7, 12_000]);
  const next = carry([7], [parcel]);
  expect([left(), machine.keepFrom]).toEqual([[7, 12_000], 12_000]);
  apply({ kind: 'uncarry', parcel: next, before: ALL });
  expect([left(), machine.keepIndex, machine.get(queue)!.takeTrimmed()]).toEqual([[12_000], undefined, 3]);
});

test('a job that loses its copy keeps the log again, even if no row has changed', () => {
  const { machine, apply, carry } = withDeferred([3, 5]);
  const parcel = carry([3, 5]);
  carry([9]);
  expect(machine.keepFrom).toBe(20_000);
  apply({ kind: 'uncarry', parcel, before: 4 });
  expect(machine.keepFrom).toBe(3);
});

test('a replica that was restored from a snapshot continues like the others', () => {
  const { machine, carry } = withDeferred([3, 5, 5_000]);
  const parcel = carry([3, 5_000]);
  carry([3, 5]);
  machine.trimmed(10_000);
  const restored = new Queues();
  restoreMachine(restored, encodeMachine(machine));
  for (const replica of [machine, restored]) {
    replica.apply(encodeQueueCommand({ kind: 'uncarry', parcel, before: ALL }), { index: 9, appendTimeMs: 2_000 });
    expect([3, 5, 5_000].map((offset) => replica.isUnsettled(offset))).toEqual([true, true, false]);
  }
  expect(encodeMachine(restored)).toEqual(encodeMachine(machine));
});
