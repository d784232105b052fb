/**
 * The workers that have left a queue's partition. A request that one of them sent earlier, over a stalled connection,
 * can still arrive. It must get no jobs, because they would wait for their lease to expire, and lose a delivery.
 */
import type { TakeRequest } from '../../calls.ts';

/** Nodes close a silent connection well within this time. */
const KEPT_MS = 120_000;
const WORKERS_MAX = 1_000;

export class Departures {
  /** By worker, oldest first. */
  readonly #last = new Map<string, { readonly sequence: number; readonly timeMs: number }>();

  /** Notes a departure. @returns the request, without room for jobs if its worker has left since sending it. */
  screen(request: TakeRequest, nowMs: number): TakeRequest {
    const { worker, sequence = 0, isLeaving } = request;
    if (sequence === 0) return request;
    if (sequence <= (this.#last.get(worker)?.sequence ?? 0)) return { ...request, recordsMax: 0, ahead: 0 };
    this.#last.delete(worker);
    if (isLeaving) this.#last.set(worker, { sequence, timeMs: nowMs });
    return request;
  }

  expire(nowMs: number): void {
    for (const [worker, { timeMs }] of this.#last) {
      if (this.#last.size <= WORKERS_MAX && nowMs - timeMs < KEPT_MS) return;
      this.#last.delete(worker);
    }
  }
}
