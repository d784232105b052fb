import { beforeEach, expect, test } from 'vitest';
import { FailedLogins } from '../../../src/api/access/failed-logins.ts';

let nowMs: number;
let logins: FailedLogins;

beforeEach(() => {
  nowMs = 1_000_000;
  logins = new FailedLogins({ monotonicMs: () => nowMs });
});

const fail = (times: number, address = '10.0.0.1:5000'): (number | undefined)[] =>
  Array.from({ length: times }, () => logins.add(address));

test('nine failed logins of an address in a minute are answered at once, the next ones after a second', () => {
  expect(fail(11)).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 0, 1_000, 1_000]);
  nowMs += 59_999;
  expect(fail(1)).toEqual([1_000]);
});

test('after a quiet minute they are answered at once again', () => {
  fail(12);
  nowMs += 61_000;
  expect(fail(10)).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 0, 1_000]);
});

test('a failure every ten seconds never waits', () => {
  for (let count = 0; count < 50; count++) {
    expect(fail(1)).toEqual([0]);
    nowMs += 10_000;
  }
});

test('32 answers wait at a time, others for the next seconds, and there is none for those that would wait longer', () => {
  fail(32);
  // 23 of the first 32 leave in a second.
  const waits = fail(300).filter((wait) => wait !== undefined);
  expect(Math.max(...waits)).toBe(5_000);
  const leaving = [1, 2, 3, 4, 5].map((second) => waits.filter((wait) => wait === second * 1_000).length);
  expect(leaving).toEqual([9, 32, 32, 32, 32]);
  expect(fail(1)).toEqual([undefined]);
  nowMs += 1_000;
  expect(fail(33)).toEqual([...Array.from({ length: 32 }, () => 5_000), undefined]);
});

test('each address has failures of its own, whatever the port; an IPv6 network of 64 bits counts as one', () => {
  fail(9);
  expect(fail(1, '10.0.0.2:5000')).toEqual([0]);
  expect(fail(1, '10.0.0.1:6000')).toEqual([1_000]);
  fail(9, '[2001:db8::1]:5000');
  expect(fail(1, '[2001:db8:0:0:1234::1]:5000')).toEqual([1_000]);
  expect(fail(1, '[2001:db8:0:1::1]:5000')).toEqual([0]);
  expect(fail(1, '[::1]:5000')).toEqual([0]);
});

test('the addresses that failed most recently are remembered', () => {
  fail(9, 'first:1');
  fail(9, 'second:1');
  fail(1, 'first:1');
  for (let host = 0; host < 9_999; host++) fail(1, `10.1.${host >> 8}.${host & 255}:1`);
  expect(fail(1, 'first:1')).toEqual([1_000]);
  expect(fail(1, 'second:1')).toEqual([0]);
});
