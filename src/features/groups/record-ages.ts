/**
 * Finds the ages of the records at which groups stand. The cost is bounded, however many groups and viewers there are:
 * a node reads at most READS_PER_SECOND batches, and no caller waits longer than WAIT_MS. An append time never changes,
 * so a group that stands still costs one read, which all callers share. An age that was not read is unknown.
 */
import { onLogError } from '../../base/background.ts';
import type { Caller } from '../../broker/api.ts';
import type { Context } from '../../broker/feature.ts';
import type { PartitionKey } from './machine/index.ts';

export interface UnreadRecord extends PartitionKey {
  readonly offset: number;
  /** When the group saved its position. */
  readonly savedAtMs: number;
}

interface RecordAgesParts extends Pick<Context, 'env'> {
  readonly fetch: Pick<Context['fetch'], 'read'>;
}

export const READS_PER_SECOND = 64;
const READS_AT_ONCE = 4;
const READS_IN_FLIGHT_MAX = 64;
const WAIT_MS = 300;
const CACHED_MAX = 20_000;
const UNUSED_MS_MAX = 3_600_000;

export class RecordAges {
  readonly #parts: RecordAgesParts;
  readonly #caller: Caller = { name: 'groups', address: '', protocol: 'in-process', inflightBytes: 0 };
  /** Append times, the least recently used first. */
  readonly #times = new Map<string, { readonly timeMs: number; readonly usedAtMs: number }>();
  readonly #inFlight = new Map<string, Promise<void>>();
  #budget = { untilMs: Number.NEGATIVE_INFINITY, reads: 0 };

  constructor(parts: RecordAgesParts) {
    this.#parts = parts;
  }

  /** Reads the missing times. The oldest positions come first, so that busy groups cannot hide a stalled one. */
  async load(records: readonly UnreadRecord[]): Promise<void> {
    this.#forgetUnused();
    const missing = records.filter((record) => !this.#times.has(keyOf(record)));
    if (missing.length === 0) return;
    const queue = missing.sort((a, b) => a.savedAtMs - b.savedAtMs).slice(0, READS_PER_SECOND);
    const readers = Array.from({ length: READS_AT_ONCE }, async () => {
      while (queue.length > 0) await this.#readOnce(queue.shift()!);
    });
    // Reads that end later fill the cache for the next caller.
    await new Promise<unknown>((resolve, reject) => {
      const timer = this.#parts.env.timers.after(WAIT_MS, () => resolve(undefined));
      void Promise.all(readers)
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
  }

  ageMsOf(record: UnreadRecord): number | undefined {
    const key = keyOf(record);
    const timeMs = this.#times.get(key)?.timeMs;
    if (timeMs === undefined) return undefined;
    this.#remember(key, timeMs);
    return Math.max(0, Math.round(this.#parts.env.clock.nowMs() - timeMs));
  }

  #readOnce(record: UnreadRecord): Promise<void> | undefined {
    const key = keyOf(record);
    if (this.#inFlight.has(key)) return this.#inFlight.get(key);
    if (this.#times.has(key) || this.#inFlight.size >= READS_IN_FLIGHT_MAX || !this.#takeBudget()) return undefined;
    const read = this.#read(record).finally(() => this.#inFlight.delete(key));
    this.#inFlight.set(key, read);
    return read;
  }

  async #read(record: UnreadRecord): Promise<void> {
    const { topicId, partition, offset } = record;
    const where = { topic: { id: topicId }, partition, start: { kind: 'offset', offset } } as const;
    const read = this.#parts.fetch.read({ ...where, bytesMax: 1, waitMs: 0, level: 'any' }, this.#caller);
    const timeMs = (await read.catch(onLogError(() => undefined)))?.appendTimes?.[0];
    if (timeMs !== undefined) this.#remember(keyOf(record), timeMs);
  }

  #takeBudget(): boolean {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs >= this.#budget.untilMs) this.#budget = { untilMs: nowMs + 1_000, reads: 0 };
    this.#budget.reads += 1;
    return this.#budget.reads <= READS_PER_SECOND;
  }

  #remember(key: string, timeMs: number): void {
    this.#times.delete(key);
    this.#times.set(key, { timeMs, usedAtMs: this.#parts.env.clock.nowMs() });
    if (this.#times.size > CACHED_MAX) this.#times.delete(this.#times.keys().next().value!);
  }

  #forgetUnused(): void {
    const nowMs = this.#parts.env.clock.nowMs();
    for (const [oldest, { usedAtMs }] of this.#times) {
      if (nowMs - usedAtMs < UNUSED_MS_MAX) break;
      this.#times.delete(oldest);
    }
  }
}

function keyOf({ topicId, partition, offset }: UnreadRecord): string {
  return `${topicId}/${partition}/${offset}`;
}
