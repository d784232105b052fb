/** What the state machine of records for later holds, and the commands that change it. */

/** The place of waiting records in the order in which one target gets them: by due time, then by id. */
export interface Due {
  readonly dueMs: number;
  /** The offset that they got first in the log of `.later`. */
  readonly id: number;
}

/** What is under way to a target, as one batch. */
export interface Lot {
  /** Their offsets in the log of `.later`, in due order. */
  readonly places: readonly number[];
  /** How many records that makes there. */
  readonly records: number;
  readonly last: Due;
}

/** Everything with an id below `before` that is due at or before `last` was sent, or dropped. */
export interface Sent {
  readonly before: number;
  readonly last: Due;
}

/** One for each target. */
export interface Way {
  /** Of the producer that appends there. */
  readonly epoch: number;
  readonly sequence: number;
  /** The last change. */
  readonly sinceMs: number;
  /** `before`: as in Sent, of what it will be. */
  readonly lot?: (Lot & Pick<Sent, 'before'>) | undefined;
  /** `before` is infinite, except in those from before the clock went back. */
  readonly sent: readonly Sent[];
}

/** A choice among what waits. */
interface Choice {
  /** How often the clock had gone back: what was chosen before another time is void. */
  readonly rewinds: number;
}

interface LotPlace {
  /** The Raft group of the target. */
  readonly target: number;
  readonly epoch: number;
  readonly sequence: number;
}

export type LaterCommand =
  /** These leave as one batch. */
  | ({ readonly kind: 'lot' } & LotPlace & Lot & Choice)
  /** The target has them. */
  | ({ readonly kind: 'relayed' } & LotPlace)
  /** The target has surely none of them: they wait again, to leave under the epoch given here. */
  | { readonly kind: 'recall'; readonly target: number; readonly epoch: number }
  /** What is left up to this place will never be sent. */
  | ({ readonly kind: 'drop'; readonly target: number } & Due & Choice)
  /** The target was deleted. */
  | { readonly kind: 'forget'; readonly target: number }
  /** Nothing is left in the minutes before this one. */
  | { readonly kind: 'pass'; readonly minute: number }
  /** The clock went back, or is new: records with ids from `before` on can be due earlier than what was sent. */
  | { readonly kind: 'rewind'; readonly before: number; readonly minute: number };

/** Whether the command was carried out. False: an earlier leader had decided otherwise. */
export type LaterOutcome = boolean;
