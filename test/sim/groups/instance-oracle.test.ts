/** The oracle lets an earlier consumer replace a later one only for the reasons that the guarantees name. */
import { expect, test } from 'vitest';
import { InstanceOracle } from './instance-oracle.ts';

interface History {
  /** The start time in the join of `a`, which was started at 0. `b` was started at 100, and is dated so. */
  readonly dateMs: number;
  readonly delayMs?: number;
  readonly hasClockJumped?: boolean;
  readonly isEvicted?: boolean;
}

function check({ dateMs, delayMs = 0, hasClockJumped = false, isEvicted = false }: History): void {
  const time = { nowMs: 0, skippedMs: 0, hasClockJumped };
  const oracle = new InstanceOracle();
  oracle.started('a', time);
  time.nowMs = 100;
  oracle.started('b', time);
  oracle.applied({ id: 'b', startedAtMs: 100 }, ['b']);
  if (isEvicted) oracle.applied(undefined, []);
  time.nowMs = 500;
  oracle.syncing('node', { group: 'g', consumer: 'a', topics: [], startedAgoMs: 500 - delayMs });
  oracle.applied({ id: 'a', startedAtMs: dateMs }, ['a']);
  oracle.replaced('b', 'a');
}

test.each<[string, History]>([
  ['a late request', { dateMs: 150, delayMs: 150 }],
  ['a first request that is placed after the rival', { dateMs: 101 }],
  ['a wrong clock', { dateMs: 9_000, hasClockJumped: true }],
  ['a session that had ended', { dateMs: 0, isEvicted: true }],
])('accepts %s', (_, history) => {
  expect(() => check(history)).not.toThrow();
});

test.each<[string, History]>([
  ['a date that the delay does not explain', { dateMs: 500, delayMs: 50 }],
  ['a takeover against the dates, also with wrong clocks', { dateMs: 0, hasClockJumped: true }],
])('finds %s', (_, history) => {
  expect(() => check(history)).toThrow('b is replaced by a, which was started before it');
});

test.each([undefined, 0])('finds a later request with the age %s', (startedAgoMs) => {
  const time = { nowMs: 0, skippedMs: 0, hasClockJumped: false };
  const oracle = new InstanceOracle();
  oracle.started('a', time);
  time.nowMs = 100;
  expect(() => oracle.syncing('client', { group: 'g', consumer: 'a', topics: [], startedAgoMs })).toThrow('100 ms ago');
});
