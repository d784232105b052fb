/**
 * Saves where a group starts in its partitions. A start such as 'latest' moves on, so after a crash the next consumer
 * would skip records. A group without a position also counts as new, and would not learn of missed deletions.
 *
 * Invariant: a partition delivers no record until the group has a position in it. The save includes the consumer's
 * other new partitions, unless their starts stay unknown for START_MS.
 */
import type { Timers } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import { orAfter } from '../../base/waits.ts';
import type { OwnedPartition } from './owned-partition.ts';

export interface FirstSaveParts {
  readonly timers: Timers;
  readonly owned: ReadonlyMap<number, OwnedPartition>;
  /** Saves the positions of the handled records, and never rejects. */
  save(): Promise<void>;
  waitFor(isReached: () => boolean): Promise<void>;
  onChange(): void;
}

/** How long a save waits for the nodes to resolve the starts of partitions. */
export const START_MS = 2_000;
/** The pause after a save that has failed. */
const RETRY_MS = 250;

export class FirstSave {
  readonly #parts: FirstSaveParts;
  #isSaving = false;

  constructor(parts: FirstSaveParts) {
    this.#parts = parts;
  }

  /** Whether the partition still lacks a position. If its start is known, this begins the save. */
  holds(owned: OwnedPartition | undefined): boolean {
    if (owned === undefined || !lacksPosition(owned)) return false;
    if (!this.#isSaving && isSavable(owned)) void this.#save();
    return true;
  }

  async #save(): Promise<void> {
    const { timers, owned, save, waitFor, onChange } = this.#parts;
    this.#isSaving = true;
    const areKnown = (): boolean => ![...owned.values()].some((one) => lacksPosition(one) && one.isStarting);
    if (!areKnown()) await orAfter(timers, START_MS, waitFor(areKnown), undefined);
    const due = [...owned.values()].filter(isSavable);
    if (due.length > 0) await save();
    if (due.some(isSavable)) await sleep(timers, RETRY_MS);
    this.#isSaving = false;
    for (const one of owned.values()) this.holds(one);
    onChange();
  }
}

/** A position that is saved before the start time would make the next consumer start too early. */
function lacksPosition({ saved, reader }: OwnedPartition): boolean {
  return saved === undefined && !reader.isEarly;
}

/** A partition that closes has its own last save. */
function isSavable(owned: OwnedPartition): boolean {
  return lacksPosition(owned) && owned.handled !== undefined && !owned.isClosing && !owned.signal.aborted;
}
