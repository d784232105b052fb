import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ByteReader, ByteWriter } from '../../../../src/base/byte-fields.ts';
import { OffsetSet, offsetsOf, rangesOf } from '../../../../src/features/queues/machine/offset-set.ts';
import { atOnce } from '../../../partition/support/state-bytes.ts';

const END = 3_000;

test('a set of many blocks agrees with a plain set after any changes, and its copies do not change', () => {
  const change = fc.tuple(fc.constantFrom('add', 'delete', 'pass'), fc.nat(END), fc.constantFrom(0, 0, 1, 2, 700));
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
      if (kind === 'add') add(offset, offset + length);
      else if (kind === 'delete') {
        set.delete(offset);
        model.delete(offset);
      } else {
        expect(set.passFrom(offset)).toBe(next);
        for (const other of model) if (other < next) model.delete(other);
      }
    }
    const runs = rangesOf([...model].sort((a, b) => a - b));
    expect([set.runs(), set.runCount, set.size, copy.runs()]).toEqual([runs, runs.length, model.size, copied]);
  });
  fc.assert(property, { numRuns: 60 });
});

test('the gaps of a key that has been blocked for a million jobs take a bit per record in a snapshot', {
  tags: 'slow',
}, () => {
  const set = new OffsetSet();
  for (let offset = 1; offset < 2_000_000; offset += 2) set.add({ first: offset, last: offset });
  const writer = new ByteWriter();
  atOnce(set.encode(writer, 0));
  const bytes = writer.finish();
  expect(bytes.length).toBeLessThan(251_000);
  const decoded = atOnce(OffsetSet.decode(new ByteReader(bytes), 0));
  expect([decoded.runCount, decoded.size, decoded.lastOffset]).toEqual([1_000_000, 1_000_000, 1_999_999]);
});
