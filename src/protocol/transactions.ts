/** Transactions, as operators see them. */
import type { MissingPartition } from './topics.ts';

export interface TransactionInfo {
  /** 'lost': a group still waits for a commit that no longer exists, because the loss of a log's end was accepted. */
  readonly state: 'committing' | 'stalled' | 'lost';
  /** Identifies the commit. */
  readonly commit: string;
  /** The consumer group whose position the transaction saves. */
  readonly group: string;
  /** The topics that the transaction appends to. */
  readonly topics: readonly string[];
  /** The number and the size of its records. Absent for a lost commit. */
  readonly records?: number | undefined;
  readonly bytes?: number | undefined;
  /** How long the present leader has been running the commit. */
  readonly ageMs?: number | undefined;
  /** What a stalled commit waits for, and the last error. */
  readonly cause?: string | undefined;
}

export interface TransactionList {
  /** The oldest come first. */
  readonly transactions: readonly TransactionInfo[];
  /** The internal partitions that did not answer. Absent if all did. */
  readonly missing?: readonly MissingPartition[] | undefined;
}
