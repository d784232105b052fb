import { expect, onTestFinished, test, vi } from 'vitest';
import { count, duration, kept, short, size, zonedTime } from '../../src/console/format.ts';

const NUMBERS = [
  0, 0.04, 0.5, 1, 2.5, 7.891, 12.34, 99.95, 100, 999.4, 999.6, 1_000, 1_234.5, 65_535, 1e6, 123_456_789,
];

test('numbers look as Intl shows them in English', () => {
  const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
  const few = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
  for (const number of NUMBERS) {
    expect([count(number), short(number)]).toEqual([whole.format(number), few.format(number)]);
  }
  expect(short(0.000_000_04)).toBe('0');
});

test('measured sizes and times are rounded to a unit that fits', () => {
  expect([0, 999, 1_500, 32e6, 9.01e15].map(size)).toEqual(['0 B', '999 B', '1.5 kB', '32 MB', '9.01 PB']);
  expect([0.4, 1_500, 300_000, 9e6, 3 * 864e5].map(duration)).toEqual(['0.4 ms', '2 s', '5 min', '2.5 h', '3 days']);
});

test('a retention is not rounded', () => {
  expect(kept({ retention: { maxAgeMs: 60 * 3_600_000, maxBytes: 1_234_567, maxRecords: undefined } })).toBe(
    '60h, 1234567 bytes per partition',
  );
});

test('a time has the offset that its zone had then', () => {
  vi.stubEnv('TZ', 'Europe/Berlin');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(zonedTime(Date.UTC(2026, 9, 25, 0, 30))).toBe('2026-10-25 02:30:00 GMT+02:00');
  expect(zonedTime(Date.UTC(2026, 9, 25, 1, 30))).toBe('2026-10-25 02:30:00 GMT+01:00');
});
