/** What the journal gets from its user, its data directory and its logs. */
import type { StorageError } from '../disk/errors.ts';
import type { ListedJournalFile } from '../log/identity.ts';
import type { LogContext } from '../log/log-context.ts';
import type { LogTimers } from '../log/options.ts';
import type { Witness } from '../log/witness.ts';
import type { ByteCount, GroupId, LogEntry, Ms } from '../types.ts';

export type JournalEvent =
  | { readonly kind: 'block'; readonly entries: number; readonly bytes: ByteCount }
  | { readonly kind: 'checkpoint' }
  /** The files stay, and the checkpoint is retried. Only the first failure of a series is reported. */
  | { readonly kind: 'checkpoint-failed'; readonly error: StorageError }
  /** A file of the last process is torn, damaged or missing, so the logs are in doubt. */
  | { readonly kind: 'damage'; readonly file: string; readonly position: ByteCount };

export interface JournalOptions {
  /** soon() calls back at the end of this event-loop tick. */
  readonly timers: LogTimers & { soon(fn: () => void): void };
  /** False: the files of the last process are replayed, but nothing new is journaled. True by default. */
  readonly isEnabled?: boolean;
  /** Size of a file at which a checkpoint begins. At most 8 MiB, which is the default except on small disks. */
  readonly fileBytes?: ByteCount;
  /** Age of a file at which a checkpoint begins. At most 30 s, the default. */
  readonly checkpointMs?: Ms;
  observe?(event: JournalEvent): void;
}

export interface JournalHome extends Pick<LogContext, 'disk' | 'scheduler' | 'flushGuard' | 'zeros' | 'reserve'> {
  /** The data directory. */
  readonly path: string;
  readonly witness: Witness;
  /** The groups that have a log directory. */
  groups(): Promise<GroupId[]>;
  contextOf(groupId: GroupId): LogContext;
  /** Replaces the list of files in the identity, durably. */
  storeList(files: readonly ListedJournalFile[]): Promise<void>;
  onFatal(error: StorageError): void;
}

/** The write queue of an open log. */
export interface JournalMember {
  /** The block with the record that ends in `last` is flushed. */
  onJournaled(last: LogEntry): void;
  /** Writes the entries that were journaled so far to the segment. Resolves with false if it cannot do so now. */
  writeBack(): Promise<boolean>;
}
