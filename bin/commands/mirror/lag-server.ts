/** Reports the lag of a mirror for Prometheus. */

import type { Lags } from '../../../src/tools/mirror/session.ts';
import { type MetricsServer, serveMetrics } from '../../cli/metrics-server.ts';

/** The gauges of a mirror, with their help texts. */
export const MIRROR_METRICS = {
  logdrive_mirror_active: 'Whether this mirror is copying. It is 0 on a standby, and until both clusters are reached.',
  logdrive_mirror_lag_seconds: 'Age of the recovery point of a topic, with its steps and dead letters.',
  logdrive_mirror_record_lag_seconds: 'Time since the copy of a topic had all records of its source.',
} as const;

/** @param address `host:port`. */
export function serveLag(address: string, lags: () => Lags | undefined): Promise<MetricsServer> {
  return serveMetrics(address, MIRROR_METRICS, () => ({
    logdrive_mirror_active: lags() === undefined ? 0 : 1,
    logdrive_mirror_lag_seconds: lags()?.recoveryAge() ?? [],
    logdrive_mirror_record_lag_seconds: lags()?.recordLag() ?? [],
  }));
}
