import { expect, test } from 'vitest';
import {
  DROPPED_RANGES_MAX,
  encodeQueueCommand,
  type QueueCommand,
  Queues,
} from '../../../../src/features/queues/machine/index.ts';
import { LATE_OUTCOMES_MIN } from '../../../../src/features/queues/machine/late-outcomes.ts';
import type { AppliedAt } from '../../../../src/machines/index.ts';
import { atOnce } from '../../../partition/support/state-bytes.ts';

const queue = 'send';
const CONFIGURE = { kind: 'configure', queue, hasHistory: true, catalogIndex: 5 } as const;
const take = (first: number, last: number): QueueCommand => ({
  kind: 'take',
  queue,
  worker: 'a'.repeat(32),
  perKey: 0,
  ranges: [{ first, last, keyHash: 0, after: -1 }],
});
const drop = (first: number, last: number): QueueCommand => ({ kind: 'drop', queue, ranges: [{ first, last }] });
const complete = (offset: number, grant: number, result: string): QueueCommand => ({
  kind: 'settle',
  queue,
  grant,
  ranges: [{ first: offset, last: offset }],
  settlement: { kind: 'complete', jobs: [{ offset, result, progress: '' }] },
});

/** Applies the commands from index 1 on, and restores a snapshot after each. A number stands for a trim. */
function outcomesAfter(...changes: readonly (QueueCommand | number)[]) {
  const machine = new Queues();
  for (const [index, change] of [{ kind: 'open', queue, next: 0 } as const, ...changes].entries()) {
    if (typeof change === 'number') machine.trimmed(change);
    else machine.apply(encodeQueueCommand(change), { index, appendTimeMs: 1_000 + index } as AppliedAt);
    atOnce(machine.decode(atOnce(machine.freeze().encode())))();
  }
  return machine.get(queue)!.outcomes;
}

test('nothing is stored before the queue is configured', () => {
  expect(outcomesAfter({ kind: 'skip', queue, ranges: [{ first: 0, last: 3 }] }, 9, CONFIGURE).dropped).toEqual([]);
});

test('only the first acknowledgment of the current delivery stores a result', () => {
  const { pending } = outcomesAfter(
    CONFIGURE,
    take(0, 0),
    complete(0, 1, '1'),
    complete(0, 2, '2'),
    complete(0, 2, '3'),
  );
  expect(pending).toMatchObject([{ outcome: 'completed', result: '2', timeMs: 1_004, deliveries: 1 }]);
});

test.each([drop(0, 9), 10])('%j spares completed jobs, and a late acknowledgment does not undo it', (removal) => {
  const { dropped } = outcomesAfter(CONFIGURE, take(3, 5), complete(4, 2, '1'), removal, complete(5, 2, '1'));
  expect(dropped).toEqual([
    { first: 0, last: 3 },
    { first: 5, last: 9 },
  ]);
});

test('a dropped job that runs again can complete', () => {
  const imported: QueueCommand = {
    kind: 'import-outcomes',
    queue,
    unknownBelow: 0,
    dropped: [{ first: 0, last: 2 }],
    finished: [],
  };
  const outcomes = outcomesAfter(CONFIGURE, imported, take(1, 1), complete(1, 3, '1'));
  expect([0, 1, 2].map((offset) => outcomes.stateOf(offset))).toEqual(['dropped', 'completed', 'dropped']);
});

test('a mass drop stores ranges, and a repeated `recorded` removes no further row', () => {
  const recorded = { kind: 'recorded', queue, before: 1 } as const;
  expect(outcomesAfter(CONFIGURE, drop(0, 1_999), recorded, recorded).pending).toMatchObject([
    { first: 1_000, last: 1_999 },
  ]);
});

test('a leader with an older catalog cannot turn history off', () => {
  const off = (catalogIndex: number) =>
    outcomesAfter(CONFIGURE, drop(0, 0), { ...CONFIGURE, hasHistory: false, catalogIndex });
  expect([off(4).pending.length, off(6).pending.length]).toEqual([1, 0]);
});

test('jobs up to a forgotten range read as finished', { tags: 'slow' }, () => {
  const ranges = Array.from({ length: DROPPED_RANGES_MAX + 1 }, (_, at) => ({ first: 2 * at + 1, last: 2 * at + 1 }));
  const outcomes = outcomesAfter(CONFIGURE, { kind: 'skip', queue, ranges });
  expect([0, 1, 2, 3].map((offset) => outcomes.stateOf(offset))).toEqual([
    'finished',
    'finished',
    'completed',
    'dropped',
  ]);
});

const LEVEL = { kind: 'level', queue, level: 12 } as const;
const FORGET = { kind: 'import-outcomes', queue, unknownBelow: 2 ** 40, dropped: [], finished: [] } as const;

test('a job that ends below the forgotten ranges has an outcome', { tags: 'slow' }, () => {
  const ranges = Array.from({ length: DROPPED_RANGES_MAX + 1 }, (_, at) => ({ first: 2 * at + 5, last: 2 * at + 5 }));
  const skip = { kind: 'skip', queue, ranges } as const;
  const start = [CONFIGURE, LEVEL, take(0, 2), complete(2, 3, '1')];
  const outcomes = outcomesAfter(...start, skip, complete(0, 3, '1'), drop(1, 1));
  expect([0, 1, 2].map((offset) => outcomes.stateOf(offset))).toEqual(['completed', 'dropped', 'finished']);
});

test('only the last of these outcomes are kept', { tags: 'slow' }, () => {
  const last = 2 * LATE_OUTCOMES_MIN;
  const ack = { kind: 'settle', queue, grant: 4, ranges: [{ first: 0, last }], settlement: { kind: 'ack' } } as const;
  const outcomes = outcomesAfter({ ...CONFIGURE, hasHistory: false }, LEVEL, FORGET, take(0, last), ack, 2 ** 39);
  expect([0, last, last + 1].map((offset) => outcomes.stateOf(offset))).toEqual(['finished', 'finished', 'dropped']);
});

test('replicas agree on them from feature level 12 on, whether or not they were restored before', () => {
  const commands = [CONFIGURE, FORGET, take(0, 1), complete(0, 3, '1'), LEVEL, complete(1, 3, '1')];
  const machine = new Queues();
  for (const [index, command] of [{ kind: 'open', queue, next: 0 } as const, ...commands].entries())
    machine.apply(encodeQueueCommand(command), { index, appendTimeMs: 1_000 + index } as AppliedAt);
  for (const outcomes of [machine.get(queue)!.outcomes, outcomesAfter(...commands)])
    expect([outcomes.stateOf(0), outcomes.stateOf(1)]).toEqual(['finished', 'completed']);
});
