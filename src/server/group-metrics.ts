/** Consumer groups and work queues in a scrape. */
import { type GroupLag, mergeStalls, type QueueUse, STALL_REASONS, type Stall } from '../api/index.ts';
import { largestKnown } from '../base/shares.ts';
import { type QueueCount, sumOfCounts } from '../protocol/index.ts';
import { limitRows, OTHERS } from './limited-rows.ts';
import type { PrometheusMetrics } from './prometheus.ts';

type Rows = Pick<PrometheusMetrics, 'setRows'>;

export function reportLags(
  metrics: Rows,
  name: 'logdrive_group_lag_records' | 'logdrive_group_unsaved_records',
  lags: readonly GroupLag[],
  rowsMax: number,
): void {
  const rows = limitRows(
    lags,
    rowsMax,
    ({ records }) => records,
    (others) => ({ group: OTHERS, topic: OTHERS, records: sumOf(others.map(({ records }) => records)) }),
  );
  metrics.setRows(
    name,
    rows.map(({ group, topic, records }) => ({ labels: { group, topic }, value: records })),
  );
}

/** A value that is unknown has no row. */
export function reportGroupHealth(metrics: Rows, lags: readonly GroupLag[], rowsMax: number): void {
  const rows = limitRows(
    lags,
    rowsMax,
    ({ lagMs = 0 }) => lagMs,
    (others) => ({
      group: OTHERS,
      topic: OTHERS,
      records: sumOf(others.map(({ records }) => records)),
      members: sumOf(others.map(({ members = 0 }) => members)),
      lagMs: largestKnown(others.map(({ lagMs }) => lagMs)),
      heartbeatAgeMs: largestKnown(others.map(({ heartbeatAgeMs }) => heartbeatAgeMs)),
    }),
  );
  const rowsOf = (field: 'lagMs' | 'members' | 'heartbeatAgeMs', unit: number): Parameters<Rows['setRows']>[1] =>
    rows.flatMap(({ group, topic, [field]: value }) =>
      value === undefined ? [] : { labels: { group, topic }, value: value / unit },
    );
  metrics.setRows('logdrive_group_lag_seconds', rowsOf('lagMs', 1_000));
  metrics.setRows('logdrive_group_members', rowsOf('members', 1));
  metrics.setRows('logdrive_group_heartbeat_age_seconds', rowsOf('heartbeatAgeMs', 1_000));
}

export function reportQueues(metrics: Rows, uses: readonly QueueUse[], rowsMax: number): void {
  const openIn = ({ running, postponed }: QueueUse): number => running + postponed;
  const rows = limitRows(
    uses,
    rowsMax,
    (use) => openIn(use) + use.waiting,
    (others) => {
      const sum = (name: QueueCount): number => sumOf(others.map((other) => other[name]));
      return {
        topic: OTHERS,
        queue: OTHERS,
        jobs: sumOfCounts(others.map((other) => other.jobs)),
        waiting: sum('waiting'),
        running: sum('running'),
        postponed: sum('postponed'),
        dead: sum('dead'),
        donePerSecond: sum('donePerSecond'),
        oldestSeconds: Math.max(...others.map(({ oldestSeconds }) => oldestSeconds)),
        stalls: others.map(({ stalls }) => stalls).reduce(mergeStalls),
      };
    },
  );
  const set = (name: Parameters<Rows['setRows']>[0], value: (use: QueueUse) => number): void =>
    metrics.setRows(
      name,
      rows.map((use) => ({ labels: { topic: use.topic, queue: use.queue }, value: value(use) })),
    );
  set('logdrive_queue_waiting', (use) => use.jobs.waiting);
  set('logdrive_queue_dead', ({ dead }) => dead);
  set('logdrive_queue_open', openIn);
  set('logdrive_queue_lag_records', ({ waiting }) => waiting);
  set('logdrive_queue_oldest_seconds', ({ oldestSeconds }) => oldestSeconds);
  const stallRows = (field: keyof Stall): Parameters<Rows['setRows']>[1] =>
    rows.flatMap(({ topic, queue, stalls }) =>
      stalls === undefined
        ? []
        : STALL_REASONS.map((reason) => ({ labels: { topic, queue, reason }, value: stalls[reason][field] })),
    );
  metrics.setRows('logdrive_queue_stalled_seconds', stallRows('seconds'));
  metrics.setRows('logdrive_queue_healthy_age_seconds', stallRows('healthyAgeSeconds'));
}

function sumOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0);
}
