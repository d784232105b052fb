/** The commands that admit jobs with options. They belong to the partition. */
import { MalformedBytes } from '../../../base/byte-fields.ts';
import { flag, type Layout, struct, varint } from '../../../machines/index.ts';
import type { OffsetRange } from './offset-set.ts';
import { NAME_HASH, type NameHash, type OptionRow, optional, RETRY_POLICY } from './option-rows.ts';

/**
 * What a job does to the holder of its name. It yields to it (`unique`), replaces it (`replace`), or takes the name and
 * lets the holder run too (`succeed`). A job that the leader knows to be a `duplicate` yields even if the name is free.
 * A `release` is no job but a marker, which has removed the holder from the stream of its name.
 */
const CLAIMS = ['unique', 'replace', 'succeed', 'duplicate', 'release'] as const;
export type NameClaim = (typeof CLAIMS)[number];

export interface AdmittedJob extends Omit<OptionRow, 'stage' | 'untilMs'> {
  /** The end of its delay in ms since the epoch, or 0 if it was due when it was appended. */
  readonly dueMs: number;
  readonly keyHash: number;
  readonly claim: NameClaim;
  /** Whether it gets its name even if the table is full. */
  readonly isExempt: boolean;
}

/** What the scanner has found in the records below `before`. */
export interface ScannedJobs {
  /** The key of the name hashes. A command with another key than the state's is ignored. */
  readonly secret: NameHash;
  readonly before: number;
  /** The number of taken names from which a job that is not exempt runs without its name. */
  readonly namesMax: number;
  readonly jobs: readonly AdmittedJob[];
}

/** The state of a span of offsets, as a backup or a mirror carries it. */
export interface AdmittedPage {
  readonly rows: readonly OptionRow[];
  /** The duplicates and replaced jobs. */
  readonly skipped: readonly OffsetRange[];
}

/** What the leader has found among the jobs of imported queues. */
export interface RecoveredJobs {
  /** The jobs that have options, but no row. */
  readonly jobs: readonly AdmittedJob[];
  /** The ascending offsets of the jobs that wait, although the imported options call them replaced or dead. */
  readonly disputed: readonly number[];
}

export type AdmissionCommand =
  /** Admits jobs to all queues. The first one switches admission on at the offset `before`, and has no jobs. */
  | ({ readonly kind: 'admit' } & ScannedJobs)
  /**
   * Admits jobs to a queue that was opened after their first admission. Its redriven jobs with stream names get a
   * row if they have none. The name is needed too, because queues that version 0.5.0 has opened may share an id.
   */
  | ({ readonly kind: 'readmit'; readonly queueId: number; readonly queueName: string } & ScannedJobs)
  /** Keeps each free name until a `review` evicts it. */
  | { readonly kind: 'keep-names' }
  /** Brings the stages of rows up to date, and ends the free names in `evicted`. */
  | { readonly kind: 'review'; readonly offsets: readonly number[]; readonly evicted: readonly number[] }
  /** Empties the tables for an import. No row is reviewed and no job is leased until `end-import`. */
  | { readonly kind: 'reset-admitted'; readonly secret: NameHash; readonly before: number; readonly logStart: number }
  | ({ readonly kind: 'import-admitted' } & AdmittedPage)
  /** Reconciles the imported queues with the imported rows. See leader/imported-jobs.ts. */
  | ({ readonly kind: 'recover' } & Pick<ScannedJobs, 'secret' | 'namesMax'> & RecoveredJobs)
  | { readonly kind: 'end-import'; readonly secret: NameHash };

const claim: Layout<NameClaim> = {
  write: (writer, value) => writer.u8(CLAIMS.indexOf(value)),
  read(reader) {
    const value = CLAIMS[reader.u8()];
    if (value === undefined) throw new MalformedBytes('an unknown claim to the name of a job');
    return value;
  },
};

export const ADMITTED_JOB: Layout<AdmittedJob> = struct<AdmittedJob>({
  offset: varint,
  dueMs: varint,
  keyHash: varint,
  priority: varint,
  policy: optional(RETRY_POLICY),
  name: optional(NAME_HASH),
  isNameKey: flag,
  keepNameMs: varint,
  claim,
  isExempt: flag,
});
