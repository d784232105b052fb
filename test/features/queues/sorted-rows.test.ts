/** The table behind the index of finished jobs, against a sorted array. */
import { expect, test } from 'vitest';
import { SortedRows } from '../../../src/features/queues/history/sorted-rows.ts';

test.each([
  ['ascending', (at: number) => at],
  ['descending', (at: number) => 10_000 - at],
  ['interleaved', (at: number) => (at % 3) * 10_000 + at],
  ['scattered', (at: number) => (at * 7_919) % 1_009],
])('rows that arrive in %s order keep their ranks while others are deleted', (_, firstOf) => {
  const table = new SortedRows(3);
  let model = Array.from({ length: 1_500 }, (_, at): [number, number, number] => [firstOf(at), at, -at]);
  for (const row of model) table.add(row);
  model.sort((a, b) => a[0] - b[0] || a[1] - b[1]);
  for (const modulus of [5, 2, 3, 1]) {
    expect(table.slice(0, table.size)).toEqual(model);
    expect(model.map(([first, second]) => table.countBelow(first, second))).toEqual([...model.keys()]);
    expect([...table.ceiling(model[7]![0], model[7]![1])!]).toEqual(model[7]);
    expect(table.slice(250, 300)).toEqual(model.slice(250, 300));
    table.delete(model[0]![0], -1);
    for (const [first, second] of model) if (second % modulus === 0) table.delete(first, second);
    model = model.filter(([, second]) => second % modulus !== 0);
  }
  table.add([1, 2, 3]);
  expect(table.slice(-5, 5)).toEqual([[1, 2, 3]]);
});
