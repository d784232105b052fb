/** What can be appended to the log of a leader, and the outcomes. */
import type { ProducerTuple } from '../../../storage/index.ts';
import type { BatchHeader, LogError, PartlyKnown } from '../../protocol/index.ts';
import type { StreamRefusal, WantedVersion } from '../streams/append-check.ts';
import type { Misplaced } from '../streams/stream-place.ts';

export type AppendRefusal =
  | { readonly kind: 'not-leader' }
  | { readonly kind: 'overloaded' }
  /** The disk is full, or those of so many other replicas that nothing would be committed. */
  | { readonly kind: 'full'; readonly isMajority?: boolean }
  | { readonly kind: 'fenced'; readonly epoch: number }
  | { readonly kind: 'gap'; readonly expected: number }
  /** The log does not end where the batch begins, which is copied with its offsets. */
  | { readonly kind: 'not-next'; readonly tail: number }
  /** A part of it had to be cut off, and its records cannot be read. */
  | { readonly kind: 'malformed'; readonly error: LogError }
  /** `isPartlyKnown`: only the new part of a partly repeated batch was refused. Its first records are in the log. */
  | ((StreamRefusal | Misplaced) & { readonly isPartlyKnown?: boolean })
  /** The versions of streams are not known yet. */
  | { readonly kind: 'not-indexed' }
  /** This node accepted it and then lost the leadership or the entry. Another leader may still commit it. */
  | { readonly kind: 'unknown' };

export interface Appended {
  readonly kind: 'appended';
  /** Of the first record. Undefined: not remembered, or the records are not contiguous. */
  readonly baseOffset: number | undefined;
  /** Of the entry with the last record, like term and time. */
  readonly index: number;
  readonly term: number;
  readonly appendTimeMs: number;
  /** The whole batch was in the log already. */
  readonly isDuplicate: boolean;
  /** Of a duplicate: the sequence number that its producer uses next. */
  readonly nextSequence?: number | undefined;
  /** Only a part of it was in the log already. */
  readonly partly?: PartlyKnown | undefined;
  /** For a command: the result of the state machine. */
  readonly result?: unknown;
}

export type AppendOutcome = Appended | AppendRefusal;

export interface QueuedBatch {
  readonly kind: 'batch';
  /** Owned by the queue: base offset and leader epoch are written into it. */
  readonly batch: Uint8Array;
  readonly header: BatchHeader;
  readonly producer: ProducerTuple | undefined;
  /** The append is void unless its stream has this version. */
  readonly ifVersion?: WantedVersion | undefined;
  /** Its records may lie in another partition than their streams do. */
  readonly isAnywhere?: boolean | undefined;
  /** It is copied: the append is void unless its base offset is the next one. */
  readonly isCopy?: boolean | undefined;
  /** Unless the log has the batch already, an entry that fences the producer's epoch is appended in its place. */
  readonly isFence?: boolean | undefined;
  readonly settle: (outcome: AppendOutcome) => void;
}

/** What waits to be proposed. `settle` is called exactly once. */
export type QueuedAppend =
  | QueuedBatch
  | {
      readonly kind: 'control';
      readonly payload: Uint8Array;
      /** The epoch that a fence entry starts. */
      readonly producer?: ProducerTuple;
      /** It frees disk space, so it is accepted even while producers are refused on a full disk. */
      readonly isFreeing: boolean;
      readonly settle: (outcome: AppendOutcome) => void;
    };

/** A command for the partition's state machine. Those of one turn share an entry. */
export interface QueuedCommand {
  readonly kind: 'command';
  readonly command: Uint8Array;
  /** See QueuedAppend. */
  readonly isFreeing: boolean;
  readonly settle: (outcome: AppendOutcome) => void;
}
