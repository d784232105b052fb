/**
 * Records that may have ended their workers. A worker has one of them at a time, beside its other jobs, so that the one
 * which did it takes none of the others along. Once it has run for a hold it is none: the worker gets the next.
 */
import type { OffsetRange, OpenRecord, Queue } from './machine/index.ts';

/** Lost with so many workers, or once before its last delivery. */
const SUSPECT_LOSSES = 2;

interface Trial {
  readonly offset: number;
  readonly sinceMs: number;
  /** The state has it. */
  isDispatched: boolean;
}

interface Free {
  readonly offset: number;
  readonly record: OpenRecord;
}

export interface SuspectsParts {
  /** Deliveries of a record until it is given up. */
  deliveriesMax(): number;
  queue(): Queue | undefined;
  /** Time in which this process ran. */
  nowMs(): number;
}

export class Suspects {
  readonly #parts: SuspectsParts;
  /** They wait for a worker. */
  readonly #free: Free[] = [];
  /** The last one that each worker got. */
  readonly #trials = new Map<string, Trial>();

  constructor(parts: SuspectsParts) {
    this.#parts = parts;
    const { deliveriesMax, queue, nowMs } = parts;
    // Given by an earlier leader.
    for (const [offset, record] of queue()?.open ?? []) {
      const { worker, deliveries } = record;
      const wasSuspect = isSuspect({ ...record, deliveries: deliveries - 1 }, deliveriesMax());
      if (worker !== undefined && wasSuspect)
        this.#trials.set(worker, { offset, sinceMs: nowMs(), isDispatched: true });
    }
  }

  get isEmpty(): boolean {
    return this.#free.length === 0;
  }

  /** @returns whether the record is one, and waits here from now on. */
  add(offset: number, record: OpenRecord): boolean {
    if (!isSuspect(record, this.#parts.deliveriesMax())) return false;
    this.#free.push({ offset, record });
    return true;
  }

  /** Whether the worker has none, or has had it for a hold. */
  mayGoTo(worker: string, holdMs: number): boolean {
    const trial = this.#trials.get(worker);
    if (trial === undefined || this.#parts.nowMs() - trial.sinceMs >= holdMs) return true;
    return trial.isDispatched && this.#parts.queue()?.open.get(trial.offset)?.worker !== worker;
  }

  /** The next one, for this worker. @returns undefined: there is none that it may have. */
  take(worker: string, holdMs: number): number | undefined {
    while (this.mayGoTo(worker, holdMs)) {
      const next = this.#free.shift();
      if (next === undefined) return undefined;
      const { offset, record } = next;
      // Otherwise its lost worker has settled it after all.
      const now = this.#parts.queue()?.find(offset);
      if (now?.grant !== record.grant || now.worker !== undefined || now.dueMs !== record.dueMs) continue;
      this.#trials.set(worker, { offset, sinceMs: this.#parts.nowMs(), isDispatched: false });
      return offset;
    }
    return undefined;
  }

  /** What became of records that were chosen for this worker. */
  chosen(worker: string, ranges: readonly OffsetRange[], isDispatched: (offset: number) => boolean): void {
    const trial = this.#trials.get(worker);
    if (trial === undefined || !ranges.some(({ first }) => first === trial.offset)) return;
    if (isDispatched(trial.offset)) trial.isDispatched = true;
    else this.#trials.delete(worker);
  }

  /** The worker is gone. */
  forget(worker: string): void {
    this.#trials.delete(worker);
  }
}

/** Of a record that no worker has. */
function isSuspect({ losses, deliveries }: OpenRecord, deliveriesMax: number): boolean {
  return losses >= SUSPECT_LOSSES || (losses > 0 && deliveries === deliveriesMax - 1);
}
