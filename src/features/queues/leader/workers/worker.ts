/** What the leader of a queue's partition keeps in memory about a worker, and how it compares their views of leases. */
import type { JobRange } from '../../../../protocol/index.ts';
import type { TakeRequest } from '../../calls.ts';
import { type OffsetRange, offsetsOf, type Queue } from '../../machine/index.ts';
import { UnlistedJobs } from './unlisted-jobs.ts';

/** A worker starts or returns a prefetched job within this time. See client/queue/lead-time.ts. */
const PREFETCH_MS = 1_000;

export class Worker {
  readonly id: string;
  /** The name that operators see. */
  name = '';
  /** The running time at which the longest lease that it was granted ends. */
  untilMs: number;
  /** Its last request, until that is answered. Only that one may wait for jobs. */
  request: TakeRequest | undefined;
  /** The sequence number of its last request. */
  sequence = 0;
  /** The jobs of its handlers that do not end, as its last request has listed them. */
  stuck: readonly JobRange[] | undefined;
  /** Whether its last response has told it to stop prefetching, because a job needs a free handler. */
  needsHandler = false;
  readonly unlisted: UnlistedJobs = new UnlistedJobs();
  /** Ends its long poll. Undefined if none is in progress. */
  endPoll: (() => void) | undefined;
  /** The dispatches to it that are in progress. */
  readonly dispatches: Set<Promise<unknown>> = new Set();
  /** How many jobs those dispatches have chosen, and how many the finished ones have leased in total. */
  #chosen = 0;
  #dispatched = 0;
  /** Jobs that it took without a free handler, and may not have started. */
  readonly #prefetched = new Map<number, { readonly grant: number; readonly sinceMs: number }>();

  constructor(id: string, untilMs: number) {
    this.id = id;
    this.untilMs = untilMs;
  }

  /**
   * The budget of the request that has just renewed the lease. It is shared with the worker's other requests, so that
   * their responses together never bring more jobs than the next request may list.
   * @param room How many jobs the worker may have beside those that the request lists as held.
   * @returns a function that tells how many more jobs may be chosen.
   */
  budgetOf(room: number): () => number {
    const limit = this.#dispatched + room - this.unlisted.size;
    return () => limit - this.#dispatched - this.#chosen;
  }

  beginDispatch(chosen: number): void {
    this.#chosen += chosen;
  }

  finishDispatch(chosen: number, leased: number): void {
    this.#chosen -= chosen;
    this.#dispatched += leased;
  }

  addPrefetched(offsets: readonly number[], grant: number, sinceMs: number): void {
    for (const offset of offsets) this.#prefetched.set(offset, { grant, sinceMs });
  }

  /** Forgets the prefetched jobs that it must have started by now, or no longer leases. */
  prunePrefetched(queue: Queue, nowMs: number): void {
    const leased = this.#prefetched.size === 0 ? undefined : queue.leasedBy(this.id);
    for (const [offset, { grant, sinceMs }] of this.#prefetched) {
      if (nowMs - sinceMs >= PREFETCH_MS || leased?.get(offset)?.grant !== grant) this.#prefetched.delete(offset);
    }
  }

  /**
   * The jobs whose delivery is not counted when the worker is lost. A prefetched job may have started after all and
   * killed the worker, so only the first loss of a job can go uncounted.
   */
  notStarted(queue: Queue): readonly OffsetRange[] {
    return [...this.#prefetched].flatMap(([offset, { grant }]) => {
      const record = queue.open.get(offset);
      return record?.grant === grant && record.losses === 0 ? [{ first: offset, last: offset }] : [];
    });
  }
}

/** The jobs that the worker reports although it no longer leases them. */
export function revokedJobs(queue: Queue | undefined, { worker, held }: TakeRequest): readonly JobRange[] {
  const leased = queue?.leasedBy(worker);
  return held.flatMap(({ first, last, grant }) =>
    offsetsOf([{ first, last }])
      .filter((offset) => leased?.get(offset)?.grant !== grant)
      .map((offset) => ({ first: offset, last: offset, grant })),
  );
}

/** The jobs of strict acknowledgments that were dropped first. Other acknowledgments of such jobs succeed. */
export function droppedJobs(queue: Queue | undefined, { settle }: TakeRequest): readonly JobRange[] {
  return settle.flatMap(({ how, isStrict, first, last, grant }) =>
    offsetsOf(isStrict === true && how === 'ack' ? [{ first, last }] : [])
      .filter((offset) => queue?.outcomes.stateOf(offset) === 'dropped')
      .map((offset) => ({ first: offset, last: offset, grant })),
  );
}
