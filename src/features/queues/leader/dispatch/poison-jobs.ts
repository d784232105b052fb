/**
 * Isolates jobs that may have crashed their workers. A worker runs one of them at a time, beside its ordinary jobs, so
 * that a real poison job does not use up the deliveries of the others. Once such a job has run for a whole lease
 * period, the worker may get the next one.
 */
import type { OffsetRange, OpenRecord, Queue } from '../../machine/index.ts';

/** A job is suspected after this many lost leases, or after one if it would not survive the next. */
const POISON_LOSSES = 2;

interface Trial {
  readonly offset: number;
  readonly sinceMs: number;
  /** Whether the lease has been applied. */
  isDispatched: boolean;
}

interface WaitingJob {
  readonly offset: number;
  readonly record: OpenRecord;
  readonly priority: number;
}

export interface PoisonJobsParts {
  /** Whether the job would be dead-lettered if the lease of its next delivery expired. */
  isLastChance(offset: number, record: OpenRecord): boolean;
  queue(): Queue | undefined;
  /** The running time of this process. See RunningTime. */
  nowMs(): number;
}

export class PoisonJobs {
  readonly #parts: PoisonJobsParts;
  /** The suspected jobs that wait for a worker, highest priority first. */
  readonly #waiting: WaitingJob[] = [];
  /** The last suspected job that each worker got. */
  readonly #trials = new Map<string, Trial>();

  constructor(parts: PoisonJobsParts) {
    this.#parts = parts;
    const { queue, nowMs } = parts;
    // An earlier leader may have dispatched some.
    for (const [offset, record] of queue()?.open ?? []) {
      const { worker, deliveries } = record;
      const wasSuspected = this.#isSuspected(offset, { ...record, deliveries: deliveries - 1 });
      if (worker !== undefined && wasSuspected)
        this.#trials.set(worker, { offset, sinceMs: nowMs(), isDispatched: true });
    }
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /** @returns whether the worker gets this job. If not, the job is suspected, and waits here from now on. */
  admit(worker: string, leaseMs: number, offset: number, record: OpenRecord): boolean {
    if (!this.#isSuspected(offset, record)) return true;
    const isAdmitted = this.mayGoTo(worker, leaseMs);
    if (isAdmitted) this.#beginTrial(worker, offset);
    else this.#wait({ offset, record, priority: this.#parts.queue()?.priorityOf(offset) ?? 0 });
    return isAdmitted;
  }

  #wait(job: WaitingJob): void {
    this.#waiting.splice(this.#waiting.findLastIndex(({ priority }) => priority >= job.priority) + 1, 0, job);
  }

  /** Whether the job is suspected, and some worker may not get it because it runs another such job. */
  holds(offset: number, record: OpenRecord, leaseMs: number): boolean {
    if (!this.#isSuspected(offset, record)) return false;
    for (const [worker, trial] of this.#trials)
      if (trial.offset !== offset && !this.mayGoTo(worker, leaseMs)) return true;
    return false;
  }

  /** Whether the worker runs no suspected job, or has run it for a whole lease period. */
  mayGoTo(worker: string, leaseMs: number): boolean {
    const trial = this.#trials.get(worker);
    if (trial === undefined || this.#parts.nowMs() - trial.sinceMs >= leaseMs) return true;
    return trial.isDispatched && this.#parts.queue()?.open.get(trial.offset)?.worker !== worker;
  }

  /**
   * @param tryChoose If it returns false, the job is passed over, and the caller is responsible for it.
   * @returns the next suspected job for this worker, or undefined if it may have none.
   */
  take(
    worker: string,
    leaseMs: number,
    tryChoose: (offset: number, record: OpenRecord) => boolean,
    priorityMin = 0,
  ): number | undefined {
    while (this.mayGoTo(worker, leaseMs)) {
      const [next] = this.#waiting;
      if (next === undefined || next.priority < priorityMin) return undefined;
      this.#waiting.shift();
      const { offset, record } = next;
      // The lost worker may have settled the job after all.
      const now = this.#parts.queue()?.find(offset);
      if (now?.grant !== record.grant || now.worker !== undefined || now.dueMs !== record.dueMs) continue;
      if (!tryChoose(offset, now)) continue;
      this.#beginTrial(worker, offset);
      return offset;
    }
    return undefined;
  }

  #beginTrial(worker: string, offset: number): void {
    this.#trials.set(worker, { offset, sinceMs: this.#parts.nowMs(), isDispatched: false });
  }

  /** Reports which of the jobs chosen for this worker were leased. */
  finishDispatch(worker: string, ranges: readonly OffsetRange[], isDispatched: (offset: number) => boolean): void {
    const trial = this.#trials.get(worker);
    if (trial === undefined || !ranges.some(({ first }) => first === trial.offset)) return;
    if (isDispatched(trial.offset)) trial.isDispatched = true;
    else this.#trials.delete(worker);
  }

  /** Forgets a worker that has left or was lost. */
  forget(worker: string): void {
    this.#trials.delete(worker);
  }

  /** Whether a job that has no worker may be a poison job. */
  #isSuspected(offset: number, record: OpenRecord): boolean {
    return record.losses >= POISON_LOSSES || (record.losses > 0 && this.#parts.isLastChance(offset, record));
  }
}
