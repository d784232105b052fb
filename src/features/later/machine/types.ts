/** The replicated state of one partition of `.later`, and the commands that change it. */

/** The position of a delayed batch in the delivery order of its target: by due time, then by id. */
export interface Due {
  readonly dueMs: number;
  /** The offset at which the batch was first appended to `.later`. */
  readonly id: number;
}

/** The delayed batches that are sent to a target in one append. */
export interface InFlightBatch {
  /** Their offsets in `.later`, in due order. */
  readonly offsets: readonly number[];
  /** The number of records that they append to the target. */
  readonly records: number;
  /** The position to which their delivery advances the watermark. */
  readonly last: Due;
}

/** Every batch with an id below `before` that is due at or before `last` was delivered or dropped. */
export interface Watermark {
  /** The id limit. It is infinite unless the clock has gone back since the watermark was set. */
  readonly before: number;
  readonly last: Due;
}

/** The progress of the delivery to one target. */
export interface DeliveryState {
  /** The epoch and the next sequence of the producer that appends to the target. */
  readonly epoch: number;
  readonly sequence: number;
  /** The time of the last change. */
  readonly sinceMs: number;
  /** The batch in flight, which becomes a watermark when it is delivered. */
  readonly inFlight?: (InFlightBatch & Watermark) | undefined;
  readonly watermarks: readonly Watermark[];
}

interface Selection {
  /** How often the clock had gone back when the batches were chosen. The command is refused after a further rewind. */
  readonly rewinds: number;
}

interface BatchId {
  /** The Raft group of the target. */
  readonly target: number;
  readonly epoch: number;
  readonly sequence: number;
}

export type LaterCommand =
  /** These batches are now in flight. */
  | ({ readonly kind: 'begin-batch' } & BatchId & InFlightBatch & Selection)
  /** The target has appended the batch in flight. */
  | ({ readonly kind: 'delivered' } & BatchId)
  /** The batch in flight is known not to have arrived. Its records are pending again, and are sent in this epoch. */
  | { readonly kind: 'abort'; readonly target: number; readonly epoch: number }
  /** The batches up to this position are never sent. */
  | ({ readonly kind: 'drop'; readonly target: number } & Due & Selection)
  /** The target was deleted. */
  | { readonly kind: 'forget'; readonly target: number }
  /** All buckets before this one are empty. */
  | { readonly kind: 'advance'; readonly bucket: number }
  /** The clock went back, or is read for the first time: ids from `before` on may be due before the watermarks. */
  | { readonly kind: 'rewind'; readonly before: number; readonly bucket: number };

/** Whether the command took effect. False: an earlier leader had decided otherwise. */
export type LaterOutcome = boolean;
