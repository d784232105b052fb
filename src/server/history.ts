/**
 * The last hour of this node, for charts without another system: one point for each 10 s, made from the metrics that
 * are counted anyway. 16 series of 360 numbers take 46 KB.
 */

import type { MeasureNode } from '../api/index.ts';
import type { Clock, Logger, TimerHandle, Timers } from '../base/env.ts';
import type { MetricName } from '../base/metrics.ts';
import { type NodeOverview, SERIES_POINTS_MAX, type SeriesName } from '../protocol/index.ts';
import type { MetricValue, PrometheusMetrics } from './prometheus.ts';

const POINT_MS = 10_000;
const POINTS_PER_MINUTE = 60_000 / POINT_MS;

/** How a series is computed: as a counter's rate per second, a gauge's value, or a histogram's 99th percentile. */
interface Source {
  readonly from: 'rate' | 'value' | 'p99';
  readonly metric: MetricName;
  /** Default: 1. */
  readonly factor?: number;
}

// biome-ignore format: a table.
const SOURCES: Readonly<Record<SeriesName, Source>> = {
  appendedRecordsPerSecond: { from: 'rate', metric: 'logdrive_append_records_total' },
  appendedBytesPerSecond: { from: 'rate', metric: 'logdrive_append_bytes_total' },
  appendErrorsPerSecond: { from: 'rate', metric: 'logdrive_append_errors_total' },
  appendP99Ms: { from: 'p99', metric: 'logdrive_append_seconds', factor: 1_000 },
  readBytesPerSecond: { from: 'rate', metric: 'logdrive_read_bytes_total' },
  httpRequestsPerSecond: { from: 'rate', metric: 'logdrive_http_requests_total' },
  connections: { from: 'value', metric: 'logdrive_connections' },
  peerBytesSentPerSecond: { from: 'rate', metric: 'logdrive_peer_bytes_sent_total' },
  flushesPerSecond: { from: 'rate', metric: 'logdrive_wal_flushes_total' },
  leaderChangesPerSecond: { from: 'rate', metric: 'logdrive_raft_leader_changes_total' },
  partitionsStopped: { from: 'value', metric: 'logdrive_partitions_stopped' },
  diskFreeBytes: { from: 'value', metric: 'logdrive_disk_free_bytes' },
  processorShare: { from: 'rate', metric: 'logdrive_cpu_seconds_total' },
  heapBytes: { from: 'value', metric: 'logdrive_heap_bytes' },
  residentBytes: { from: 'value', metric: 'logdrive_resident_memory_bytes' },
  eventLoopDelayMs: { from: 'value', metric: 'logdrive_event_loop_lag_seconds', factor: 1_000 },
};
const FACTS = [
  'logdrive_disk_total_bytes',
  'logdrive_certificate_expiry_time_seconds',
  'logdrive_raft_peer_rtt_seconds',
  'logdrive_archive_missing_objects',
  'logdrive_archive_contested',
  'logdrive_archive_waiting_seconds',
] as const;

const NAMES = Object.keys(SOURCES) as SeriesName[];
const METRICS_READ: readonly MetricName[] = [...NAMES.map((name) => SOURCES[name].metric), ...FACTS];

type Values = ReadonlyMap<MetricName, readonly MetricValue[]>;

export class History implements MeasureNode {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #metrics: Pick<PrometheusMetrics, 'read'>;
  readonly #onPoint: (seconds: number) => void;
  readonly #timer: TimerHandle;
  /** A ring for each series. NaN: unknown. */
  readonly #points = new Map(NAMES.map((name) => [name, new Float64Array(SERIES_POINTS_MAX).fill(Number.NaN)]));
  #count = 0;
  #values: Values = new Map();
  #before: Values = new Map();
  /** The readings that span the last minute. All counters begin at zero. */
  #minute: readonly Values[] = [new Map()];
  #readAtMs: number;
  /** The time between the last two readings. It varies, because a busy node adds its points late. */
  #seconds = 0;

  /** @param onPoint Called for each point, before the metrics are read. */
  constructor(
    env: {
      readonly timers: Pick<Timers, 'every'>;
      readonly clock: Pick<Clock, 'monotonicMs'>;
      readonly logger: Pick<Logger, 'warn'>;
    },
    metrics: Pick<PrometheusMetrics, 'read'>,
    onPoint: (seconds: number) => void,
  ) {
    this.#clock = env.clock;
    this.#readAtMs = env.clock.monotonicMs();
    this.#metrics = metrics;
    this.#onPoint = onPoint;
    this.#timer = env.timers.every(POINT_MS, () => {
      this.add().catch((error: unknown) => env.logger.warn({ err: error }, 'a point of the charts is missing'));
    });
  }

  /** Adds a point for the last 10 seconds. */
  async add(): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    this.#seconds = (nowMs - this.#readAtMs) / 1_000;
    this.#readAtMs = nowMs;
    this.#onPoint(this.#seconds);
    const values = await this.#metrics.read(METRICS_READ);
    this.#before = this.#values;
    this.#values = values;
    this.#minute = [...this.#minute.slice(-POINTS_PER_MINUTE), values];
    for (const name of NAMES) {
      this.#points.get(name)![this.#count % SERIES_POINTS_MAX] = this.#pointOf(SOURCES[name]) ?? Number.NaN;
    }
    this.#count += 1;
  }

  series(points: number): NodeOverview['series'] {
    if (points === 0) return {};
    const first = Math.max(0, this.#count - points);
    const valuesOf = (ring: Float64Array): (number | null)[] =>
      Array.from({ length: this.#count - first }, (_, at) => {
        const value = ring[(first + at) % SERIES_POINTS_MAX]!;
        return Number.isNaN(value) ? null : Number(value.toPrecision(4));
      });
    return Object.fromEntries([...this.#points].map(([name, ring]) => [name, valuesOf(ring)]));
  }

  facts(): ReturnType<MeasureNode['facts']> {
    const expiry = this.#sumOf('logdrive_certificate_expiry_time_seconds', Math.min);
    return {
      diskFreeBytes: this.#sumOf('logdrive_disk_free_bytes'),
      diskTotalBytes: this.#sumOf('logdrive_disk_total_bytes'),
      certificateExpiresAtMs: expiry === undefined ? undefined : expiry * 1_000,
      roundTripMs: this.#roundTrips(),
      appends: this.#count === 0 ? undefined : this.#appends(),
    };
  }

  archive(): ReturnType<MeasureNode['archive']> {
    return {
      missingObjects: this.#sumOf('logdrive_archive_missing_objects'),
      isContested: this.#sumOf('logdrive_archive_contested') === 1,
      waitingSeconds: this.#sumOf('logdrive_archive_waiting_seconds', Math.max),
    };
  }

  close(): void {
    this.#timer.cancel();
  }

  #pointOf({ from, metric, factor = 1 }: Source): number | undefined {
    const value = from === 'p99' ? this.#p99Of(metric) : from === 'rate' ? this.#rateOf(metric) : this.#sumOf(metric);
    return value === undefined ? undefined : value * factor;
  }

  #sumOf(metric: MetricName, add = (a: number, b: number): number => a + b): number | undefined {
    const rows = this.#values.get(metric) ?? [];
    return rows.length === 0 ? undefined : rows.map(({ value }) => value).reduce((a, b) => add(a, b));
  }

  #rateOf(metric: MetricName): number | undefined {
    if (this.#before.size === 0) return undefined;
    const sum = (values: Values): number => (values.get(metric) ?? []).reduce((total, { value }) => total + value, 0);
    return Math.max(0, sum(this.#values) - sum(this.#before)) / this.#seconds;
  }

  /** The growth of some rows of a metric, by default since the last point. */
  #growthOf(metric: MetricName, isWanted: (row: MetricValue) => boolean, since: Values = this.#before): number {
    const sum = (values: Values): number =>
      (values.get(metric) ?? []).filter(isWanted).reduce((total, { value }) => total + value, 0);
    return sum(this.#values) - sum(since);
  }

  /** Within a bucket, values are taken as evenly spread. */
  #p99Of(metric: MetricName): number | undefined {
    if (this.#before.size === 0) return undefined;
    const rows = this.#values.get(metric) ?? [];
    const bounds = [...new Set(rows.flatMap(({ labels }) => (labels.le === undefined ? [] : Number(labels.le))))];
    const upTo = bounds
      .filter(Number.isFinite)
      .sort((a, b) => a - b)
      .map((bound) => ({ bound, count: this.#growthOf(metric, ({ labels }) => Number(labels.le) === bound) }));
    const wanted = 0.99 * this.#growthOf(metric, ({ name }) => name === `${metric}_count`);
    if (wanted === 0) return undefined;
    const at = upTo.findIndex(({ count }) => count >= wanted);
    if (at < 0) return upTo.at(-1)?.bound;
    const { bound: low, count: below } = upTo[at - 1] ?? { bound: 0, count: 0 };
    const { bound, count } = upTo[at]!;
    return low + ((bound - low) * (wanted - below)) / (count - below);
  }

  #appends(): NodeOverview['appends'] {
    const [since] = this.#minute;
    const errors = 'logdrive_append_errors_total';
    const codes = new Set(
      this.#values.get(errors)?.flatMap(({ labels, value }) => (value > 0 ? String(labels.code) : [])),
    );
    const failed = [...codes]
      .map((code) => ({ code, count: this.#growthOf(errors, ({ labels }) => labels.code === code, since) }))
      .filter(({ count }) => count > 0)
      .sort((a, b) => b.count - a.count);
    const succeeded = this.#growthOf('logdrive_append_seconds', ({ name }) => name.endsWith('_count'), since);
    return { total: failed.reduce((sum, { count }) => sum + count, succeeded), failed };
  }

  #roundTrips(): Readonly<Record<string, number>> {
    const metric = 'logdrive_raft_peer_rtt_seconds';
    const peers = new Set((this.#values.get(metric) ?? []).flatMap(({ labels }) => labels.peer ?? []));
    const means = [...peers].map((peer) => {
      const growth = (name: string): number =>
        this.#growthOf(metric, (row) => row.name === `${metric}_${name}` && row.labels.peer === peer);
      return [peer, (growth('sum') / growth('count')) * 1_000] as const;
    });
    return Object.fromEntries(means.filter(([, meanMs]) => Number.isFinite(meanMs)));
  }
}
