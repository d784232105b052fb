/** The schedules that need attention in a scrape. Healthy schedules have no rows. */
import type { ScheduleReport } from '../api/index.ts';
import { OTHERS } from './limited-rows.ts';
import type { PrometheusMetrics } from './prometheus.ts';

const GAUGES = { failing: 'logdrive_schedule_failing', overdue: 'logdrive_schedule_overdue' } as const;

/** @param report Undefined: another node reports. */
export function reportSchedules(
  metrics: Pick<PrometheusMetrics, 'setRows'>,
  report: ScheduleReport | undefined,
  rowsMax: number,
): void {
  for (const [status, metric] of Object.entries(GAUGES)) {
    const names = (report?.problems ?? []).flatMap((problem) => (problem.status === status ? problem.schedule : []));
    // The order keeps the same names in their own rows from one scrape to the next.
    const rows = names.sort().map((schedule) => ({ labels: { schedule }, value: 1 }));
    const others = Math.max(0, rows.length - rowsMax) + (report?.unlisted?.[status as keyof typeof GAUGES] ?? 0);
    const merged = others === 0 ? [] : [{ labels: { schedule: OTHERS }, value: others }];
    metrics.setRows(metric, [...rows.slice(0, rowsMax), ...merged]);
  }
}
