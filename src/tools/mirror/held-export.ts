/**
 * Holds back queue state that does not list its dead jobs. It counts such a job as settled, so only the dead letter
 * lets a promotion find the job. The state is therefore stored after the copy of the dead-letter topic has reached the
 * tails that its source had after the export. A mirror that dies before that leaves older state, which repeats the job.
 *
 * State that has stopped waiting is marked before it is stored, and the mark is deleted after complete state has
 * replaced it. So whenever the mirror dies, a promotion that may skip a job warns of it.
 */
import { type ItemId, isQueueItem, type StateItem } from '../state/index.ts';
import type { Checkpoint } from './checkpoint.ts';
import { type LetterTails, nameOf } from './state.ts';

/** The part of one topic's export that is not stored yet. */
export interface HeldExport {
  readonly items: readonly StateItem[];
  /** The tails that the items wait for; undefined if some could not be read. */
  readonly letters: readonly LetterTails[] | undefined;
  /** The part of `letters` that is in the topic itself. The items never stop waiting for it. */
  readonly own?: readonly LetterTails[] | undefined;
  readonly checkpoint: Checkpoint | undefined;
}

/** What a round knows about the dead-letter topics that an export waits for. */
export interface LetterCopies {
  /** Whether one of them is stopped, or cannot be read or written. */
  readonly isFailing: boolean;
  hasReached(letters: LetterTails): boolean;
}

/** State stops waiting for a dead-letter topic that has failed, and blocked it, in this many consecutive rounds. */
export const FAILED_ROUNDS_MAX = 30;

/** Describes the risk of state that has stopped waiting, for the status and for a promotion. */
export function skipWarning(letters: string): string {
  return `A promotion may skip dead jobs, because topic "${letters}" with their dead letters is not completely copied.`;
}

export class HeldExports {
  /** The oldest export is kept until it is due, so that the state advances while the dead letters lag steadily. */
  #oldest: HeldExport | undefined;
  #failedRounds = 0;

  /** The items that wait from an earlier round. No newer queue item may be stored before them. */
  get items(): readonly StateItem[] {
    return this.#oldest?.items ?? [];
  }

  get hasGivenUp(): boolean {
    return this.#failedRounds > FAILED_ROUNDS_MAX;
  }

  /**
   * Returns the export that may be stored now: the latest one, or else the oldest one.
   * @param vanished The stored items that the latest export lacks.
   */
  takeDue(latest: HeldExport, vanished: readonly ItemId[], copies: LetterCopies): HeldExport | undefined {
    const areReached = (tails: HeldExport['letters']): boolean => tails?.every(copies.hasReached) === true;
    const advances = areReached(latest.letters) || areReached(this.#oldest?.letters);
    this.#failedRounds = copies.isFailing && !advances ? this.#failedRounds + 1 : 0;
    const due = this.#takeReached(latest, areReached);
    if (due === undefined) return undefined;
    // State without its dead letters does not advance the recovery point.
    const marked = this.hasGivenUp ? amended(due, () => ({ isComplete: false })) : due;
    if (due === latest) return marked;
    // Items of other features are not held, so one that has come back is already stored.
    const gone = new Set(vanished.map(nameOf));
    const isGone = (id: ItemId): boolean => isQueueItem(id) || gone.has(nameOf(id));
    return amended(marked, (checkpoint) => ({ vanished: checkpoint.vanished.filter(isGone) }));
  }

  #takeReached(latest: HeldExport, areReached: (tails: HeldExport['letters']) => boolean): HeldExport | undefined {
    const awaitedBy = (held?: HeldExport): HeldExport['letters'] => (this.hasGivenUp ? held?.own : held?.letters);
    if (areReached(awaitedBy(latest))) {
      this.#oldest = undefined;
      return latest;
    }
    // An export whose tails are unknown would never be due.
    const oldest = awaitedBy(this.#oldest) === undefined ? undefined : this.#oldest;
    if (oldest !== undefined && !areReached(awaitedBy(oldest))) return undefined;
    this.#oldest = awaitedBy(latest) === undefined ? undefined : latest;
    return oldest;
  }
}

function amended(held: HeldExport, change: (checkpoint: Checkpoint) => Partial<Checkpoint>): HeldExport {
  return { ...held, checkpoint: held.checkpoint && { ...held.checkpoint, ...change(held.checkpoint) } };
}
