/** The summary of a topic's groups and queues, as older backups and mirrors store it. */
import type { QueueSettings } from '../../protocol/index.ts';

/** Positions of a consumer group in one topic. */
export interface SavedGroup {
  readonly name: string;
  /** The group never expires if this is absent. */
  readonly expiresAfterMs?: number;
  readonly positions: { readonly partition: number; readonly next: number; readonly note?: string }[];
}

export interface SavedQueue extends QueueSettings {
  /** The offset of each partition below which all records were settled. */
  readonly firstOffsets: readonly number[];
}

/** The dead jobs of a queue that have not been redriven. */
export interface SavedDeadJobs {
  readonly queue: string;
  /** The offsets of the jobs, by partition. */
  readonly offsets: readonly (readonly number[])[];
}

/** The summary of groups and queues that backup versions 1 to 4 store. */
export interface TopicState {
  /** The groups that have a position, if there are any. */
  readonly groups?: readonly SavedGroup[];
  /** The queues of the topic, if there are any. */
  readonly queues?: readonly SavedQueue[];
  /** If a queue is not listed here, all its dead letters count as dead jobs. */
  readonly deadJobs?: readonly SavedDeadJobs[];
}
