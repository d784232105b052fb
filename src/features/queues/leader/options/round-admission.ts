/**
 * Admits jobs in the replication round that appends them, which saves the scanner's round.
 *
 * The command follows its records in the log, so it never commits alone. If the round is lost, this leader's term is
 * over. If only the command is refused, that is known before the next round, and the scanner admits the records.
 *
 * A lease may follow a command that only claims names: the command skips a duplicate, and the lease then leaves it out.
 * The lease is never in the log without the command, because a refused command refuses the rest of its round.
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
  /** The same, as far as those commands only claim names. */
  #leasableBelow = 0;
  /** Resolves when the last command is applied or has failed. */
  pending: Promise<void> | undefined;

  constructor(parts: RoundAdmissionParts) {
    this.#parts = parts;
  }

  /** Whether the records of the current round may be leased in it, behind the command that admits them. */
  mayLease({ tail }: ProposedRecords): boolean {
    return this.#leasableBelow === tail;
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
    if (first === Math.max(below, this.#leasableBelow) && jobs.every(hasOnlyName)) this.#leasableBelow = tail;
    const failed = onLogError((error) => {
      this.#proposedBelow = 0;
      this.#leasableBelow = 0;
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

function hasOnlyName({ claim, dueMs, priority, policy }: AdmittedJob): boolean {
  return claim === 'unique' && dueMs === 0 && priority === 0 && policy === undefined;
}
