/** The state of the work queues of a partition. Rows are replaced, never changed. */
import type { OffsetRange } from './offset-set.ts';

/** A record that was given to a worker and is not settled. */
export interface OpenRecord {
  /** A hash of its key; 0: none. */
  readonly share: number;
  /** How many workers began it. */
  readonly deliveries: number;
  /** How many of them were lost while they had it. */
  readonly losses: number;
  /** Log index of the entry that gave it to its last worker: the fencing token. */
  readonly grant: number;
  /** The worker that has it. */
  readonly worker: string | undefined;
  /** When it may be given out again, in ms since the epoch. */
  readonly dueMs: number;
  /** Why it goes to the dead letters; undefined: it does not. */
  readonly reason: string | undefined;
  /** It was a dead letter: its record is also there, if its own log has lost it. */
  readonly copy?: Copy | undefined;
}

/** A dead letter: the Raft group of its partition, and its offset there. */
export interface Copy {
  readonly group: number;
  readonly offset: number;
}

/** A dead letter of an earlier version, or of a backup. */
export interface Adopted {
  /** Of the job. */
  readonly offset: number;
  readonly timeMs: number;
  readonly deliveries: number;
  readonly share: number;
  readonly copy: Copy;
  readonly reason: string;
}

/** Records that a take asks for. A record with `share` or `after` is a range of its own. */
export interface WantedRange extends OffsetRange {
  readonly share: number;
  /** The record before it with the same key, which has to be settled; -1: none. */
  readonly after: number;
}

/** Records that were given out together. */
export interface GivenRange extends OffsetRange {
  readonly deliveries: number;
}

/**
 * The way of a queue's records into another partition's log, as the idempotent producer that it is there. At most one
 * batch of them is under way.
 */
export interface Route {
  readonly epoch: number;
  /** Of the first record that the other partition has not acknowledged. */
  readonly sequence: number;
  /** The records that are under way, in order. Undefined: all are acknowledged. */
  readonly lot: readonly OffsetRange[] | undefined;
  /** When the lot was made, or acknowledged, in ms since the epoch. */
  readonly sinceMs: number;
}

export type Settlement =
  | { readonly kind: 'ack' }
  /** To be given out again, not before this time. */
  | { readonly kind: 'retry'; readonly dueMs: number }
  /** To the dead letters. */
  | { readonly kind: 'reject'; readonly reason: string }
  /** The worker did not begin it. */
  | { readonly kind: 'return' }
  /** The same, and nobody gets it before this time. */
  | { readonly kind: 'postpone'; readonly dueMs: number }
  /** As postponed, with what it waits for. */
  | { readonly kind: 'wait'; readonly dueMs: number; readonly error: string; readonly worker: string }
  /** As `wait`, with the names of the answers that end the delay. From feature level 10 on. */
  | {
      readonly kind: 'await';
      readonly dueMs: number;
      readonly error: string;
      readonly worker: string;
      readonly names: readonly string[];
    }
  /** As a retry, with what people want to know. */
  | { readonly kind: 'fail'; readonly dueMs: number; readonly error: string; readonly worker: string }
  /** As a rejection, with the name of the worker. */
  | { readonly kind: 'refuse'; readonly reason: string; readonly worker: string };

export type QueueCommand =
  /** Begins a queue with the record at `next`. */
  | { readonly kind: 'open'; readonly queue: string; readonly next: number }
  | { readonly kind: 'close'; readonly queue: string }
  | {
      readonly kind: 'take';
      readonly queue: string;
      /** 32 hex digits. */
      readonly worker: string;
      /** Records of one share that may be held at a time; 0: any number. */
      readonly perShare: number;
      readonly ranges: readonly WantedRange[];
    }
  | {
      readonly kind: 'settle';
      readonly queue: string;
      readonly grant: number;
      readonly settlement: Settlement;
      readonly ranges: readonly OffsetRange[];
    }
  /** Records that are no work: given out and settled at once. */
  | { readonly kind: 'skip'; readonly queue: string; readonly ranges: readonly OffsetRange[] }
  /** The worker is gone: others get what it held. */
  | { readonly kind: 'lose'; readonly queue: string; readonly worker: string }
  /** These leave as one batch: records that were rejected, or never given out. */
  | ({ readonly kind: 'lot'; readonly ranges: readonly OffsetRange[] } & LotPlace)
  /** The other partition has them: they are settled. */
  | ({ readonly kind: 'relayed' } & LotPlace)
  /**
   * Ends a route. A lot that was under way leaves again, under the epoch given here or a later one. Epoch 0: the other
   * partition is gone, and needs none.
   */
  | ({ readonly kind: 'recall' } & Omit<LotPlace, 'sequence'>)
  // From feature level 7 on.
  /** The worker is gone, and had not begun these. */
  | { readonly kind: 'lost'; readonly queue: string; readonly worker: string; readonly ahead: readonly OffsetRange[] }
  /** As `relayed`: these are the dead letters of the lot, in its order. None: nobody knows where they are. */
  | ({ readonly kind: 'buried'; readonly copies: readonly OffsetRange[] } & LotPlace)
  /**
   * Dead jobs get workers again, in this queue or in another one of the topic. Postponed ones of this queue need not
   * wait any more.
   */
  | { readonly kind: 'reopen'; readonly queue: string; readonly to: string; readonly ranges: readonly OffsetRange[] }
  /** Dead letters that the state does not know yet. The last ones: it knows all from now on. */
  | {
      readonly kind: 'adopt';
      readonly queue: string;
      readonly isLast: boolean;
      readonly dead: readonly Adopted[];
    }
  /** The dead letters of these jobs are gone, if they are in that Raft group, before that offset. */
  | {
      readonly kind: 'forget';
      readonly queue: string;
      readonly group: number;
      readonly before: number;
      readonly ranges: readonly OffsetRange[];
    }
  /** Somebody works on the queue. */
  | { readonly kind: 'used'; readonly queue: string };

/** Where a lot goes, and what it is called there. */
export interface LotPlace {
  readonly queue: string;
  /** The Raft group of the other partition. */
  readonly target: number;
  readonly epoch: number;
  readonly sequence: number;
}

export type QueueOutcome =
  | { readonly kind: 'done' }
  | { readonly kind: 'not-found' }
  /** A lot that does not follow the one before, or with records that do not leave. */
  | { readonly kind: 'refused' }
  /** The worker has these now. */
  | { readonly kind: 'given'; readonly ranges: readonly GivenRange[] }
  /** So many. */
  | { readonly kind: 'changed'; readonly jobs: number }
  /** These are open under another grant. */
  | { readonly kind: 'settled'; readonly notHeld: readonly OffsetRange[] };
