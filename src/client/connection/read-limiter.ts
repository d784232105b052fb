/**
 * Limits the reads that a client has in flight. A node serves a fixed number at a time per connection and refuses more,
 * since each may cause a response of 4 MiB. Further reads are queued here.
 */
import type { Operation } from './operation.ts';

const INFLIGHT_MAX = 16;
/** The limit for long polls, which may wait at the node for half a minute. The remaining slots are for other reads. */
const WAITING_MAX = 12;

interface Slot {
  readonly mayWait: boolean;
  readonly begin: () => void;
}

export class ReadLimiter {
  readonly #inflight = new Set<Slot>();
  /** The queued long polls and the other queued reads, each in call order. */
  readonly #queued = [new Set<Slot>(), new Set<Slot>()] as const;

  /** Runs `read` once a slot is free. @throws the error that stops the operation meanwhile. */
  async run<T>(mayWait: boolean, operation: Operation, read: () => Promise<T>): Promise<T> {
    let begin = (): void => undefined;
    const begun = new Promise<void>((resolve) => {
      begin = resolve;
    });
    const slot: Slot = { mayWait, begin };
    this.#queued[mayWait ? 0 : 1].add(slot);
    this.#next();
    try {
      await operation.race(begun);
      return await read();
    } finally {
      this.#queued[mayWait ? 0 : 1].delete(slot);
      this.#inflight.delete(slot);
      this.#next();
    }
  }

  #next(): void {
    const [waiting, others] = this.#queued;
    while (this.#inflight.size < INFLIGHT_MAX) {
      const waitingCount = [...this.#inflight].filter(({ mayWait }) => mayWait).length;
      const [slot] = waiting.size > 0 && waitingCount < WAITING_MAX ? waiting : others;
      if (slot === undefined) return;
      this.#queued[slot.mayWait ? 0 : 1].delete(slot);
      this.#inflight.add(slot);
      slot.begin();
    }
  }
}
