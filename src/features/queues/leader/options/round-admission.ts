/**
 * Admits jobs in the replication round that appends them, which saves the scanner's round.
 *
 * The command follows its records in the log, so it never commits alone. If the round is lost, this leader's term is
 * over. If only the command is refused, that is known before the next round, and the scanner admits the records.
 */
import { onLogError } from '../../../../base/background.ts';
import type { Logger } from '../../../../base/env.ts';
import type { ProposedRecords } from '../../../../partition/index.ts';
import { readBatchHeader } from '../../../../protocol/index.ts';
import type { AdmittedJob } from '../../machine/index.ts';

export interface RoundAdmissionParts {
  readonly logger: Logger;
  /** See JobAdmission.below. */
  below(): number;
  /** @returns undefined if the scanner must read these records. */
  jobsOf(records: ProposedRecords): readonly AdmittedJob[] | undefined;
  /** Proposes the command at once. */
  admit(jobs: readonly AdmittedJob[], before: number): Promise<void>;
}

export class RoundAdmission {
  readonly #parts: RoundAdmissionParts;
  /** The records below this offset are admitted, or will be by a command that is in flight. */
  #proposedBelow = 0;
  /** Resolves when the last command is applied or has failed. */
  pending: Promise<void> | undefined;

  constructor(parts: RoundAdmissionParts) {
    this.#parts = parts;
  }

  join(records: ProposedRecords): void {
    const { first, tail, batches } = records;
    const below = this.#parts.below();
    if (first !== Math.max(below, this.#proposedBelow)) return;
    // A batch that was refused or repeated, even in part, does not have its offsets.
    if (batches.reduce((sum, batch) => sum + readBatchHeader(batch).recordCount, 0) !== tail - first) return;
    const jobs = this.#parts.jobsOf(records);
    if (jobs === undefined || (jobs.length === 0 && first === below)) return;
    this.#proposedBelow = tail;
    const failed = onLogError((error) => {
      this.#proposedBelow = 0;
      this.#parts.logger.debug({ err: error }, 'jobs cannot be admitted in their round');
    });
    const pending: Promise<void> = this.#parts
      .admit(jobs, tail)
      .catch(failed)
      .then(() => {
        if (this.pending === pending) this.pending = undefined;
      });
    this.pending = pending;
  }
}
