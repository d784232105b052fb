/**
 * Measures how long flushes take, and detects when this node's disk is too slow to lead. A slow follower delays
 * nothing, since a majority commits without it. A slow leader should be replaced by a faster one, and a leader whose
 * flush never ends must not keep leading while others could.
 *
 * Slow: a flush runs for longer than an election timeout, or three flushes took more than half of one within ten
 * seconds, or the disk needs four election timeouts for the entries that wait for it. That happens on a throttled
 * volume, whose single flushes the bulk window keeps short. Fast again: none of this happened for thirty seconds.
 *
 * Flushes are checked once per tick, so times are as exact as ticks. Late ticks do not count against the disk: with a
 * thousand busy groups, nodes would otherwise call their disks slow, and move all leaderships when they have the least
 * time for elections.
 */
import type { BrokerDependencies, BrokerOptions } from './options.ts';

export interface Flushing {
  /** The number of the flush that has been running longest. */
  readonly oldestFlush: number | undefined;
  /** See WriteBacklog. */
  readonly backlog: { readonly bytes: number; readonly clearedBytes: number };
}

/**
 * At most this many ticks between two checks count as time of the disk: its answer may have waited longer to be read.
 */
const CHECK_TICKS_MAX = 2;
const SLOW_FLUSHES = 3;
/** A vote consists of two writes, so it takes twice as long as other flushes. */
const OVERDUE_FACTOR = 3;
/** In election timeouts. A disk that writes 125 MB/s clears the largest backlog sooner, by the default timeouts. */
const BACKLOG_TIMEOUTS = 4;
/** Readers do not move back, so they leave only a disk that is further behind than a busy one gets. */
const FAR_BEHIND_MS = 5_000;
const WINDOW_MS = 10_000;
const FAST_AGAIN_MS = 30_000;

export class SlowDiskDetector {
  readonly #dependencies: Pick<BrokerDependencies, 'env' | 'metrics'>;
  readonly #flushing: Flushing;
  readonly #onSlow: (isSlow: boolean) => void;
  readonly #checkMsMax: number;
  readonly #slowMs: number;
  readonly #stalledMs: number;
  #flush: number | undefined;
  /** When #flush was first seen, moved forward by the time that does not count. */
  #sinceMs = 0;
  #nowMs: number;
  /** When the last slow flushes ended, and how long they took. */
  #slowFlushes: { readonly atMs: number; readonly tookMs: number }[] = [];
  /** The value of `clearedBytes` at which the backlog that is being timed will be cleared. */
  #backlogEnd = 0;
  /** How long the disk has worked on that backlog. */
  #backlogMs = 0;
  #lastSlowMs = 0;
  #isSlow = false;

  constructor(
    { tickMs, timing }: Pick<BrokerOptions, 'tickMs' | 'timing'>,
    dependencies: Pick<BrokerDependencies, 'env' | 'metrics'>,
    flushing: Flushing,
    onSlow: (isSlow: boolean) => void,
  ) {
    this.#dependencies = dependencies;
    this.#flushing = flushing;
    this.#onSlow = onSlow;
    this.#checkMsMax = CHECK_TICKS_MAX * tickMs;
    this.#slowMs = (timing.electionTicksMax * tickMs) / 2;
    this.#stalledMs = timing.electionTicksMax * tickMs;
    this.#nowMs = dependencies.env.clock.monotonicMs();
  }

  get isSlow(): boolean {
    return this.#isSlow;
  }

  /** How long the oldest flush has been running. */
  get flushMs(): number {
    return this.#flush === undefined ? 0 : this.#nowMs - this.#sinceMs;
  }

  /**
   * A flush has been running for so long that an orderly transfer has had its time, and it may never end. The limit is
   * below two election timeouts, by which the node must have stopped leading.
   */
  get isHanging(): boolean {
    return this.flushMs >= this.#stalledMs + this.#slowMs;
  }

  /**
   * A flush has been running for longer than an election timeout. Slow flushes that end do not make a node unhealthy:
   * it transfers its leaderships, and continues to read and follow.
   */
  get isStalled(): boolean {
    return this.flushMs >= this.#stalledMs;
  }

  /** A flush is stalled, and takes much longer than the last slow ones, so the disk may have stopped. */
  get isOverdue(): boolean {
    return this.isStalled && this.#slowFlushes.every(({ tookMs }) => this.flushMs > OVERDUE_FACTOR * tookMs);
  }

  /** Entries have waited for the disk for so long that readers are better served by another replica. */
  get isFarBehind(): boolean {
    return this.#backlogMs >= FAR_BEHIND_MS;
  }

  /** Describes the flushes for the health checks. */
  get detail(): string {
    if (!this.#isSlow) return 'flushes are fast enough';
    if (this.isStalled) return `a flush has been running for ${Math.round(this.flushMs)} ms`;
    return 'flushes are slow; other nodes lead where they can';
  }

  tick(): void {
    const { env, metrics } = this.#dependencies;
    const nowMs = env.clock.monotonicMs();
    this.#sinceMs += Math.max(0, nowMs - this.#nowMs - this.#checkMsMax);
    const isBehind = this.#timeBacklog(Math.min(nowMs - this.#nowMs, this.#checkMsMax));
    this.#nowMs = nowMs;
    const oldest = this.#flushing.oldestFlush;
    if (oldest !== this.#flush) {
      if (this.flushMs >= this.#slowMs) this.#ended();
      this.#flush = oldest;
      this.#sinceMs = this.#nowMs;
    }
    const { isStalled } = this;
    const recent = this.#slowFlushes.filter(({ atMs }) => this.#nowMs - atMs < WINDOW_MS);
    const isSlowNow = isStalled || isBehind || recent.length >= SLOW_FLUSHES;
    if (isSlowNow) this.#lastSlowMs = this.#nowMs;
    const isSlow = isSlowNow || (this.#isSlow && this.#nowMs - this.#lastSlowMs < FAST_AGAIN_MS);
    if (isSlow === this.#isSlow) return;
    this.#isSlow = isSlow;
    metrics.set('logdrive_wal_flush_stalled', isSlow ? 1 : 0);
    const fields = { flushMs: Math.round(this.flushMs) };
    if (isSlow) env.logger.error(fields, `the disk is slow: ${this.detail}; moving leaderships to other nodes`);
    else env.logger.info({}, 'the disk is fast enough again');
    this.#onSlow(isSlow);
  }

  /** @returns whether the disk is too far behind. */
  #timeBacklog(elapsedMs: number): boolean {
    const { backlog, oldestFlush } = this.#flushing;
    if (backlog.clearedBytes >= this.#backlogEnd) {
      this.#backlogEnd = backlog.clearedBytes + backlog.bytes;
      this.#backlogMs = 0;
    } else if (oldestFlush !== undefined) {
      // Without a flush, the entries wait for space.
      this.#backlogMs += elapsedMs;
    }
    return this.#backlogMs >= BACKLOG_TIMEOUTS * this.#stalledMs;
  }

  #ended(): void {
    this.#dependencies.metrics.add('logdrive_wal_slow_flushes_total');
    this.#slowFlushes = [...this.#slowFlushes, { atMs: this.#nowMs, tookMs: this.flushMs }].slice(-SLOW_FLUSHES);
  }
}
