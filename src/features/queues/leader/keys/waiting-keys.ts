/** The keys whose jobs wait behind one barrier or cut, because other partitions have older jobs for them. */

export interface OlderKeys {
  readonly keys: ReadonlySet<number>;
  /** Whether other partitions have older jobs with a delay or a priority that have not started. See KeyClaims. */
  readonly hasDeferred: boolean;
}

/** The jobs that another partition is about to start, and their key hashes. */
export interface Claim {
  readonly partition: number;
  readonly offsets: readonly number[];
  readonly claimedKeys: readonly number[];
}

/** The effect of a claim on one barrier or cut. */
export interface Claimed {
  readonly keys: readonly number[];
  /** The claiming partition's jobs from this offset on are not older. Infinity while that is unknown. */
  readonly below: number;
  /** Identifies the barrier or cut. */
  readonly tails: readonly number[];
}

export const NO_OLDER_KEYS: OlderKeys = { keys: new Set(), hasDeferred: false };

export class WaitingKeys {
  /** The partitions that have no older jobs, and are not asked again. */
  readonly cleared: Set<number>;
  /** The result of the last search. Undefined while all keys wait. */
  #found: OlderKeys | undefined;
  /** The keys that were claimed since the last search began, which may have missed them. */
  #claimed = new Set<number>();
  /** The keys that were claimed before that, until a search has succeeded. */
  readonly #searched = new Set<number>();
  /** The partitions that have claimed keys since the last search began, which may have cleared them. */
  readonly #claimers = new Set<number>();

  constructor(cleared: readonly number[], found?: OlderKeys) {
    this.cleared = new Set(cleared);
    this.#found = found;
  }

  get holdsAll(): boolean {
    return this.#found === undefined;
  }

  /** Whether no key waits now. */
  get isEmpty(): boolean {
    return this.#found?.keys.size === 0 && this.#claimed.size + this.#searched.size === 0;
  }

  /** Whether no key will wait again, unless an older job is redriven. */
  get isOver(): boolean {
    return this.isEmpty && this.#found?.hasDeferred === false;
  }

  holds(keyHash: number): boolean {
    return this.#wasWaiting(keyHash) || this.#claimed.has(keyHash);
  }

  #wasWaiting(keyHash: number): boolean {
    return (this.#found?.keys.has(keyHash) ?? true) || this.#searched.has(keyHash);
  }

  /** Makes the keys of the claimed jobs below an offset wait. @returns these keys. */
  claim({ partition, offsets, claimedKeys }: Claim, below: number): readonly number[] {
    const keys = claimedKeys.filter((_, at) => offsets[at]! < below);
    for (const keyHash of keys) this.#claimed.add(keyHash);
    if (keys.length > 0) this.#claimers.add(partition);
    return keys;
  }

  /**
   * Asks which of the waiting keys still have older jobs. Only one search may run at a time.
   * @param find Returns undefined if that is unknown.
   * @returns whether fewer keys wait.
   */
  async search(find: (isWaiting: (keyHash: number) => boolean) => Promise<OlderKeys | undefined>): Promise<boolean> {
    for (const keyHash of this.#claimed) if (!this.#wasWaiting(keyHash)) this.#searched.add(keyHash);
    this.#claimed = new Set();
    for (const partition of this.#claimers) this.cleared.delete(partition);
    this.#claimers.clear();
    const found = await find((keyHash) => this.#wasWaiting(keyHash));
    if (found === undefined) return false;
    const before = (this.#found?.keys.size ?? Number.POSITIVE_INFINITY) + this.#searched.size;
    this.#found = found;
    this.#searched.clear();
    return found.keys.size < before;
  }
}
