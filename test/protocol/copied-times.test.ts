/** The arithmetic of the periods that are no age. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ageStartOf, appendTimeOf, pausesOf, withOwnUntimed } from '../../src/protocol/copied-times.ts';

const FIRST = { clusterId: 'a', number: 1, firstOffsets: [] };
const PAUSES = [
  { fromMs: 100, untilMs: 200 },
  { fromMs: 250, untilMs: 400 },
];

test('each pause after a record, or around it, is left out of its age', () => {
  expect([50, 150, 220, 300, 450].map((timeMs) => ageStartOf(PAUSES, timeMs))).toEqual([300, 350, 370, 400, 450]);
});

test('a search by time finds the records that ageStartOf() calls older', async () => {
  await fc.assert(
    fc.property(fc.nat(500), fc.nat(500), (appendTimeMs, timeMs) => {
      expect(appendTimeMs < appendTimeOf(PAUSES, timeMs)).toBe(ageStartOf(PAUSES, appendTimeMs) < timeMs);
    }),
  );
});

test('the pause of an unfinished restore lasts until now', () => {
  const timelines = [FIRST];
  expect(pausesOf({ timelines, mirror: { takenAtMs: 100 } }, 200)).toEqual([PAUSES[0]]);
  expect(pausesOf({ timelines, mirror: { takenAtMs: 100, isPromoted: true } }, 200)).toEqual([]);
  expect(pausesOf({ timelines, mirror: { takenAtMs: 300 } }, 200)).toEqual([]);
});

test('a copy that gives up a timeline remembers that its records lack their times', () => {
  const promoted = { clusterId: 'b', number: 2 ** 32, firstOffsets: [5] };
  expect(withOwnUntimed([FIRST], [FIRST, promoted], 900)).toEqual([{ ...FIRST, untimed: { fromMs: 0, untilMs: 900 } }]);
  expect(withOwnUntimed([FIRST], [FIRST, { ...promoted, hasTimes: true }], 900)).toEqual([FIRST]);
});
