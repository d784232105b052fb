/**
 * The redriven jobs of an ordered queue that wait for their key. A dead job blocks nothing, so after partitions were
 * added, its key may be running in another partition. The oldest redriven job of a key therefore starts like a delayed
 * one: it waits behind the barrier and the cuts, and then claims the key. See KeyClaims, also for the crash argument.
 *
 * It is then *admitted* to InheritedJobs, and counts as started. While a job of the key has started in this partition,
 * no other partition has the key, so redriven jobs do not wait for their claims. They still wait behind a cut that the
 * started job precedes: the key has been elsewhere in between, and a job there may already have a granted claim.
 *
 * No deadlock: until they are admitted, they hold back only later jobs of their key that have not started, and no claim
 * waits for them. Once admitted, they wait for no other partition.
 */
import type { Queue } from '../../machine/index.ts';
import type { Claims } from './key-claims.ts';
import { KeyLines } from './key-lines.ts';

export interface RedrivenJobsParts {
  queue(): Queue | undefined;
  readonly claims: Claims | undefined;
  /** Whether the job waits behind the barrier or a cut. */
  isBehindOlder(offset: number, keyHash: number): boolean;
  /** Whether the job waits behind a cut that the started job of its key precedes. */
  isBehindLaterCut(offset: number, keyHash: number): boolean;
  /** Whether an unsettled job of the key has started here. Undefined while that is unknown. */
  hasStarted(keyHash: number): boolean | undefined;
  /** @param isSetAside Whether the job must become a candidate again. */
  admit(offset: number, keyHash: number, isSetAside: boolean): void;
}

/** How many keys a tick looks at. */
const KEYS_AT_ONCE = 2_000;

export class RedrivenJobs {
  readonly #parts: RedrivenJobsParts;
  readonly #lines: KeyLines;
  readonly #setAside = new Set<number>();
  /** The keys that the next ticks look at. */
  #unvisited: Iterator<number> | undefined;

  constructor(parts: RedrivenJobsParts) {
    this.#parts = parts;
    this.#lines = new KeyLines(
      (offset) => parts.queue()?.isDecided(offset) === true,
      (offset) => this.#setAside.delete(offset),
    );
  }

  has(offset: number): boolean {
    return this.#lines.has(offset);
  }

  oldest(keyHash: number): number | undefined {
    return this.#lines.oldest(keyHash);
  }

  /** Adds the job if it is redriven, and its key may have moved. @returns whether it waits here. */
  add(offset: number, keyHash: number): boolean {
    if (this.#lines.has(offset)) return true;
    if (this.#parts.claims?.coversRedriven(offset) !== true) return false;
    this.#lines.add(offset, keyHash);
    return true;
  }

  /** @returns whether a candidate must wait, in which case its admission returns it. */
  holdBack(offset: number, keyHash: number): boolean {
    this.review(keyHash);
    if (this.#lines.has(offset)) this.#setAside.add(offset);
    return this.#lines.has(offset);
  }

  /** Admits the oldest job of a key, or claims the key for it. Each job that is about to start admits the next one. */
  review(keyHash: number): void {
    const oldest = this.#lines.oldest(keyHash);
    if (oldest === undefined || !this.#hasKey(oldest, keyHash)) return;
    this.#lines.shift(keyHash);
    this.#parts.admit(oldest, keyHash, this.#setAside.delete(oldest));
  }

  #hasKey(oldest: number, keyHash: number): boolean {
    const { claims, hasStarted, isBehindOlder, isBehindLaterCut } = this.#parts;
    const isStarted = hasStarted(keyHash);
    if (isStarted === false) return !isBehindOlder(oldest, keyHash) && claims?.use(oldest, keyHash) === true;
    if (isStarted === undefined || isBehindLaterCut(oldest, keyHash)) return false;
    // A search may be past this job's page, and reach that of the started job only after it has ended.
    claims?.announce(oldest, keyHash);
    return true;
  }

  tick(): void {
    this.#unvisited ??= this.#lines.keyHashes();
    for (let left = KEYS_AT_ONCE; left > 0; left -= 1) {
      const next = this.#unvisited.next();
      if (next.done === true) {
        this.#unvisited = undefined;
        return;
      }
      this.review(next.value);
    }
  }
}
