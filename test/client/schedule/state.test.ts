/** The transitions of a schedule's state. */
import { describe, expect, test } from 'vitest';
import { targetOf } from '../../../src/client/schedule/scheduled-record.ts';
import type { TopicInfo } from '../../../src/protocol/index.ts';
import {
  accepted,
  begun,
  charged,
  decodeState,
  done,
  encodeState,
  type Missed,
  nextDueMs,
  nextStep,
  redefined,
  requested,
  requestedMsOf,
  type ScheduleState,
  statusOf,
  timesOf,
} from '../../../src/protocol/schedule/index.ts';

const HOUR_MS = 3_600_000;
const at = (hours: number): number => Date.UTC(2026, 0) + hours * HOUR_MS;

function hourly(missed: Missed): ScheduleState {
  return { ...timesOf({ everyMs: HOUR_MS, missed }), id: 'a'.repeat(32), runs: 0, afterMs: at(0) };
}

/** The hours of the runs that a process does at `nowMs`. */
function runsOf(start: ScheduleState, nowMs: number): readonly number[] {
  const hours: number[] = [];
  for (let state = start; ;) {
    const { kind, dueMs } = nextStep(state, nowMs, nowMs);
    if (kind === 'accept') {
      state = accepted(state, dueMs);
      continue;
    }
    if (kind !== 'run') return hours;
    hours.push((dueMs - at(0)) / HOUR_MS);
    state = done(begun(state, dueMs), dueMs);
  }
}

describe("with missed: 'none', a late run", () => {
  test('is skipped by a process that joined after it', () => {
    expect(nextStep(hourly('none'), at(1.5), at(1.5))).toEqual({ kind: 'skip', dueMs: at(1) });
  });

  test('is run by a process that was alive, and by any process once it has begun', () => {
    expect(nextStep(hourly('none'), at(1.5), at(0.5)).kind).toBe('run');
    expect(nextStep(begun(hourly('none'), at(1)), at(1.5), at(1.5)).kind).toBe('run');
  });

  test('is run on time after the clock was set back', () => {
    expect(nextStep(hourly('none'), at(1), at(100)).kind).toBe('run');
  });
});

test('a later run abandons a begun one, and a process whose clock is behind does not go back to it', () => {
  const state = begun(begun(hourly('one'), at(1)), at(3));
  expect([state.abandoned, nextStep(state, at(2.5), at(0))]).toEqual([1, { kind: 'wait', dueMs: at(3) }]);
  expect(done(state, at(3))).toMatchObject({ runs: 1, abandoned: 1, lastMs: at(3) });
});

test("with missed: 'all', a run from a backlog is retried until the next scheduled time", () => {
  const failed = charged(begun(hourly('all'), at(1)), at(1), at(5.2), 0);
  expect(nextDueMs(charged(failed, at(1), at(5.9), 0))).toBe(at(1));
  const abandoned = charged(failed, at(1), at(6), 0);
  expect([abandoned.abandoned, runsOf(abandoned, at(6))]).toEqual([1, [2, 3, 4, 5, 6]]);
});

test('a failure of a run that 0.3.0 has stored as done since does not count against a later run', () => {
  const failed = charged(begun(hourly('all'), at(1)), at(1), at(1), 0);
  // That release kept `firstFailure` when it did the first run, and when it failed in the second one.
  const stored = { ...failed, runs: 1, lastMs: at(1), afterMs: at(1), failedMs: at(2) };
  const again = charged(stored, at(2), at(2.5), 0);
  expect([again.abandoned, runsOf(again, at(2.5))]).toEqual([undefined, [2]]);
});

describe('changed times', () => {
  const change = (state: ScheduleState, cron: string, hours: number): ScheduleState =>
    redefined(state, timesOf({ cron, missed: state.missed }), at(hours));

  test('keep the runs that are owed, and add none in the past', () => {
    const twice = change(change(hourly('all'), '30 * * * *', 2.75), '0 6 * * *', 4.75);
    expect(runsOf(twice, at(7))).toEqual([1, 2, 3.5, 4.5, 6]);
    expect(runsOf(change(hourly('one'), '30 * * * *', 2.75), at(3))).toEqual([2]);
    expect(runsOf(change(hourly('one'), '* * * * *', 0.5), at(0.5))).toEqual([]);
  });

  test('keep a run that a process with a faster clock has begun', () => {
    expect(runsOf(change(begun(hourly('one'), at(1)), '0 6 * * *', 0.9), at(2))).toEqual([1]);
  });

  test('keep the rhythm if only `missed` changes', () => {
    expect(nextDueMs(redefined(hourly('one'), timesOf({ everyMs: HOUR_MS, missed: 'all' }), at(0.5)))).toBe(at(1));
  });

  test('owe nothing in a state in which 0.3.0 has stored a later run', () => {
    const state = { ...change(hourly('all'), '0 6 * * *', 2.5), runs: 1, afterMs: at(6), lastMs: at(6) };
    expect(runsOf(state, at(7))).toEqual([]);
  });

  test('keep the state bounded', () => {
    let state = hourly('all');
    for (let hours = 2; hours < 100; hours += 2) state = change(state, `${hours % 60} * * * *`, hours);
    expect(state.owed).toHaveLength(8);
  });
});

describe('a request to run now', () => {
  const extra = (missed: Missed): ScheduleState => accepted(requested(hourly(missed), at(0.5)), at(0.5));

  test.each(['one', 'all', 'none'] as const)("adds one run between the scheduled ones with missed: '%s'", (missed) => {
    expect(runsOf(requested(hourly(missed), at(0.25)), at(0.5))).toEqual([0.5]);
    expect(runsOf(extra(missed), at(0.75))).toEqual([0.5]);
    expect(nextDueMs(done(extra(missed), at(0.5)))).toBe(at(1));
  });

  test('is fulfilled by a run that is due, even one that would be skipped', () => {
    expect(runsOf(requested(hourly('none'), at(2.5)), at(2.5))).toEqual([2]);
    expect(runsOf(requested(hourly('all'), at(2.5)), at(2.5))).toEqual([1, 2]);
  });

  test('is fulfilled by a later run, even if 0.3.0 has kept the field', () => {
    expect(requestedMsOf({ ...requested(hourly('one'), at(0.5)), runs: 1 })).toBeUndefined();
  });

  test('gets a second that no other run has', () => {
    const again = requested(done(extra('one'), at(0.5)), at(0.5));
    expect(nextStep(again, at(0.5) + 999, 0)).toEqual({ kind: 'wait', dueMs: at(0.5) + 1_000 });
    const shifted = requested({ ...hourly('one'), afterMs: at(0) + 500 }, 0);
    expect(nextStep(shifted, at(1) + 100, 0)).toEqual({ kind: 'wait', dueMs: at(1) + 500 });
    expect(nextStep(requested(begun(hourly('one'), at(1)), 0), at(0.9), 0)).toEqual({ kind: 'wait', dueMs: at(1) });
  });

  test('leads to a run that is abandoned or owed like any other', () => {
    expect(done(begun(extra('one'), at(1)), at(1))).toMatchObject({ runs: 1, abandoned: 1, owed: undefined });
    expect(runsOf(extra('all'), at(1))).toEqual([0.5, 1]);
    expect(runsOf(charged(charged(extra('all'), at(0.5), at(0.5), 0), at(0.5), at(1), 0), at(1))).toEqual([1]);
    expect(runsOf(redefined(extra('all'), timesOf({ cron: '45 * * * *', missed: 'all' }), at(0.6)), at(1))).toEqual([
      0.5, 0.75,
    ]);
  });

  test('does not move the runs of an interval that are owed after the times change', () => {
    const changed = (missed: Missed) => redefined(extra(missed), timesOf({ cron: '@daily', missed }), at(1.25));
    expect(runsOf(changed('all'), at(3))).toEqual([0.5, 1]);
    expect(nextDueMs(begun(changed('one'), at(1)))).toBe(at(1));
  });

  test('is overdue without a process', () => {
    const statusAt = statusOf(requested(hourly('one'), at(0.5)));
    expect([statusAt(at(0.51)), statusAt(at(0.6))]).toEqual(['waiting', 'overdue']);
  });
});

test('the stored partition counts for its run and topic, whatever the partition count is now', () => {
  const topic = (id: number): TopicInfo => ({ name: 'jobs', id, partitions: [{}] }) as unknown as TopicInfo;
  const run = { dueMs: at(1), clusterId: 'a' };
  const stored = { ...run, topic: 'jobs', topicId: 5, partition: 3 };
  expect([targetOf(stored, run, topic(5), 'k'), targetOf(stored, run, topic(4), 'k')]).toEqual([stored, stored]);
  expect(targetOf(stored, { ...run, dueMs: at(2) }, topic(5), 'k')).toMatchObject({ dueMs: at(2), partition: 0 });
  expect(targetOf(stored, run, topic(6), 'k')).toMatchObject({ topicId: 6, partition: 0 });
  expect(targetOf(stored, { ...run, clusterId: 'b' }, topic(4), 'k')).toMatchObject({ topicId: 4, partition: 0 });
});

test('a state with more owed periods than a client stores is unreadable, which bounds the work of a node', () => {
  let state: ScheduleState = { ...timesOf({ everyMs: 1_000 }), id: 'a', runs: 0, afterMs: 0 };
  for (let at = 1; at <= 20; at += 1) state = redefined(state, timesOf({ everyMs: 1_000 + at }), at * 10_000);
  expect(decodeState(encodeState(state))).toEqual(state);
  expect(decodeState(encodeState({ ...state, owed: [...state.owed!, state.owed![0]!] }))).toBeUndefined();
});
