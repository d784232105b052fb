import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { parseStartPosition, parseTime, type StartPosition } from '../../../bin/cli/times.ts';
import { UsageError } from '../../../src/base/usage-error.ts';

let warnings: string[];
const terminal = { warn: (line: string): void => void warnings.push(line) };
const start = (text: string): StartPosition => parseStartPosition('--to', text, terminal);
const until = (text: string): string => new Date(parseTime('--until', text, terminal)).toISOString();

beforeEach(() => {
  warnings = [];
  // Five hours behind UTC.
  vi.stubEnv('TZ', 'Etc/GMT+5');
});
afterEach(() => vi.unstubAllEnvs());

describe('parseStartPosition', () => {
  test('accepts every form', () => {
    expect(start('earliest')).toBe('earliest');
    expect(start('latest')).toBe('latest');
    expect(start('0')).toEqual({ offset: 0 });
    expect(start('42')).toEqual({ offset: 42 });
    expect(start('-10')).toEqual({ last: 10 });
    // As `topic info` prints them.
    expect(start('1,504')).toEqual({ offset: 1504 });
    expect(start('-1,504')).toEqual({ last: 1504 });
    expect(start('@1700000000000')).toEqual({ timestamp: 1_700_000_000_000 });
    expect(start('@1700000000')).toEqual({ timestamp: 1_700_000_000_000 });
    expect(start('@2024-01-02T03:04:05Z')).toEqual({ timestamp: Date.UTC(2024, 0, 2, 3, 4, 5) });
    expect(start('2024-01-02')).toEqual({ timestamp: Date.UTC(2024, 0, 2) });
  });

  test.each([
    '',
    'begin',
    '1.5',
    '1e3',
    'NaN',
    '0x10',
    ' 1',
    '9007199254740992',
    '-9007199254740992',
    '@',
    '@soon',
    '@-1',
    '2024-13-01',
    '@@2024-01-02',
    '2024-02-30',
    '1,50',
    '1.504',
  ])('rejects %j and lists the accepted forms', (text) => {
    expect(() => start(text)).toThrow(UsageError);
    expect(() => start(text)).toThrow(/^--to must be earliest, latest, N, -N/);
  });
});

test.each([
  ['2025-12-01 08:00 UTC', '2025-12-01T08:00:00.000Z'],
  ['2025-12-01 08:00:00 GMT+0100', '2025-12-01T07:00:00.000Z'],
  ['2025-12-01 08:00:00 -0500 EST', '2025-12-01T13:00:00.000Z'],
  // In China, not in the United States.
  ['2025-12-01 08:00:00.5 +0800 CST', '2025-12-01T00:00:00.500Z'],
  ['2025-12-01 08:00:00 +0100 CET', '2025-12-01T07:00:00.000Z'],
  ['0', '1970-01-01T00:00:00.000Z'],
  ['999999999999', '2001-09-09T01:46:39.999Z'],
])('%s is %s, without a warning', (text, time) => {
  expect([until(text), warnings]).toEqual([time, []]);
});

test.each([
  ['2025-12-01T08:00', '2025-12-01T08:00:00Z', 'in UTC'],
  ['1504', '1970-01-01T00:00:01.504Z', 'since 1970'],
  ['1700000000000000', '+055840-11-08T22:13:20Z', 'since 1970'],
])('%s is %s, with a warning that says so', (text, time, doubt) => {
  expect(Date.parse(until(text))).toBe(Date.parse(time));
  expect(warnings).toEqual([expect.stringContaining(`--until: '${text}' is ${time}; `)]);
  expect(warnings[0]).toContain(doubt);
});

test('a time without a zone needs no warning where local time is UTC', () => {
  vi.stubEnv('TZ', 'UTC');
  for (const text of ['2025-12-01T20:00', '2025-12-01 20:00']) expect(until(text)).toBe('2025-12-01T20:00:00.000Z');
  expect(warnings).toEqual([]);
});

test.each([
  ...['2025-02-30 UTC', '2025-Feb-30 8:00 PM', '2025-02-29 08:00:00 -0500 EST', '2025-12-01 08:00 +0100 UTC'],
  ...['2025-12-01 08:00 CST', '2025-12-01 08:00 EST', '2025-12-01 8:00 PM', '2025-Dec-01'],
  ...['2025-12-01 08:00 CET', '2025-12-01T25:00', '2025-soon', '1969-12-31 UTC', '9007199254740992'],
])('%s is refused', (text) => {
  expect(() => until(text)).toThrow(/^--until must be a date/);
});

test('twelve digits that read as a date are refused, with that date in ISO form', () => {
  expect(() => start('@202512010830')).toThrow(/write 2025-12-01T08:30Z$/);
  expect(start('202512010830')).toEqual({ offset: 202_512_010_830 });
});

test('a start in the future gets a warning, and an end in the future does not', () => {
  const [soon, later] = [2, 120].map((minutes) => new Date(Date.now() + minutes * 60_000).toISOString()) as [
    string,
    string,
  ];
  expect([start(soon), until(later), warnings]).toEqual([{ timestamp: Date.parse(soon) }, later, []]);
  expect(start(later)).toEqual({ timestamp: Date.parse(later) });
  expect(warnings).toEqual([expect.stringContaining('is in the future')]);
  expect(start(`@${Number.MAX_SAFE_INTEGER}`)).toEqual({ timestamp: Number.MAX_SAFE_INTEGER });
});
