/**
 * Reads dead letters for a worker's request. That request also renews leases and brings other jobs, so it must neither
 * fail nor stall while a partition of the dead-letter topic is unavailable.
 */
import { onLogError } from '../../../../base/background.ts';
import { withDeadline } from '../../../../base/waits.ts';
import { type DecodedRecord, LogError } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import type { JobRef } from '../../dead-letters/index.ts';
import { recordInLetter } from '../../jobs/job-records.ts';
import type { DeadLetterRef } from '../../machine/index.ts';

/** How much longer than the last successful read a read may take. A slow partition is therefore still read. */
const GRACE_MS = 200;

export class LetterReader {
  readonly #context: QueueContext;
  /** The duration of the last successful read, by Raft group. */
  readonly #lastMs = new Map<number, number>();
  /** The groups with a read that is overdue. They get no further reads until it ends. */
  readonly #overdue = new Set<number>();

  constructor(context: QueueContext) {
    this.#context = context;
  }

  /** @returns the original record, or undefined if it is gone. */
  async read(job: JobRef, copy: DeadLetterRef): Promise<DecodedRecord | 'unavailable' | undefined> {
    const { group } = copy;
    if (this.#overdue.has(group)) return 'unavailable';
    const { timers, logger } = this.#context.env;
    const late = (): LogError => {
      this.#overdue.add(group);
      return new LogError('TIMEOUT');
    };
    return await withDeadline(
      timers,
      (this.#lastMs.get(group) ?? 0) + GRACE_MS,
      this.#timedRead(job, copy),
      late,
    ).catch(
      onLogError((error) => {
        logger.debug({ err: error, group }, 'the dead letter of a redriven job cannot be read; retrying');
        return 'unavailable' as const;
      }),
    );
  }

  async #timedRead(job: JobRef, copy: DeadLetterRef): Promise<DecodedRecord | undefined> {
    const { clock } = this.#context.env;
    const startMs = clock.monotonicMs();
    try {
      const record = await recordInLetter(this.#context, job, copy);
      this.#lastMs.set(copy.group, Math.ceil(clock.monotonicMs() - startMs));
      return record;
    } finally {
      this.#overdue.delete(copy.group);
    }
  }
}
