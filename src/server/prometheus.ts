/**
 * Fulfils the Metrics contract with prom-client: one collector a row of src/base/metrics.ts, in a registry of its own,
 * so that two brokers in one process, and a host application with metrics of its own, do not meet. The facts of the
 * process (memory, processor time, lost log lines) are read at each scrape.
 */
import { getHeapStatistics } from 'node:v8';
import { Counter, Gauge, type Metric, Registry } from 'prom-client';
import { METRICS, type MetricLabels, type MetricName, type Metrics } from '../base/metrics.ts';
import { ERROR_TABLE } from '../protocol/index.ts';
import { Histogram } from './histogram.ts';
import { droppedLogLines } from './log-sink.ts';
import { readResidentBytes } from './memory-gauge.ts';

const FACES = ['ws', 'http'];
const NO_LABELS: MetricLabels = {};

/** What was added since the last scrape, with one set of labels. */
interface Sum {
  labels: MetricLabels;
  added: number;
}

/** One line of a metric. */
export interface MetricValue {
  /** The name of the metric; for a histogram, with the suffix `_bucket`, `_sum` or `_count`. */
  readonly name: string;
  readonly labels: Readonly<Record<string, string | number | undefined>>;
  readonly value: number;
}

export class PrometheusMetrics implements Metrics {
  readonly #registry = new Registry();
  readonly #counters = new Map<MetricName, Counter>();
  readonly #gauges = new Map<MetricName, Gauge>();
  readonly #histograms = new Map<MetricName, Histogram>();
  /**
   * The pending sums, keyed by name, then by the values of the labels. A dozen counters move with each append, and
   * prom-client checks and joins the labels of each: that is left for the scrape.
   */
  readonly #sums = new Map<MetricName, Map<string, Sum>>();
  /** The sum of each counter that was used last. A caller that passes the same object of labels needs no key. */
  readonly #lastSums = new Map<MetricName, Sum>();
  readonly #beforeScrape: (() => void | Promise<void>)[] = [];

  constructor(identity: { readonly node: string; readonly version: string }) {
    for (const name of Object.keys(METRICS) as MetricName[]) {
      const { kind, help, labels, buckets, isUnknownAtFirst } = METRICS[name];
      const options = { name, help, labelNames: [...labels], registers: [this.#registry] };
      if (kind === 'counter') this.#counters.set(name, new Counter(options));
      else if (kind === 'gauge') this.#gauges.set(name, new Gauge(options));
      else {
        const histogram = new Histogram(name, help, buckets ?? [], labels.length > 0);
        this.#histograms.set(name, histogram);
        // A scrape needs only `name` and get().
        this.#registry.registerMetric(histogram as unknown as Metric);
      }
      if (isUnknownAtFirst) this.#gauges.get(name)?.remove();
    }
    for (const [name, counter] of this.#counters) for (const labels of knownSeries(name)) counter.inc(labels, 0);
    this.set('logdrive_build_info', 1, identity);
    this.set('logdrive_start_time_seconds', performance.timeOrigin / 1_000);
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  add(name: MetricName, amount = 1, labels: MetricLabels = NO_LABELS): void {
    const last = this.#lastSums.get(name);
    const sum = last?.labels === labels ? last : this.#sumOf(name, labels);
    sum.added += amount;
  }

  #sumOf(name: MetricName, labels: MetricLabels): Sum {
    let sums = this.#sums.get(name);
    if (sums === undefined) {
      sums = new Map();
      this.#sums.set(name, sums);
    }
    const key = keyOf(METRICS[name].labels, labels);
    const sum = sums.get(key) ?? { labels, added: 0 };
    sum.labels = labels;
    sums.set(key, sum);
    this.#lastSums.set(name, sum);
    return sum;
  }

  set(name: MetricName, value: number, labels: MetricLabels = NO_LABELS): void {
    this.#gauges.get(name)?.set(labels, value);
  }

  observe(name: MetricName, value: number, labels: MetricLabels = NO_LABELS): void {
    this.#histograms.get(name)?.observe(keyOf(METRICS[name].labels, labels), labels, value);
  }

  /** Removes all series with exactly these labels: what they describe is gone. */
  forget(labels: MetricLabels): void {
    const names = Object.keys(labels).join();
    for (const name of Object.keys(METRICS) as MetricName[]) {
      if (METRICS[name].labels.join() !== names) continue;
      const key = keyOf(METRICS[name].labels, labels);
      this.#sums.get(name)?.delete(key);
      this.#lastSums.delete(name);
      this.#histograms.get(name)?.remove(key);
      for (const kind of [this.#counters, this.#gauges]) kind.get(name)?.remove(labels);
    }
  }

  /** All rows of a counter or gauge that another module counts; those that were there before are gone. */
  setRows(name: MetricName, rows: readonly { readonly labels: MetricLabels; readonly value: number }[]): void {
    const counter = this.#counters.get(name);
    counter?.reset();
    this.#gauges.get(name)?.reset();
    for (const { labels, value } of rows) {
      counter?.inc(labels, value);
      this.set(name, value, labels);
    }
  }

  /** `read` is called before each scrape, to set the gauges that are only read. */
  onScrape(read: () => void | Promise<void>): void {
    this.#beforeScrape.push(read);
  }

  /** The text of one scrape. */
  async scrape(): Promise<string> {
    this.#readProcess();
    for (const read of this.#beforeScrape) await read();
    this.#handOver();
    return await this.#registry.metrics();
  }

  /** Some metrics as they are now. Those that are only set before a scrape are as of the last one. */
  async read(names: readonly MetricName[]): Promise<ReadonlyMap<MetricName, readonly MetricValue[]>> {
    this.#readProcess();
    this.#handOver();
    const rows = new Map<MetricName, readonly MetricValue[]>();
    for (const name of names) {
      const { values } = await (this.#counters.get(name) ??
        this.#gauges.get(name) ??
        this.#histograms.get(name))!.get();
      rows.set(
        name,
        values.map((row) => ({
          name: 'metricName' in row ? String(row.metricName ?? name) : name,
          labels: row.labels,
          value: row.value,
        })),
      );
    }
    return rows;
  }

  #handOver(): void {
    for (const [name, sums] of this.#sums) {
      const counter = this.#counters.get(name);
      for (const sum of sums.values()) {
        counter?.inc(sum.labels, sum.added);
        sum.added = 0;
      }
    }
  }

  #readProcess(): void {
    const residentBytes = readResidentBytes();
    const { user, system } = process.cpuUsage();
    this.set('logdrive_heap_bytes', getHeapStatistics().used_heap_size);
    if (residentBytes === undefined) this.#gauges.get('logdrive_resident_memory_bytes')?.remove();
    else this.set('logdrive_resident_memory_bytes', residentBytes);
    this.setRows('logdrive_cpu_seconds_total', [{ labels: {}, value: (user + system) / 1e6 }]);
    this.setRows('logdrive_log_lines_lost_total', [{ labels: {}, value: droppedLogLines() }]);
  }
}

/** The series of a counter that start at 0, because rate() and increase() miss the event that creates a series. */
function knownSeries(name: MetricName): readonly MetricLabels[] {
  const labels = METRICS[name].labels.join();
  if (labels === 'face') return FACES.map((face) => ({ face }));
  if (labels !== 'face,code') return [];
  return FACES.flatMap((face) => Object.keys(ERROR_TABLE).map((code) => ({ face, code })));
}

function keyOf(names: readonly string[], labels: MetricLabels): string {
  if (names.length === 0) return '';
  const first = String(labels[names[0]!]);
  return names.length === 1 ? first : names.slice(1).reduce((key, name) => `${key}\0${labels[name]}`, first);
}
