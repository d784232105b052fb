/** The chunks in which the tables of jobs and of their options store their rows. */
import { expect, test } from 'vitest';
import { encodeQueueCommand } from '../../../../src/features/queues/machine/commands.ts';
import { Queues } from '../../../../src/features/queues/machine/queues.ts';
import { RowChunks } from '../../../../src/features/queues/machine/row-chunks.ts';
import { encodeControl } from '../../../../src/partition/state/control.ts';
import { PartitionState } from '../../../../src/partition/state/partition-state.ts';
import { entriesAfter, follow } from '../../../partition/support/entries.ts';
import { atOnce, encodeState } from '../../../partition/support/state-bytes.ts';
import { Prng } from '../../../raft/support/prng.ts';

const NOW_MS = 1_800_000_000_000;
const EXTREMES = [0, -1, 0.5, 2 ** 31, 2 ** 32 - 1, 2 ** 32, NOW_MS, Number.MAX_SAFE_INTEGER, Number.POSITIVE_INFINITY];

function rowsOf(table: RowChunks<never>): readonly (readonly number[])[] {
  return table.all.flatMap(({ columns, rows }) =>
    Array.from({ length: rows }, (_, position) => columns.map((column) => column.at(position))),
  );
}

test('any two values share a column without a loss, in either order', () => {
  for (const first of EXTREMES) {
    for (const second of EXTREMES) {
      const table = new RowChunks<never>();
      const rows = [second, first, first, second].map((value, offset) => [offset, value]);
      for (const at of [2, 1, 3, 0]) table.set(rows[at]!);
      expect(rowsOf(table)).toEqual(rows);
    }
  }
});

test('rows keep their values while chunks widen, split, merge and are thinned, and a copy stays as it was', () => {
  const random = new Prng(3);
  const [table, expected] = [new RowChunks<never>(), new Map<number, readonly number[]>()];
  const sorted = () => [...expected.values()].sort((a, b) => a[0]! - b[0]!);
  for (const deleted of [0, 0.3, 0.95, 0.1]) {
    const [copy, before] = [table.copy(), sorted()];
    for (let step = 0; step < 3_000; step += 1) {
      const offset = 2 ** 32 - 1_000 + random.below(2_000);
      const rare = random.chance(0.002) ? random.pick(EXTREMES) : 7;
      const row = [offset, rare, NOW_MS + random.below(1_000) - 500];
      if (random.chance(deleted)) {
        table.delete(offset);
        expected.delete(offset);
      } else {
        table.set(row);
        expected.set(offset, row);
      }
    }
    table.thin(1, ({ columns, rows }) => {
      expected.delete(columns[0]!.at(0));
      return Array.from({ length: rows - 1 }, (_, at) => at + 1);
    });
    expect([table.size, `${rowsOf(table)}`]).toEqual([expected.size, `${sorted()}`]);
    expect(`${rowsOf(copy)}`).toBe(`${before}`);
  }
});

test('equal values take no memory, and values that are close take four bytes', () => {
  const table = new RowChunks<never>();
  const before = process.memoryUsage().arrayBuffers;
  for (let offset = 0; offset < 51_200; offset += 1) table.set([offset, NOW_MS + offset, NOW_MS, 0, -1]);
  expect((process.memoryUsage().arrayBuffers - before) / table.size).toBeLessThan(9);
});

test('a large state is written into the one buffer of its snapshot, with the same bytes', () => {
  const machine = new Queues();
  const state = new PartitionState(machine);
  const jobs = Array.from({ length: 10_000 }, (_, offset) => ({ offset, dueMs: NOW_MS, keyHash: 2 ** 52 + offset }));
  const commands = [
    encodeQueueCommand({ kind: 'open', queue: 'send', next: 0 }),
    encodeQueueCommand({ kind: 'defer', queue: 'send', jobs }),
  ];
  const [entry] = entriesAfter(follow(undefined), {
    kind: 'control',
    payload: encodeControl({ kind: 'commands', commands }),
  });
  state.apply(entry!.header, entry!.payload);
  const frozen = machine.freeze();
  const [whole, own] = [encodeState(state), atOnce(frozen.encode())];
  expect(frozen.large!.bytes).toBeGreaterThan(own.length);
  expect(Buffer.compare(whole.subarray(-own.length), own)).toBe(0);
  const restored = new Queues();
  atOnce(new PartitionState(restored).decode(whole)).restoreMachine!();
  expect(restored.get('send')!.postponed.size).toBe(jobs.length);
});
