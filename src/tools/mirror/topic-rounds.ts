/**
 * What the rounds of state have achieved for one topic. An export takes full effect only when the copy has the records
 * that the source had at its end: until then, a delayed record that is missing from it may be in neither place.
 */
import { type ItemId, isQueueItem } from '../state/index.ts';
import { type Checkpoint, isReached } from './checkpoint.ts';
import type { FollowedPartition } from './followed-partition.ts';
import { HeldExports } from './held-export.ts';
import { HeldPositions, type RoundStart } from './held-positions.ts';
import { nameOf, type Report } from './state.ts';

/** Records that keep a copy from getting streams, because their keys belong to other partitions. */
export interface Misplaced {
  readonly partition: number;
  readonly before: number;
}

/** Trims that the source made before an export began. */
export interface HeldTrim {
  readonly earliest: readonly number[];
  readonly exportedAtMs: number;
  /** The topic's own tails after the export. A trim may rely on any earlier record, such as a snapshot. */
  readonly tails: readonly number[];
  /** The topics whose records the exported state relies on. */
  readonly dependencies: ReadonlySet<string>;
  /** Whether the export waits for the topic's own records. Older state may call a trimmed dead job open. */
  readonly isStateHeld?: boolean;
}

export class TopicRounds {
  completed: RoundStart;
  /** See Report. */
  related: readonly string[];
  /** Why the last round could not read all state. */
  problem: string | undefined;
  hasHadRound = false;
  /** Whether this mirror has turned job options on in the copy. */
  usesJobOptions = false;
  /** When the last export began that has read all parcels, known or not. */
  parcelsReadAtMs: number = Number.NEGATIVE_INFINITY;
  /** Whether the held items of any export are stored. */
  hasStoredExport = false;
  /** When the last export began that has read all queues, and whose held items are stored. */
  storedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The followed items as they were imported into the target, by name. */
  readonly imported: Map<string, string> = new Map();
  readonly held: HeldExports = new HeldExports();
  readonly positions: HeldPositions = new HeldPositions();
  #hasQueues = false;
  /**
   * The oldest checkpoint and the oldest trim are kept until they are due, so that a copy with a steady lag advances.
   */
  #checkpoint: Checkpoint | undefined;
  #trim: HeldTrim | undefined;
  #misplaced: Misplaced | undefined;

  constructor(stored: readonly ItemId[], known: Report | undefined) {
    this.completed = { stateAtMs: known?.stateAtMs };
    this.related = known?.related ?? [];
    this.noteItems(stored);
  }

  /**
   * With queues, even a trim that overtakes the copy waits for a round. A job that was dead-lettered and then trimmed
   * would otherwise be lost by a promotion: the stored state calls it open, and its record is gone.
   */
  get hasQueues(): boolean {
    return this.#hasQueues;
  }

  noteItems(items: readonly ItemId[]): void {
    this.#hasQueues ||= items.some(isQueueItem);
  }

  /**
   * Returns the checkpoint that the copy has reached: the latest one, or else the oldest one that was not reached yet.
   * An item that has come back since then does not count as vanished.
   */
  takeReached(latest: Checkpoint, partitions: readonly FollowedPartition[]): Checkpoint | undefined {
    const earlier = this.#checkpoint;
    const ends = partitions.map(({ recoverable }) => recoverable);
    if (isReached(latest, ends)) {
      this.#checkpoint = undefined;
      return latest;
    }
    if (earlier !== undefined && !isReached(earlier, ends)) return undefined;
    this.#checkpoint = latest;
    const gone = new Set(latest.vanished.map(nameOf));
    return earlier && { ...earlier, vanished: earlier.vanished.filter((item) => gone.has(nameOf(item))) };
  }

  /**
   * Limits trims to these records until the topic is adopted again. The source trimmed them before its switch to
   * streams, so that trim relies on none of the later records, which the copy takes only after its own switch.
   */
  trimMisplaced(misplaced: Misplaced): void {
    this.#misplaced = misplaced;
    this.#trim = undefined;
  }

  hasMisplaced(partitions: readonly FollowedPartition[]): boolean {
    return this.#misplaced !== undefined && partitions[this.#misplaced.partition]!.trimmedTo < this.#misplaced.before;
  }

  /** @param syncedAtMs Returns the time up to which another topic is copied. */
  releaseTrims(found: HeldTrim, partitions: readonly FollowedPartition[], syncedAtMs: (topic: string) => number): void {
    const latest = this.#misplaced === undefined ? found : limitedTo(this.#misplaced, found);
    const ends = partitions.map(({ next }) => next);
    const isDue = ({ exportedAtMs, dependencies, tails, isStateHeld }: HeldTrim): boolean =>
      (isStateHeld !== true || this.storedAtMs >= exportedAtMs) &&
      this.positions.limit({ stateAtMs: exportedAtMs }).stateAtMs === exportedAtMs &&
      isReached({ tails }, ends) &&
      [...dependencies].every((topic) => syncedAtMs(topic) >= exportedAtMs);
    const due = [latest, this.#trim].find((trim) => trim !== undefined && isDue(trim));
    if (due !== undefined || this.#trim === undefined) this.#trim = due === latest ? undefined : latest;
    for (const [at, earliest] of due?.earliest.entries() ?? []) partitions[at]!.releasedTrim = earliest;
  }
}

function limitedTo({ partition, before }: Misplaced, trim: HeldTrim): HeldTrim {
  const earliest = trim.earliest.map((offset, at) => (at === partition ? Math.min(offset, before) : 0));
  return { ...trim, earliest, tails: [] };
}
