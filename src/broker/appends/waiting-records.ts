/** What the deletion of a stream needs to know about delayed and prepared records. Two features share this contract. */
import type { CatalogTopic } from '../../machines/index.ts';

/**
 * - `delayed`: a delayed batch that has records only for the streams in question, and can be canceled.
 * - `shared`: a delayed batch that has other records too.
 * - `due`: a batch that is due or committed, and can no longer be canceled.
 * - `prepared`: an open outbox transaction.
 */
export const WAITING_KINDS = ['delayed', 'shared', 'due', 'prepared'] as const;

/** Records that were accepted for a stream, and have not arrived in it. */
export interface Waiting {
  readonly stream: string;
  readonly kind: (typeof WAITING_KINDS)[number];
  /** The id of one such batch or transaction, as lists show it. */
  readonly id: string;
}

export interface WaitingRecords {
  /** Covers every record that was acknowledged before the call, and names each kind at least once for each stream. */
  findWaiting(topic: CatalogTopic, streams: readonly string[]): Promise<readonly Waiting[]>;
  /** Cancels the batches of the kind `delayed`. @returns what is still waiting. */
  cancelWaiting(topic: CatalogTopic, streams: readonly string[]): Promise<readonly Waiting[]>;
}
