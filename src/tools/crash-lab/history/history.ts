/**
 * The history of a run: calls of clients and their results, in the order in which one observer saw them. A file has one
 * JSON object per line, so any process can write a history for the checker (checker.ts).
 *
 * The order is real time: a call that ended before another one began was over by then. To merge the files of several
 * observers, sort by a shared clock and put beginnings before ends at equal times. A call without a result has an
 * unknown outcome.
 */
export type Outcome = 'none' | 'unknown';
export type Level = 'any' | 'atLeast' | 'linearizable' | 'lease';

/** Producer id, epoch, and sequence of the first record. */
export interface Producer {
  readonly id: string;
  readonly epoch: number;
  readonly sequence: number;
}

/** A record in a response. */
export interface Sighting {
  readonly offset: number;
  /** The value as it was appended, which is unique among all records of the partition. */
  readonly value: string;
  /** Append time, ms. */
  readonly time?: number;
  readonly term?: number;
  /** The checksum in the value does not match. */
  readonly isDamaged?: boolean;
}

/** The start of a call. `partition` is unique: a topic that is created again has another name here. */
export type Call =
  | {
      readonly kind: 'append';
      readonly client: string;
      readonly partition: string;
      /** One batch. A call with the same values is another attempt at it. */
      readonly values: readonly string[];
      readonly producer?: Producer;
      /** The key of each value, and the values that are tombstones, if the partition is compacted. */
      readonly keys?: readonly string[];
      readonly tombstones?: readonly string[];
      /** The position among this client's batches, if the client promises that order. */
      readonly order?: number;
    }
  | {
      readonly kind: 'read';
      readonly client: string;
      readonly partition: string;
      /** 'next': where this client's last read ended, so no record may be skipped or repeated. */
      readonly from: number | 'next' | 'earliest' | 'latest';
      readonly level: Level;
      /** At level atLeast, the replica must have applied all records before this offset. */
      readonly atLeast?: number;
    }
  | { readonly kind: 'tail'; readonly client: string; readonly partition: string; readonly level: Level }
  | { readonly kind: 'trim'; readonly client: string; readonly partition: string; readonly before: number }
  | { readonly kind: 'create' | 'delete'; readonly client: string; readonly partition: string };

/** The end of a call. */
export type Answer =
  | {
      readonly kind: 'acked';
      /** The offset is null for a duplicate whose offset is no longer remembered. */
      readonly offset: number | null;
      readonly time?: number;
      readonly term?: number;
    }
  | {
      readonly kind: 'records';
      readonly from: number;
      /** The offset after the last record; `from` without records. */
      readonly next: number;
      /** Log start and tail, which subscriptions do not return. */
      readonly earliest?: number;
      readonly tail?: number;
      readonly records: readonly Sighting[];
      readonly node?: string;
    }
  /** The requested offset is below the log start. */
  | { readonly kind: 'trimmed'; readonly earliest: number }
  | { readonly kind: 'tailIs'; readonly earliest: number; readonly tail: number }
  | { readonly kind: 'done' }
  | { readonly kind: 'failed'; readonly outcome: Outcome; readonly code?: string };

/** Other facts about the run. */
export type Note =
  /** The partition has retention by size or age. */
  | { readonly kind: 'retention'; readonly partition: string }
  /** The partition is compacted. `dropsTombstones`: tombstones can be removed during the history. */
  | { readonly kind: 'compacted'; readonly partition: string; readonly dropsTombstones: boolean }
  /**
   * A replica of a compacted partition restarted while it was catching up. Its log ends at `logEnd`, and may lack
   * records whose replacements are below `targetTail`.
   */
  | {
      readonly kind: 'catchUpInterrupted';
      readonly partition: string;
      readonly node: string;
      readonly logEnd: number;
      readonly targetTail: number;
    }
  /** All faults have ended, and the cluster had enough time to recover. */
  | { readonly kind: 'healed' }
  /** After healing, this client had enough time to read up to the tail. */
  | { readonly kind: 'drained'; readonly client: string; readonly partition: string }
  /** All that one replica holds at the end. */
  | {
      readonly kind: 'replica';
      readonly partition: string;
      readonly node: string;
      readonly earliest: number;
      readonly tail: number;
      readonly records: readonly Sighting[];
      /** Chain checksum after the record at each of these offsets. */
      readonly chain?: readonly { readonly offset: number; readonly sum: string }[];
    };

export type HistoryEvent = (Call & { readonly op: number }) | (Answer & { readonly op: number }) | Note;

const CALLS: ReadonlySet<string> = new Set(['append', 'read', 'tail', 'trim', 'create', 'delete']);

export function isCall(event: HistoryEvent): event is Call & { readonly op: number } {
  return CALLS.has(event.kind);
}
