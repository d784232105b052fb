/** The counts of finished jobs per minute, for workers with the option `metrics`. */
import type { Cells } from './cells.ts';
import { rangeOf } from './sequences.ts';
import { Deferred, type Report } from './timing.ts';

type Outcome = 'completed' | 'failed';

interface Series {
  readonly total: number;
  /** When the first job of the newest minute ended. */
  readonly atMs: number;
  /** The count of each minute, newest first. The first one is still growing. */
  readonly counts: readonly number[];
}

interface Tally {
  readonly atMs: number;
  readonly pointsMax: number;
  count: number;
}

const MINUTE_MS = 60_000;
const DELAY_MS = 15_000;

export class Metrics {
  readonly #cells: Cells;
  readonly #writer: Deferred;
  readonly #unwritten: Record<Outcome, Tally[]> = { completed: [], failed: [] };

  constructor(cells: Cells, report: Report) {
    this.#cells = cells;
    this.#writer = new Deferred(DELAY_MS, () => this.#write(), report);
  }

  count(outcome: Outcome, atMs: number, pointsMax: number): void {
    const last = this.#unwritten[outcome].at(-1);
    if (last !== undefined && minuteOf(last) === minuteOf({ atMs })) last.count += 1;
    else this.#unwritten[outcome].push({ atMs, pointsMax, count: 1 });
    this.#writer.request();
  }

  flush(): Promise<void> {
    return this.#writer.flush();
  }

  async read(outcome: Outcome, start: number, end: number): Promise<[string[], string[], number]> {
    await this.flush();
    const { total = 0, atMs = 0, counts = [] } = (await this.#cells.get<Series>(`metrics/${outcome}`)) ?? {};
    const [growing = 0, ...points] = counts;
    return [[total, atMs, total - growing].map(String), rangeOf(points, start, end).map(String), points.length];
  }

  async #write(): Promise<void> {
    for (const [outcome, unwritten] of Object.entries(this.#unwritten)) {
      const tallies = unwritten.splice(0);
      if (tallies.length > 0) await this.#cells.update<Series>(`metrics/${outcome}`, (old) => tallies.reduce(add, old));
    }
  }
}

function add(series: Series | undefined, { atMs, count, pointsMax }: Tally): Series {
  if (series === undefined) return { total: count, atMs, counts: [count] };
  const ahead = minuteOf({ atMs }) - minuteOf(series);
  const counts = new Array<number>(Math.max(0, Math.min(ahead, pointsMax))).fill(0).concat(series.counts);
  counts[Math.min(Math.max(0, -ahead), counts.length - 1)]! += count;
  return { total: series.total + count, atMs: ahead > 0 ? atMs : series.atMs, counts: counts.slice(0, pointsMax + 1) };
}

function minuteOf({ atMs }: { readonly atMs: number }): number {
  return Math.floor(atMs / MINUTE_MS);
}
