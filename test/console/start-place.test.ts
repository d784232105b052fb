import { expect, test } from 'vitest';
import { shareable, startOf, typed } from '../../src/console/start-place.ts';

test.each([
  ['', { last: 100 }],
  ['earliest', 'earliest'],
  ['1504', { offset: 1_504 }],
  // The console displays offsets in this form.
  ['1,504', { offset: 1_504 }],
  ['2020-12-21 14:00', { timestamp: new Date(2020, 11, 21, 14).getTime() }],
  ['2020-12-21', { timestamp: new Date(2020, 11, 21).getTime() }],
  ['2020-12-21T14:00Z', { timestamp: Date.UTC(2020, 11, 21, 14) }],
])('"%s" is a place to start', (text, start) => {
  expect(startOf(text)).toEqual(start);
});

test.each([
  ['2020-02-30', 'is neither an offset nor a time'],
  ['1,5', 'is neither an offset nor a time'],
  ['soon', 'is neither an offset nor a time'],
  ['9999-01-01', 'is in the future'],
])('"%s" is none', (text, why) => {
  expect(() => startOf(text)).toThrow(why);
});

test('a time in a link means the same to people in other time zones', () => {
  const link = shareable('2020-12-21 14:00');
  expect(link).toMatch(/Z$/);
  expect(startOf(link)).toEqual(startOf('2020-12-21 14:00'));
  expect(typed(link)).toBe('2020-12-21 14:00:00');
  expect(['17', 'earliest', 'no time'].map(shareable)).toEqual(['17', 'earliest', 'no time']);
});
