import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { epochMs, momentOf, timeOf } from '../../src/base/times.ts';

test.each([
  ['2026-12-01', '2026-12-01T00:00:00.000Z'],
  ['2026-12', '2026-12-01T00:00:00.000Z'],
  // As `user ls` prints it.
  ['2026-12-01 08:00', '2026-12-01T08:00:00.000Z'],
  ['2026-12-01T08:00', '2026-12-01T08:00:00.000Z'],
  ['2026-12-01T08:00:01.250Z', '2026-12-01T08:00:01.250Z'],
  ['2026-12-01t08:00z', '2026-12-01T08:00:00.000Z'],
  ['2026-12-01T08:00+02:00', '2026-12-01T06:00:00.000Z'],
  ['2026-12-01T08:00:00-0130', '2026-12-01T09:30:00.000Z'],
  // As `date -u '+%F %T %Z'` prints it, and as people type it.
  ['2026-12-01 08:00:01 UTC', '2026-12-01T08:00:01.000Z'],
  ['2026-12-01 08:00 GMT', '2026-12-01T08:00:00.000Z'],
  ['2026-1-5', '2026-01-05T00:00:00.000Z'],
  ['2026-12-01 8:00', '2026-12-01T08:00:00.000Z'],
  ['2026-12-01 08:00 GMT+1', '2026-12-01T07:00:00.000Z'],
  ['2026-12-01 08:00 UTC-01:30', '2026-12-01T09:30:00.000Z'],
  // As PostgreSQL and Go print it.
  ['2026-12-01 08:00:00.123456+01', '2026-12-01T07:00:00.123Z'],
  ['2026-12-01 08:00:00 +0000 UTC', '2026-12-01T08:00:00.000Z'],
  ['2024-02-29', '2024-02-29T00:00:00.000Z'],
  ['1700000000', '2023-11-14T22:13:20.000Z'],
  ['1700000000000', '2023-11-14T22:13:20.000Z'],
  ['0', '1970-01-01T00:00:00.000Z'],
])('%s is %s, in each time zone', (text, time) => {
  expect(new Date(timeOf(text)!).toISOString()).toBe(time);
});

test.each([
  ...['', 'soon', '-1', '1e9', '1700000000.5', '1700000000000000', '2026-12-01T08', '2026-12T08:00', '01/12/2026'],
  ...['2026-02-30', '2026-02-30T08:00Z', '2023-02-29', '2026-13-01', '2026-00-01', '2026-12-01T25:00', '1969-12-31'],
  ...['2026-2-30', '2026-12-01-02', '2026-12-01 08:00 CST', '2026-12-01 08:00+25', '2026-12-01 08:00 +0100 UTC'],
])('"%s" is no time', (text) => {
  expect(timeOf(text)).toBeUndefined();
});

test('a number is in seconds or milliseconds, by its size', () => {
  const given = [1_700_000_000, 1_700_000_000.123, 1_700_000_000_000, 5_000];
  expect(given.map(epochMs)).toEqual([1_700_000_000_000, 1_700_000_000_123, 1_700_000_000_000, 5_000]);
});

test('applications give a time as a number or a Date, also one of another realm', () => {
  const ms = 1_700_000_000_000;
  const given = [ms, ms / 1_000, new Date(ms), runInNewContext(`new Date(${ms})`)];
  expect(given.map(momentOf)).toEqual([ms, ms, ms, ms]);
  expect(momentOf('soon')).toBe('soon');
});

test('a date is the same midnight with and without its time, also in the zone of the machine', () => {
  const midnight = new Date(2026, 11, 1).getTime();
  expect(['2026-12-01', '2026-12-01 00:00'].map((text) => timeOf(text, ''))).toEqual([midnight, midnight]);
  expect(timeOf('2026-12-01T00:00Z', '')).toBe(Date.UTC(2026, 11, 1));
});
