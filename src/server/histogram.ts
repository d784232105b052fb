/**
 * A histogram for a prom-client registry. The library's own validates and joins the labels of every sample, and looks
 * up its bucket by a number converted to text.
 */
import type { MetricLabels } from '../base/metrics.ts';

interface Series {
  readonly labels: MetricLabels;
  /** Samples per bucket, not cumulative. The last bucket has no upper bound. */
  readonly counts: Float64Array;
  sum: number;
}

interface Line {
  readonly metricName: string;
  readonly labels: Readonly<Record<string, string | number>>;
  readonly value: number;
}

export class Histogram {
  readonly name: string;
  readonly #help: string;
  readonly #bounds: readonly number[];
  readonly #series = new Map<string, Series>();

  constructor(name: string, help: string, bounds: readonly number[], hasLabels: boolean) {
    this.name = name;
    this.#help = help;
    this.#bounds = bounds;
    if (!hasLabels) this.#addSeries('', {});
  }

  /** @param key Identifies the values of the labels. It is empty if there are none. */
  observe(key: string, labels: MetricLabels, value: number): void {
    const series = this.#series.get(key) ?? this.#addSeries(key, labels);
    let bucket = 0;
    while (bucket < this.#bounds.length && value > this.#bounds[bucket]!) bucket++;
    series.counts[bucket]!++;
    series.sum += value;
  }

  remove(key: string): void {
    this.#series.delete(key);
  }

  /** The registry calls this at each scrape. */
  get(): { name: string; help: string; type: 'histogram'; values: Line[] } {
    const { name } = this;
    const values: Line[] = [];
    for (const { labels, counts, sum } of this.#series.values()) {
      let total = 0;
      for (const [bucket, count] of counts.entries()) {
        total += count;
        const le = this.#bounds[bucket] ?? '+Inf';
        values.push({ metricName: `${name}_bucket`, labels: { le, ...labels }, value: total });
      }
      values.push({ metricName: `${name}_sum`, labels, value: sum });
      values.push({ metricName: `${name}_count`, labels, value: total });
    }
    return { name, help: this.#help, type: 'histogram', values };
  }

  #addSeries(key: string, labels: MetricLabels): Series {
    const series = { labels, counts: new Float64Array(this.#bounds.length + 1), sum: 0 };
    this.#series.set(key, series);
    return series;
  }
}
