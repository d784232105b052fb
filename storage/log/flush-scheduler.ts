/**
 * Decides which flush of a data directory starts next, and limits how many run at once. A flush occupies a thread of
 * the pool until the disk is done. With a limit below the size of the pool, some threads stay free for reads.
 *
 * With many busy logs that limit is costly: the threads sleep until the event loop hands them the next flushes, and
 * each of its ticks completes only a few. So while flushes wait and are fast, extra ones are queued in the pool. Reads
 * and votes then wait behind them. The extra slots grow gradually and are withdrawn when flushes are not fast, so that
 * this wait stays near the time that counts as fast. They also go when nothing waits, since flushes that hang would
 * otherwise occupy every thread of a calm node.
 *
 * Hard states go first: elections wait for them, and they are tiny. One hard state may always run, even if flushes that
 * hang occupy all other slots, so that this node can vote if the disk allows it. The rest is first come, first served.
 * Each log has at most one flush of entries waiting here, so no log can starve another.
 *
 * Storage reads no clock. The scheduler reports which flush has been running longest, and the caller measures the time.
 */
import assert from 'node:assert/strict';

/** 'files': whole files such as snapshots, which may take long on a healthy disk. */
export type FlushKind = 'hard-state' | 'entries' | 'files';

interface Running {
  readonly number: number;
  readonly kind: FlushKind;
}

interface Waiting {
  readonly kind: FlushKind;
  readonly start: () => void;
}

const EXTRA_SLOTS_MAX = 120;
/**
 * How the number of extra slots changes with each flush that ends. It grows by a quarter of the limit in the time of
 * one flush, and falls slowly when nothing waits, because a follower receives its entries in bursts.
 */
const EXTRA_SLOTS_STEP = { waiting: 1 / 4, calm: -1 / 16, slow: -1 };

export class FlushScheduler {
  readonly #inFlightMax: number;
  readonly #isFast: () => boolean;
  #extraSlots = 0;
  /** Running flushes, oldest first. A list, not a Map: V8 allocates the tables of a long-lived Map in its old space,
   *  and one that changes with each flush fills that with garbage. */
  readonly #running: Running[] = [];
  #begun = 0;
  #hardStates = 0;
  /** Waiting flushes. Hard states go before all others; each list is in order of arrival. */
  readonly #waitingHardStates: Waiting[] = [];
  readonly #waiting: Waiting[] = [];

  /** @param isFast Whether recent flushes were fast, including their wait in the pool. */
  constructor(inFlightMax: number, isFast: () => boolean = () => false) {
    assert(Number.isInteger(inFlightMax) && inFlightMax >= 1, `flushes in flight: ${inFlightMax}`);
    this.#inFlightMax = inFlightMax;
    this.#isFast = isFast;
  }

  get inFlight(): number {
    return this.#running.length;
  }

  get hasQueuedHardStates(): boolean {
    return this.#waitingHardStates.length > 0;
  }

  /** Number of flushes begun so far, of all logs. The difference between two calls shows how busy the disk is. */
  get begun(): number {
    return this.#begun;
  }

  /** Number of the flush that has been running longest, without 'files'. The same number later means the same flush.
   *  Undefined when there is none. */
  get oldest(): number | undefined {
    return this.#running.find(({ kind }) => kind !== 'files')?.number;
  }

  /** Runs `flush` when it gets a slot; resolves or rejects as it does. */
  async run<T>(kind: FlushKind, flush: () => Promise<T>): Promise<T> {
    const running = await this.#acquireSlot(kind);
    try {
      return await flush();
    } finally {
      this.#end(running);
    }
  }

  /** Counts a flush of the journal, which serves all logs and waits for no slot. Returns the function that ends it. */
  beginNow(): () => void {
    const running = this.#begin('entries');
    return () => this.#end(running);
  }

  #end(running: Running): void {
    this.#running.splice(this.#running.indexOf(running), 1);
    if (running.kind === 'hard-state') this.#hardStates -= 1;
    this.#adjustExtraSlots();
    this.#startNext();
  }

  #acquireSlot(kind: FlushKind): Running | Promise<Running> {
    if (this.#mayStart(kind)) return this.#begin(kind);
    const queue = kind === 'hard-state' ? this.#waitingHardStates : this.#waiting;
    return new Promise((resolve) => queue.push({ kind, start: () => resolve(this.#begin(kind)) }));
  }

  #begin(kind: FlushKind): Running {
    this.#begun += 1;
    const running: Running = { number: this.#begun, kind };
    this.#running.push(running);
    if (kind === 'hard-state') this.#hardStates += 1;
    return running;
  }

  #mayStart(kind: FlushKind): boolean {
    const limit = this.#inFlightMax + Math.floor(this.#extraSlots);
    return this.#running.length < limit || (kind === 'hard-state' && this.#hardStates === 0);
  }

  #adjustExtraSlots(): void {
    const hasWaiting = this.#waiting.length + this.#waitingHardStates.length > 0;
    const step = EXTRA_SLOTS_STEP[!this.#isFast() ? 'slow' : hasWaiting ? 'waiting' : 'calm'];
    this.#extraSlots = Math.min(Math.max(this.#extraSlots + step, 0), EXTRA_SLOTS_MAX);
  }

  /** Free slots go to waiting flushes before new ones can take them, since a flush counts as soon as it starts. */
  #startNext(): void {
    for (const queue of [this.#waitingHardStates, this.#waiting]) {
      while (queue[0] !== undefined && this.#mayStart(queue[0].kind)) queue.shift()!.start();
    }
  }
}
