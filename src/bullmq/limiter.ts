/**
 * Rate limits. BullMQ allows `max` starts at once in a window that begins with the first of them, whereas the node
 * would space them evenly. So the workers count their starts in a cell.
 */
import type { RateLimiterOptions } from 'bullmq';
import type { Cells } from './cells.ts';
import type { Notice } from './notices.ts';

interface Window {
  readonly untilMs: number;
  readonly starts: number;
}

const WINDOW = 'limiter';
/** What getRateLimitTtl() returns without a window. */
const NO_WINDOW = -2;

/** The queue's global limit takes precedence over the worker's. */
export function limitOf({ meta }: Notice, own?: RateLimiterOptions): RateLimiterOptions | undefined {
  const { max, duration } = (meta?.max === undefined ? own : meta) ?? {};
  return Number(max) > 0 ? { max: Number(max), duration: Number(duration) } : undefined;
}

export class Limiter {
  readonly #cells: Cells;
  /** The calls of admit() that share the next update. */
  #batch: { wanted: number; readonly limit: RateLimiterOptions; readonly admitted: Promise<number> } | undefined;

  constructor(cells: Cells) {
    this.#cells = cells;
  }

  /** Counts one start. @returns whether the limit allows it. */
  async admit(limit: RateLimiterOptions): Promise<boolean> {
    if (this.#batch?.limit.max !== limit.max) {
      const close = (): number => {
        if (this.#batch === batch) this.#batch = undefined;
        return batch.wanted;
      };
      const batch = { wanted: 0, limit, admitted: this.#count(limit, close).finally(close) };
      this.#batch = batch;
    }
    const { wanted: earlier, admitted } = this.#batch!;
    this.#batch!.wanted += 1;
    return (await admitted) > earlier;
  }

  /** The time until the window ends, or 0 if it has fewer than `max` starts. */
  async limitedMs(max?: number): Promise<number> {
    const { untilMs = 0, starts = 0 } = (await this.#cells.get<Window>(WINDOW)) ?? {};
    const leftMs = untilMs - Date.now();
    if (!max) return leftMs > 0 ? leftMs : NO_WINDOW;
    return starts >= max ? Math.max(0, leftMs) : 0;
  }

  async exhaust(forMs: number): Promise<void> {
    await this.#cells.update<Window>(WINDOW, () => ({
      untilMs: Date.now() + Number(forMs),
      starts: Number.MAX_SAFE_INTEGER,
    }));
  }

  /** @returns the number of windows that were ended. */
  async reset(): Promise<number> {
    const wasOpen = (await this.limitedMs()) > 0;
    await this.#cells.update(WINDOW, () => undefined);
    return Number(wasOpen);
  }

  async #count({ max, duration }: RateLimiterOptions, wanted: () => number): Promise<number> {
    let admitted = 0;
    await this.#cells.update<Window>(WINDOW, (old) => {
      const nowMs = Date.now();
      const { untilMs, starts } =
        old && old.untilMs > nowMs ? old : { untilMs: nowMs + Math.floor(duration), starts: 0 };
      admitted = Math.max(0, Math.min(wanted(), Math.ceil(max) - starts));
      return { untilMs, starts: starts + admitted };
    });
    return admitted;
  }
}
