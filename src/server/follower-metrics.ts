/** The lag of followers. Each node reports the partitions that it leads, in one row per other member. */
import type { NodeLag } from '../protocol/index.ts';
import type { PrometheusMetrics } from './prometheus.ts';

export function reportFollowers(metrics: Pick<PrometheusMetrics, 'setRows'>, lags: readonly NodeLag[]): void {
  metrics.setRows(
    'logdrive_follower_lag_records',
    lags.map(({ node, records }) => ({ labels: { peer: node }, value: records })),
  );
  metrics.setRows(
    'logdrive_follower_lag_seconds',
    lags.map(({ node, lagMs }) => ({ labels: { peer: node }, value: lagMs / 1_000 })),
  );
}
