/** The minutes of a partition of `.later`: those in memory, and what its log has of the others. */
import type { Timers } from '../../base/env.ts';
import { type Held, type LaterReads, Minute, offsetsBehind, readAt, withoutIndex } from './minute.ts';
import { bucketOf, movedNameOf, nameOf, readWaiting, type Waiting } from './waiting.ts';

/** With fewer, targets that are behind would load the same minutes again and again. */
const LOADED_MAX = 8;

export class Minutes {
  readonly #reads: LaterReads;
  readonly #held: Held;
  readonly #timers: Pick<Timers, 'soon'>;
  /** In the order of last use. */
  readonly #loaded = new Map<number, Minute>();

  constructor(reads: LaterReads, timers: Pick<Timers, 'soon'>, held: Held = { bytes: 0 }) {
    this.#reads = reads;
    this.#timers = timers;
    this.#held = held;
  }

  /** Whether anything is in it, also what is not committed yet. */
  isUsed(minute: number): boolean {
    return this.firstOf(minute) !== undefined;
  }

  /** The offset of the first record of a minute. Undefined: nothing is in it. @throws LogError NOT_YET */
  firstOf(minute: number): number | undefined {
    if (!this.#reads.hasStreams) throw withoutIndex();
    const row = this.#reads.streamRow(nameOf(minute));
    return row?.isDeleted === false ? row.first : undefined;
  }

  /**
   * With all that is due until then, which is in the log by now.
   * @throws LogError when the log cannot be read now.
   */
  async load(minute: number, untilMs: number): Promise<Minute> {
    const loaded = this.#loaded.get(minute) ?? new Minute(minute, this.#held, this.#timers);
    this.#loaded.delete(minute);
    this.#loaded.set(minute, loaded);
    const [oldest] = this.#loaded.keys();
    if (this.#loaded.size > LOADED_MAX) this.drop(oldest!);
    await loaded.load(this.#reads, untilMs);
    return loaded;
  }

  /** Whether records of the bucket were moved to other partitions, also if that is not committed yet. */
  hasMoved(minute: number): boolean {
    if (!this.#reads.hasStreams) throw withoutIndex();
    return this.#reads.streamRow(movedNameOf(minute)) !== undefined;
  }

  /** Whether records of one batch were. */
  async isMoved(minute: number, id: number): Promise<boolean> {
    if (!this.hasMoved(minute)) return false;
    const wanted = Buffer.from(String(id));
    let isMoved = false;
    for (let after = id; !isMoved; ) {
      const offsets = await offsetsBehind(this.#reads, movedNameOf(minute), after);
      if (offsets.length === 0) break;
      await readAt(this.#reads, offsets, ({ value }) => {
        isMoved ||= wanted.equals(value);
      });
      after = offsets.at(-1)!;
    }
    return isMoved;
  }

  /** What is due in minutes that were read may be incomplete. */
  clear(): void {
    for (const minute of [...this.#loaded.keys()]) this.drop(minute);
  }

  drop(minute: number): void {
    this.#loaded.get(minute)?.release();
    this.#loaded.delete(minute);
  }

  /** What is still stored at these places, in their order. */
  async read(places: readonly number[]): Promise<readonly Waiting[]> {
    const found = new Map<number, Waiting>();
    await readAt(
      this.#reads,
      [...places].sort((a, b) => a - b),
      (record) => {
        // The caller of a cancellation can name any offset.
        const waiting = bucketOf(record) >= 0 ? readWaiting(record) : undefined;
        if (typeof waiting === 'object') found.set(waiting.place, waiting);
      },
    );
    return places.flatMap((place) => found.get(place) ?? []);
  }
}
