/** What workers report of their jobs: progress, which only the leader's memory has, and results. */
import { type JobReport, LogError, RESULTS_BYTES_MAX, WORKER_JOBS_MAX } from '../../../../protocol/index.ts';
import { admittedResult, checkProgress } from '../../history/entries.ts';
import { deliveryKey, offsetsOf, type Queue } from '../../machine/index.ts';
import { QUEUE_LIMITS, reserveOf } from '../limits.ts';
import type { SettleCommand } from './settlements.ts';

/** Beyond this number of jobs, the progress that was reported longest ago is forgotten. */
const JOBS_MAX = QUEUE_LIMITS.open + reserveOf(QUEUE_LIMITS.open);

/** @throws LogError INVALID, TOO_LARGE */
export function checkReports(reports: readonly JobReport[]): void {
  if (reports.length > 2 * WORKER_JOBS_MAX)
    throw new LogError('INVALID', 'A request has at most one report for each held or settled job.');
  for (const { progress } of reports) if (progress !== undefined) checkProgress(progress);
  const bytes = reports.reduce((sum, { result = '' }) => sum + Buffer.byteLength(result), 0);
  if (bytes <= RESULTS_BYTES_MAX) return;
  const what = `The results for one partition have ${bytes} bytes, and the limit is ${RESULTS_BYTES_MAX}.`;
  throw new LogError('TOO_LARGE', `${what} Settle fewer jobs in one request.`);
}

export class JobReports {
  /** JSON texts by offset, in the order in which they were last reported. */
  readonly #progress = new Map<number, string>();
  readonly #batchBytesMax: number;
  readonly #onProgress: (offset: number) => void;

  constructor(batchBytesMax: number, onProgress: (offset: number) => void) {
    this.#batchBytesMax = batchBytesMax;
    this.#onProgress = onProgress;
  }

  progressOf(offset: number): string | undefined {
    return this.#progress.get(offset);
  }

  /** Stores the progress of the deliveries that are still current. */
  noteProgress(state: Queue, reports: readonly JobReport[]): void {
    for (const { offset, grant, progress } of reports) {
      if (progress === undefined || state.open.get(offset)?.grant !== grant) continue;
      if (this.#progress.get(offset) !== progress) this.#onProgress(offset);
      this.#progress.delete(offset);
      this.#progress.set(offset, progress);
      if (this.#progress.size > JOBS_MAX) this.#progress.delete(this.#progress.keys().next().value!);
    }
  }

  /** Returns a function that adds the results and the last progress of its jobs to an acknowledgment. */
  completer(reports: readonly JobReport[]): (command: SettleCommand) => SettleCommand {
    const byDelivery = new Map(reports.map((report) => [deliveryKey(report), report]));
    return (command) => {
      const { settlement, ranges, grant } = command;
      if (settlement.kind !== 'ack' || reports.length + this.#progress.size === 0) return command;
      const jobs = offsetsOf(ranges).flatMap((offset) => {
        const key = deliveryKey({ offset, grant });
        const { result = '', progress = this.#progress.get(offset) ?? '' } = byDelivery.get(key) ?? {};
        // A request that repeats a settlement must not multiply its result.
        byDelivery.delete(key);
        return result === '' && progress === ''
          ? []
          : [{ offset, result: admittedResult(result, this.#batchBytesMax), progress }];
      });
      return jobs.length === 0 ? command : { ...command, settlement: { kind: 'complete', jobs } };
    };
  }

  /** Forgets the progress of finished jobs. That of a dropped job is kept until its history is written. */
  tick(state: Queue): void {
    const { outcomes } = state;
    for (const offset of this.#progress.keys()) {
      if (!state.isSettled(offset) || state.dead.has(offset)) continue;
      if (outcomes.pending.length === 0 || outcomes.stateOf(offset) !== 'dropped') this.#progress.delete(offset);
    }
  }
}
