/**
 * Limits the reads that a client has in flight. A node serves a fixed number at a time per connection and refuses more,
 * since each may cause a response of 4 MiB. Further reads are queued here.
 */
import type { Operation } from './operation.ts';

const INFLIGHT_MAX = 16;
/** The limit for long polls, which may wait at the node for half a minute, and that for reads of archived topics. */
const WAITING_MAX = 12;
/** The limit for both kinds together. So each kind leaves two slots to the other, and two are kept for plain reads. */
const ALL_WAITING_MAX = 14;

/** What a read may wait for at the node: new records, the store of an archived topic, or neither. */
export type ReadKind = 'poll' | 'archive' | 'plain';

/** Frees a read's slot until `pause` has ended, and then waits for the next one. @throws as the operation stops. */
export type Requeue = (operation: Operation, pause: Promise<void>) => Promise<void>;

interface Slot {
  readonly kind: ReadKind;
  begin(): void;
}

export class ReadLimiter {
  readonly #inflight = new Set<Slot>();
  /** The queued reads of each kind, in call order. */
  readonly #queued: Readonly<Record<ReadKind, Set<Slot>>> = { poll: new Set(), archive: new Set(), plain: new Set() };

  /** Runs `read` once a slot is free. @throws the error that stops the operation meanwhile. */
  async run<T>(kind: ReadKind, operation: Operation, read: (requeue: Requeue) => Promise<T>): Promise<T> {
    const slot: Slot = { kind, begin: () => undefined };
    try {
      await operation.race(this.#take(slot));
      return await read(async (attempts, pause) => {
        this.#free(slot);
        await pause;
        await attempts.race(this.#take(slot));
      });
    } finally {
      this.#free(slot);
    }
  }

  #take(slot: Slot): Promise<void> {
    return new Promise((resolve) => {
      slot.begin = resolve;
      this.#queued[slot.kind].add(slot);
      this.#next();
    });
  }

  #free(slot: Slot): void {
    this.#queued[slot.kind].delete(slot);
    this.#inflight.delete(slot);
    this.#next();
  }

  #next(): void {
    const { poll, archive, plain } = this.#queued;
    while (this.#inflight.size < INFLIGHT_MAX) {
      const [slot] = this.#mayBegin('poll') ? poll : this.#mayBegin('archive') ? archive : plain;
      if (slot === undefined) return;
      this.#queued[slot.kind].delete(slot);
      this.#inflight.add(slot);
      slot.begin();
    }
  }

  #mayBegin(kind: 'poll' | 'archive'): boolean {
    if (this.#queued[kind].size === 0) return false;
    const waiting = [...this.#inflight].filter((slot) => slot.kind !== 'plain');
    return waiting.length < ALL_WAITING_MAX && waiting.filter((slot) => slot.kind === kind).length < WAITING_MAX;
  }
}
