/** Prepared records: they wait for the verdict of a transaction elsewhere, such as one of a database. */
import type { MissingPartition } from './topics.ts';

export const VERDICTS = ['commit', 'rollback'] as const;
export type Verdict = (typeof VERDICTS)[number];

/**
 * The result of a commit. `delivered`: all records are in their topics. `pending`: their arrival was not confirmed in
 * time; they arrive later or already have. `dropped`: at least one was dropped, because its topic was deleted or its
 * stream is closed. `repeated`: nothing was appended, because another attempt with the same `ref` was committed.
 */
export type Delivery = (typeof DELIVERIES)[number];
export const DELIVERIES = ['delivered', 'pending', 'dropped', 'repeated'] as const;

/** The longest time that a commit waits for its records to reach their topics. */
export const DELIVERY_WAIT_MS_MAX = 1_000;

export interface Decided {
  readonly verdict: Verdict;
  /** Present for a commit with `waitMs`. */
  readonly delivery?: Delivery | undefined;
}

/** Records that were prepared together. All of them are appended, or none. */
export interface PreparedInfo {
  readonly outbox: string;
  readonly id: string;
  /** The application's identifier of the transaction, which is passed to `check`. */
  readonly ref: string;
  readonly records: number;
  /** When the records were prepared, in ms since the epoch. */
  readonly preparedMs: number;
  /** When the next check is due. */
  readonly checkMs: number;
  /** The number of checks so far. */
  readonly checks: number;
}

export interface PreparedList {
  /** The prepared records, oldest first. */
  readonly prepared: readonly PreparedInfo[];
  /** Partitions of `.later` that could not be asked, with `partial`. */
  readonly missing?: readonly MissingPartition[] | undefined;
}

/** The transactions without a verdict that have records for one topic. */
export interface OpenTransactions {
  readonly count: number;
  /** Their ids, sorted: at most 1,000 for each partition of `.later`. */
  readonly ids: readonly string[];
}
