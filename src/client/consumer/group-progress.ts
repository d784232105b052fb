/**
 * How far a group has come in each partition, as one member knows it, for the added partitions that wait: see
 * growth-gate.ts. The members exchange their progress with their heartbeats, but only while one waits for another.
 *
 * Invariant: a member reports only records that a crash would not repeat. A repeated record would be handled after the
 * newer records of its key. With `saveMs: false`, the application answers for that, because it stores the positions.
 */
import { assert, type GrowthWait, type PartitionProgress } from '../../protocol/index.ts';
import type { EarlierProgress } from './growth-gate.ts';
import type { OwnedPartition } from './owned-partition.ts';

export interface GroupProgressParts {
  readonly owned: ReadonlyMap<number, OwnedPartition>;
  readonly savesAutomatically: boolean;
  /** Saves the positions of the handled records, and never rejects. */
  save(): Promise<void>;
  waitOf(partition: number): GrowthWait | undefined;
}

export class GroupProgress {
  readonly #parts: GroupProgressParts;
  /** The progress of the other members, by partition. Undefined unless a member waits for another one. */
  #others: ReadonlyMap<number, PartitionProgress> | undefined;
  #isSaving = false;

  constructor(parts: GroupProgressParts) {
    this.#parts = parts;
  }

  of(partition: number): EarlierProgress {
    const owned = this.#parts.owned.get(partition);
    if (owned === undefined) return { ...this.#others?.get(partition), isRemote: true };
    // One save covers all partitions that stay, so a crash repeats the waiting partition too.
    return { handled: owned.isReady && !owned.isLeaving ? owned.handled : this.#durablyHandled(owned) };
  }

  /** Undefined unless this member reads the partition, and keeps it. */
  handledHere(partition: number): number | undefined {
    const owned = this.#parts.owned.get(partition);
    if (owned?.isReady !== true || owned.isLeaving) return undefined;
    // Before its start time, a reader passes over every record, although it has no position to save.
    return owned.reader.isEarly ? owned.reader.position : owned.handled;
  }

  /** The rows for the next heartbeat. */
  report(): readonly PartitionProgress[] {
    return [...this.#parts.owned.values()].flatMap((owned) => {
      const { partition } = owned;
      const waitsFor = this.#parts.waitOf(partition);
      if (waitsFor === undefined && this.#others === undefined) return [];
      const handled = this.#durablyHandled(owned);
      assert(!this.#parts.savesAutomatically || (handled ?? 0) <= (owned.saved ?? 0), 'reported records are saved');
      return [{ partition, handled, waitsFor }];
    });
  }

  /** While a member waits, each heartbeat causes a save, so that a long `saveMs` does not prolong the wait. */
  onRelayed(others: readonly PartitionProgress[] | undefined): void {
    this.#others = others && new Map(others.map((row) => [row.partition, row]));
    if (others === undefined || !this.#parts.savesAutomatically || this.#isSaving) return;
    this.#isSaving = true;
    void this.#parts.save().finally(() => {
      this.#isSaving = false;
    });
  }

  /** Forgets the progress of the other members, which may be rewinding or taking over. */
  forgetOthers(): void {
    this.#others &&= new Map();
  }

  #durablyHandled({ isReady, handled, saved = 0 }: OwnedPartition): number | undefined {
    if (!isReady || handled === undefined) return undefined;
    return this.#parts.savesAutomatically ? Math.min(handled, saved) : handled;
  }
}
