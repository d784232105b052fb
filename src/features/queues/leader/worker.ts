/** What the leader of a queue's partition keeps in memory about a worker, and how it compares their views of leases. */
import type { JobRange, TakenRange } from '../../../protocol/index.ts';
import type { TakeRequest } from '../calls.ts';
import { type OffsetRange, offsetsOf, type Queue } from '../machine/index.ts';

/** A worker starts or returns a prefetched job within this time. */
const PREFETCH_MS = 1_000;

export class Worker {
  readonly id: string;
  /** The name that operators see. */
  name = '';
  /** When its last request arrived. */
  heardMs: number;
  /** Its last request. Only that one may wait for jobs. */
  latest: TakeRequest | undefined;
  /** Ends its long poll. Undefined if none is in progress. */
  endPoll: (() => void) | undefined;
  /** The dispatches to it that are in progress. */
  readonly dispatches: Set<Promise<unknown>> = new Set();
  /** Jobs that it took without a free handler, and may not have started. */
  readonly #prefetched = new Map<number, { readonly grant: number; readonly sinceMs: number }>();

  constructor(id: string, nowMs: number) {
    this.id = id;
    this.heardMs = nowMs;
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

/** The jobs that are leased to the worker but missing from its request, because a response was lost. */
export function unreportedJobs(queue: Queue, { worker, held, settle }: TakeRequest): readonly TakenRange[] {
  const reported = [...held, ...settle];
  const missing: { first: number; last: number; grant: number; deliveries: number }[] = [];
  for (const [offset, { grant, deliveries }] of queue.leasedBy(worker)) {
    if (reported.some((range) => range.first <= offset && offset <= range.last && range.grant === grant)) continue;
    const range = missing.at(-1);
    if (range?.last === offset - 1 && range.grant === grant && range.deliveries === deliveries) range.last = offset;
    else missing.push({ first: offset, last: offset, grant, deliveries });
  }
  return missing.sort((a, b) => a.first - b.first);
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
