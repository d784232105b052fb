/** The current faults of one machine's disk and clocks. Faults set them, and heal() resets them. */
import type { Prng } from '../../raft/support/prng.ts';
import type { DiskFaults, DurableCall, DurableResult } from './machine-disk.ts';
import type { Scheduler } from './scheduler.ts';

/** Share of the writes that may be in the cache in part when the power is cut. */
const TORN_SHARE = 0.3;
/** After an injected error, the process may end for this long. */
const EXPECTED_MS = 5_000;

type Effect = Exclude<DurableResult, 'done'> | 'slow' | 'inline' | 'inline never';

export class MachineFaults implements DiskFaults {
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #flushMs: number;
  /** Maximum extra time of a durable call, ms. */
  slowMs = 0;
  /** Each durable call takes `ms` longer, less a random share of up to `spread`. heal() does not end this. */
  lastingDelay: { readonly ms: number; readonly spread: number } | undefined;
  /** The throughput of the volume, which serves writes in order of arrival. heal() does not change it. */
  bytesPerMs: number = Number.POSITIVE_INFINITY;
  /** When the volume will have transferred what it was given. */
  #idleAtMs = 0;
  /** Maximum extra time of a read, ms. */
  slowReadMs = 0;
  deletionMs = 0;
  /** Durable calls report success without doing anything. */
  ignoresFlushes = false;
  /** Data that was reported as flushed may be missing. */
  hasIgnoredFlush = false;
  /** A power cut removed data that was reported as flushed. */
  hasLostFlushedData = false;
  /** Durable calls never return. */
  isHanging = false;
  /** How the next durable call fails. */
  nextFailure: 'EIO' | 'dropped' | 'short' | undefined;
  wallSkewMs = 0;
  clockRate = 1;
  /** How often each fault occurred. */
  readonly effects: Record<Effect, number> = {
    torn: 0,
    EIO: 0,
    dropped: 0,
    short: 0,
    lie: 0,
    never: 0,
    slow: 0,
    inline: 0,
    'inline never': 0,
  };
  #failureExpectedUntilMs = -1;
  /** Data on the disk was damaged, so the process may end when it reads them. */
  isDamaged = false;
  /** An active segment or metadata was damaged without a restart, so the node may find that at any later time. */
  mayHaveLatentDamage = false;
  /** The machine acknowledged a forged entry. */
  hasForgedEntry = false;

  constructor(scheduler: Scheduler, random: Prng, flushMs: number) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#flushMs = flushMs;
  }

  /** Whether a fault explains that the process ends. */
  get mayFail(): boolean {
    return this.isDamaged || this.#scheduler.nowMs <= this.#failureExpectedUntilMs;
  }

  /** Whether the disk may lack acknowledged data, or hold other data than the other replicas. */
  get mayLackData(): boolean {
    return (
      this.isDamaged || this.hasForgedEntry || this.ignoresFlushes || this.hasIgnoredFlush || this.hasLostFlushedData
    );
  }

  durableMs(bytes = 0): number {
    const { lastingDelay: delay } = this;
    const delayMs = delay === undefined ? 0 : delay.ms * (1 - delay.spread * this.#random.next());
    const base = this.#transferMs(bytes) + delayMs + this.#flushMs * (0.2 + this.#random.next());
    if (this.slowMs === 0) return base;
    this.effects.slow += 1;
    return base + this.slowMs * this.#random.next();
  }

  #transferMs(bytes: number): number {
    const { nowMs } = this.#scheduler;
    this.#idleAtMs = Math.max(this.#idleAtMs, nowMs) + bytes / this.bytesPerMs;
    return this.#idleAtMs - nowMs;
  }

  readMs(): number {
    return this.slowReadMs === 0 ? 0 : this.slowReadMs * this.#random.next();
  }

  resultOf(_call: DurableCall, path: string): DurableResult {
    if (this.isHanging) return this.#counted('never');
    if (this.nextFailure !== undefined) {
      const failure = this.nextFailure;
      this.nextFailure = undefined;
      this.#failureExpectedUntilMs = this.#scheduler.nowMs + EXPECTED_MS + (this.lastingDelay?.ms ?? 0);
      return this.#counted(failure);
    }
    // Only for entries. A forgotten vote can be given twice, and no Raft implementation survives that.
    if (this.ignoresFlushes && /\.segment$|\/journal-/.test(path)) {
      this.hasIgnoredFlush = true;
      return this.#counted('lie');
    }
    return this.#random.chance(TORN_SHARE) ? this.#counted('torn') : 'done';
  }

  blocked(result: DurableResult): void {
    this.#counted(result === 'never' ? 'inline never' : 'inline');
  }

  #counted<F extends keyof MachineFaults['effects']>(fate: F): F {
    this.effects[fate] += 1;
    return fate;
  }

  /** A call that hangs ends with its process. */
  processEnded(): void {
    this.isHanging = false;
    this.nextFailure = undefined;
  }

  heal(): void {
    this.slowMs = 0;
    this.slowReadMs = 0;
    this.deletionMs = 0;
    this.ignoresFlushes = false;
    this.isHanging = false;
    this.nextFailure = undefined;
    this.wallSkewMs = 0;
    this.clockRate = 1;
  }
}
