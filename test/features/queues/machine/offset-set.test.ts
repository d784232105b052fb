// @module-tag slow
import * as fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { ByteReader, ByteWriter } from '../../../../src/base/byte-fields.ts';
import { OffsetSet, offsetsOf, rangesOf } from '../../../../src/features/queues/machine/offset-set.ts';
import { DROPPED_RANGES_MAX } from '../../../../src/features/queues/machine/outcomes.ts';
import { Queue } from '../../../../src/features/queues/machine/queue.ts';
import { RunList } from '../../../../src/features/queues/machine/run-list.ts';
import { atOnce } from '../../../partition/support/state-bytes.ts';

const END = 3_000;

test('a set of many blocks agrees with a plain set after any changes, and its copies do not change', async () => {
  const kinds = fc.constantFrom('add', 'add-all', 'delete', 'pass');
  const change = fc.tuple(kinds, fc.nat(END), fc.constantFrom(0, 0, 1, 2, 700));
  const property = fc.property(fc.array(change, { maxLength: 30 }), (changes) => {
    const [set, model] = [new OffsetSet(), new Set<number>()];
    const add = (first: number, last: number): void => {
      set.add({ first, last });
      for (const offset of offsetsOf([{ first, last }])) model.add(offset);
    };
    for (let offset = 1; offset < END; offset += 3) add(offset, offset);
    const [copy, copied] = [set.copy(), set.runs()];
    for (const [kind, offset, length] of changes) {
      let next = offset;
      while (model.has(next)) next += 1;
      expect(set.nextOutside(offset)).toBe(next);
      expect(set.sizeBelow(offset)).toBe([...model].filter((other) => other < offset).length);
      const range = { first: offset, last: offset + length };
      expect(set.gapsIn(range)).toEqual(rangesOf(offsetsOf([range]).filter((other) => !model.has(other))));
      if (kind === 'add') add(offset, offset + length);
      else if (kind === 'add-all') {
        const offsets = [...Array.from({ length: 300 }, (_, at) => offset + at * (length + 1)), offset + 1];
        set.addAll(offsets.map((first) => ({ first, last: first })));
        for (const added of offsets) model.add(added);
      } else if (kind === 'delete') {
        set.delete(offset);
        model.delete(offset);
      } else {
        expect(set.passFrom(offset)).toBe(next);
        for (const other of model) if (other < next) model.delete(other);
      }
    }
    const runs = rangesOf([...model].sort((a, b) => a - b));
    expect([set.runs(), set.runCount, set.size, copy.runs()]).toEqual([runs, runs.length, model.size, copied]);
    expect([...runs.map((_, at) => set.runAt(at)), set.runAt(runs.length)]).toEqual([...runs, undefined]);
  });
  await fc.assert(property, { numRuns: 60 });
});

test('a trim of many gaps does not rewrite a block for each of them', () => {
  const gaps = DROPPED_RANGES_MAX + 10_000;
  const dispatched = new OffsetSet();
  dispatched.addAll(Array.from({ length: gaps }, (_, at) => ({ first: 2 * at + 1, last: 2 * at + 1 })));
  const queue = Queue.of('q', 1, 0, dispatched);
  queue.outcomes.configure(false, 1);
  const replace = vi.spyOn(RunList.prototype, 'replace');
  queue.trimmed(2 * gaps);
  const rewrites = replace.mock.calls.length;
  replace.mockRestore();
  expect(rewrites).toBeLessThan(gaps / 20);
  const { dropped, unknownBelow } = queue.outcomes;
  expect([dropped.length, unknownBelow, queue.takeTrimmed()]).toEqual([DROPPED_RANGES_MAX, 19_999, gaps]);
});

test('the gaps of a key that has been blocked for a million jobs take a bit per record in a snapshot', () => {
  const set = new OffsetSet();
  set.addAll(Array.from({ length: 1_000_000 }, (_, at) => ({ first: 2 * at + 1, last: 2 * at + 1 })));
  const writer = new ByteWriter();
  atOnce(set.encode(writer, 0));
  const bytes = writer.finish();
  expect(bytes.length).toBeLessThan(251_000);
  const decoded = atOnce(OffsetSet.decode(new ByteReader(bytes), 0));
  expect([decoded.runCount, decoded.size, decoded.lastOffset]).toEqual([1_000_000, 1_000_000, 1_999_999]);
});
