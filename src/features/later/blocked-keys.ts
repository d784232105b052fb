/**
 * Tracks which due batches must wait while a target has no memory for new streams: those that it has refused, and
 * those that share a key with an earlier batch that waits. All others may overtake them without reordering any key.
 * This is not replicated: a new leader starts in order, and is refused again.
 */
import { crc32c } from '../../partition/index.ts';
import { visitKeys } from '../../protocol/index.ts';
import { type Due, isAfter } from './machine/index.ts';
import type { DelayedBatch } from './records.ts';

/** Once this many keys are blocked, every later batch waits. */
const KEYS_MAX = 100_000;

export class BlockedKeys {
  /** Every batch up to this position was delivered or is blocked. */
  scanned: Due = { dueMs: 0, id: -1 };
  /** Monotonic time at which the scan restarts with no blocked keys. Undefined until the scan has caught up. */
  expiresAtMs: number | undefined;
  /** The first blocked batch of each key, by the key's checksum. A collision only blocks one extra key. */
  readonly #first = new Map<number, Due>();

  get isFull(): boolean {
    return this.#first.size >= KEYS_MAX;
  }

  block(delayed: DelayedBatch): void {
    const position = { dueMs: delayed.dueMs, id: delayed.id };
    for (const key of keysOf(delayed)) if (!this.#isBlocked(key, position)) this.#first.set(key, position);
  }

  /** Returns the batches that may be delivered, and blocks the keys of the others. @param batches In due order. */
  filter(batches: readonly DelayedBatch[]): readonly DelayedBatch[] {
    return batches.filter((delayed) => {
      const isBlocked = keysOf(delayed).some((key) => this.#isBlocked(key, delayed));
      if (isBlocked) this.block(delayed);
      return !isBlocked;
    });
  }

  #isBlocked(key: number, position: Due): boolean {
    const first = this.#first.get(key);
    return first !== undefined && !isAfter(first, position);
  }
}

function keysOf({ batch }: DelayedBatch): readonly number[] {
  const keys: number[] = [];
  visitKeys(batch, ({ key }) => {
    if (key !== undefined) keys.push(crc32c(key));
  });
  return keys;
}
