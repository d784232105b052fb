/** The transitions of a schedule's state. */
import { describe, expect, test } from 'vitest';
import { targetOf } from '../../../src/client/schedule/scheduled-record.ts';
import {
  begun,
  charged,
  done,
  nextDueMs,
  nextStep,
  redefined,
  type ScheduleState,
} from '../../../src/client/schedule/state.ts';
import { type Missed, timesOf } from '../../../src/client/schedule/times.ts';
import type { TopicInfo } from '../../../src/protocol/index.ts';

const HOUR_MS = 3_600_000;
const at = (hours: number): number => Date.UTC(2026, 0) + hours * HOUR_MS;

function hourly(missed: Missed): ScheduleState {
  return { ...timesOf({ everyMs: HOUR_MS, missed }), id: 'a'.repeat(32), runs: 0, afterMs: at(0) };
}

/** The hours of the runs that a process does at `nowMs`. */
function runsOf(start: ScheduleState, nowMs: number): readonly number[] {
  const hours: number[] = [];
  for (let state = start; ; ) {
    const { kind, dueMs } = nextStep(state, nowMs, nowMs);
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
  const failed = charged(begun(hourly('all'), at(1)), at(1), at(5.2));
  expect(nextDueMs(charged(failed, at(1), at(5.9)))).toBe(at(1));
  const abandoned = charged(failed, at(1), at(6));
  expect([abandoned.abandoned, runsOf(abandoned, at(6))]).toEqual([1, [2, 3, 4, 5, 6]]);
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

  test('owe nothing once a process of 0.3.0 has done a later run', () => {
    const state = { ...change(hourly('all'), '0 6 * * *', 2.5), runs: 1, afterMs: at(6), lastMs: at(6) };
    expect(runsOf(state, at(7))).toEqual([]);
  });

  test('keep the state bounded', () => {
    let state = hourly('all');
    for (let hours = 2; hours < 100; hours += 2) state = change(state, `${hours % 60} * * * *`, hours);
    expect(state.owed).toHaveLength(8);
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
