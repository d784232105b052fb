/** The point that the records of a copy must reach before an export takes full effect. */
import type { ItemId } from '../state/index.ts';
import type { FollowedPartition } from './followed-partition.ts';

/** The end of an export. */
export interface Checkpoint {
  readonly startedAtMs: number;
  /** The last request for a round that was made before the export began. */
  readonly request: number | undefined;
  /** The tails of the source after the export. */
  readonly tails: readonly number[];
  /** The stored items that the source no longer had. */
  readonly vanished: readonly ItemId[];
  /** The tails of the topic's steps before the export. The map is empty if the queues could not be read. */
  readonly stepTails: ReadonlyMap<FollowedPartition, number>;
  /** Whether every queue could be read in every partition. */
  readonly hasAllQueues: boolean;
  /** Whether all state could be read, and the copy had the settings of its source. */
  readonly isComplete: boolean;
  /**
   * The topic has steps, and may lack the history of jobs that had finished before the export. The state carries that
   * history only until the next export replaces it, which is enough for a switch, but not for the recovery point.
   */
  readonly mayLackHistory?: boolean;
}

export function isReached({ tails }: Pick<Checkpoint, 'tails'>, ends: readonly (number | undefined)[]): boolean {
  return tails.every((tail, at) => (ends[at] ?? -1) >= tail);
}
