/** What a step that uses the store gets from its node, and what it writes. */
import type { Coder, ObjectHead } from '../../../storage/archive/index.ts';
import type { LogEntry } from '../../../storage/index.ts';
import type { Store } from '../../base/store.ts';

export interface ArchiveTarget {
  readonly store: Store;
  readonly coder: Coder;
  readonly head: ObjectHead;
  /** False ends the step: the archive was paused, or the partition closed. */
  isWanted(): boolean;
  /** Runs requests to the store once the node has room for them. */
  inTurn<T>(requests: () => Promise<T>): Promise<T>;
  /** @throws unless a majority of the members is seen to use the store now. */
  expectShared(): Promise<void>;
}

/** Yields the entries of an object. @param pace To be awaited after each read. */
export type EntrySource = (pace: () => Promise<void>) => AsyncIterable<LogEntry>;
