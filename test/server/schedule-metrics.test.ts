import { expect, test, vi } from 'vitest';
import { reportSchedules } from '../../src/server/schedule-metrics.ts';

test('schedules beyond the limit of rows, and those that a report does not list, share one row', () => {
  const setRows = vi.fn();
  const problems = ['c', 'a', 'b'].map((schedule) => ({ schedule, status: 'failing' }) as const);
  reportSchedules({ setRows }, { problems, unlisted: { failing: 40_000, overdue: 0 } }, 2);
  const row = (schedule: string, value: number) => ({ labels: { schedule }, value });
  expect(setRows.mock.calls).toEqual([
    ['logdrive_schedule_failing', [row('a', 1), row('b', 1), row('(others)', 40_001)]],
    ['logdrive_schedule_overdue', []],
  ]);
});
