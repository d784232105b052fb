/**
 * Decides which flush of a data directory starts next, and limits how many run at once. A flush occupies a thread of
 * the pool until the disk is done. With a limit below the size of the pool, some threads stay free for reads.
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

export class FlushScheduler {
  readonly #inFlightMax: number;
  /** Running flushes, oldest first. A list, not a Map: V8 allocates the tables of a long-lived Map in its old space,
   *  and one that changes with each flush fills that with garbage. */
  readonly #running: Running[] = [];
  #begun = 0;
  #hardStates = 0;
  /** Waiting flushes. Hard states go before all others; each list is in order of arrival. */
  readonly #waitingHardStates: Waiting[] = [];
  readonly #waiting: Waiting[] = [];

  constructor(inFlightMax: number) {
    assert(Number.isInteger(inFlightMax) && inFlightMax >= 1, `flushes in flight: ${inFlightMax}`);
    this.#inFlightMax = inFlightMax;
  }

  get inFlight(): number {
    return this.#running.length;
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
      this.#running.splice(this.#running.indexOf(running), 1);
      if (kind === 'hard-state') this.#hardStates -= 1;
      this.#startNext();
    }
  }

  #acquireSlot(kind: FlushKind): Promise<Running> {
    return new Promise((resolve) => {
      const start = (): void => resolve(this.#begin(kind));
      if (this.#mayStart(kind)) start();
      else (kind === 'hard-state' ? this.#waitingHardStates : this.#waiting).push({ kind, start });
    });
  }

  #begin(kind: FlushKind): Running {
    this.#begun += 1;
    const running: Running = { number: this.#begun, kind };
    this.#running.push(running);
    if (kind === 'hard-state') this.#hardStates += 1;
    return running;
  }

  #mayStart(kind: FlushKind): boolean {
    return this.#running.length < this.#inFlightMax || (kind === 'hard-state' && this.#hardStates === 0);
  }

  /** Free slots go to waiting flushes before new ones can take them, since a flush counts as soon as it starts. */
  #startNext(): void {
    for (const queue of [this.#waitingHardStates, this.#waiting]) {
      while (queue[0] !== undefined && this.#mayStart(queue[0].kind)) queue.shift()!.start();
    }
  }
}
