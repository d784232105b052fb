/**
 * The rows of single topics in a scrape. Clients choose how many topics there are, so only the first of them have rows
 * of their own, and the others share one.
 */

import type { TopicUsage } from '../api/index.ts';
import type { MetricName } from '../base/metrics.ts';
import type { PrometheusMetrics } from './prometheus.ts';

/** No topic can have this name. */
const OTHERS = '(others)';

const COUNTERS = {
  appendedRecords: 'logdrive_topic_append_records_total',
  appendedBytes: 'logdrive_topic_append_bytes_total',
  readRecords: 'logdrive_topic_read_records_total',
  readBytes: 'logdrive_topic_read_bytes_total',
} as const satisfies Partial<Record<keyof TopicUsage, MetricName>>;
const GAUGES = {
  tail: 'logdrive_topic_tail',
  earliest: 'logdrive_topic_log_start',
  storedBytes: 'logdrive_topic_stored_bytes',
  diskBytes: 'logdrive_topic_disk_bytes',
} as const satisfies Partial<Record<keyof TopicUsage, MetricName>>;

type Counter = keyof typeof COUNTERS;
type Gauge = keyof typeof GAUGES;
type Row = Record<Counter | Gauge, number> & { readonly topic: string };

const counters = Object.keys(COUNTERS) as Counter[];
const gauges = Object.keys(GAUGES) as Gauge[];

export class TopicMetrics {
  readonly #metrics: Pick<PrometheusMetrics, 'setRows'>;
  readonly #topicsMax: number;
  /** Ids of topics that have rows of their own, for as long as they exist. */
  readonly #shown = new Set<number>();
  /** The others, as they were at the last scrape. */
  readonly #hidden = new Map<number, TopicUsage>();
  /** Sums of all that were ever hidden: a counter that falls would look as if it had been reset. */
  readonly #sums: Record<Counter, number> = { appendedRecords: 0, appendedBytes: 0, readRecords: 0, readBytes: 0 };

  constructor(metrics: Pick<PrometheusMetrics, 'setRows'>, topicsMax: number) {
    this.#metrics = metrics;
    this.#topicsMax = topicsMax;
  }

  /** @param uses All topics there are. */
  report(uses: readonly TopicUsage[]): void {
    const ids = new Set(uses.map(({ topicId }) => topicId));
    for (const known of [this.#shown, this.#hidden]) for (const id of known.keys()) if (!ids.has(id)) known.delete(id);
    const rows: Row[] = [];
    const others = { tail: 0, earliest: 0, storedBytes: 0, diskBytes: 0 };
    for (const use of uses) {
      if (this.#isShown(use.topicId)) {
        rows.push(use);
        continue;
      }
      const before = this.#hidden.get(use.topicId);
      for (const key of counters) this.#sums[key] += use[key] - (before?.[key] ?? 0);
      for (const key of gauges) others[key] += use[key];
      this.#hidden.set(use.topicId, use);
    }
    rows.push({ topic: OTHERS, ...this.#sums, ...others });
    for (const [key, name] of Object.entries({ ...COUNTERS, ...GAUGES })) {
      const values = rows.map((row) => ({ labels: { topic: row.topic }, value: row[key as Counter | Gauge] }));
      this.#metrics.setRows(name, values);
    }
  }

  #isShown(topicId: number): boolean {
    if (this.#shown.has(topicId)) return true;
    if (this.#hidden.has(topicId) || this.#shown.size >= this.#topicsMax) return false;
    this.#shown.add(topicId);
    return true;
  }
}
