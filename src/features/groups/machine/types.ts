/** The state of the coordinator: consumer groups, their positions, and locks. Every value is replaced, never
 *  changed. */

export interface SavedPosition {
  /** The offset to read next. */
  readonly next: number;
  /** Of the record before it; 0: unknown. */
  readonly term: number;
  readonly note: string;
  readonly savedAtMs: number;
}

export interface PartitionKey {
  readonly topicId: number;
  readonly partition: number;
}

/** A partition of a topic as a group sees it. */
export interface GroupPartition extends PartitionKey {
  /** The consumer that reads it. */
  readonly owner: string | undefined;
  /** Log index of the entry that made it the owner. Commands of one entry share an index, and none is answered before
   *  all are applied: two owners never see the same grant. */
  readonly grant: number;
  /** The consumer that shall have it. While another one is the owner, that one is to release it. */
  readonly wanted: string | undefined;
  readonly position: SavedPosition | undefined;
}

export interface GroupConsumer {
  readonly id: string;
  /** Names the consumer over restarts; empty: none. */
  readonly instance: string;
  /** Wall clock of the consumer when it was started. Of two with one instance, the later one stays: a request of the
   *  earlier one can arrive after it was replaced. */
  readonly startedAtMs: number;
  /** Ids of the topics that it reads. */
  readonly topics: readonly number[];
  readonly sessionMs: number;
  readonly revokeMs: number;
  /** Log index of the last change of what it owns, or has to release. */
  readonly changed: number;
}

export interface GroupExpiry {
  /** The group is deleted when it was not used for so long. */
  readonly afterMs: number;
  /** When a consumer left it, or a position was saved, for the last time. */
  readonly usedAtMs: number;
}

/**
 * A group divides partitions among its consumers. A lock is a group with one thing to divide, LOCK: the first consumer
 * in line owns it.
 */
export interface Group {
  readonly name: string;
  readonly isLock: boolean;
  /** Log index of the last change of its consumers, or of what they read. */
  readonly epoch: number;
  /** In the order in which they joined. */
  readonly consumers: ReadonlyMap<string, GroupConsumer>;
  /** By topic id, then by partition. */
  readonly topics: ReadonlyMap<number, ReadonlyMap<number, GroupPartition>>;
  /** Undefined: it stays until it is deleted. */
  readonly expiry: GroupExpiry | undefined;
}

/** Of the commands for groups that expire. */
export const GROUP_EXPIRY_LEVEL = 8;

/** No topic has this id. */
export const LOCK: { readonly topicId: 0; readonly partition: 0 } = { topicId: 0, partition: 0 };

/** Every partition that the group has an owner or a position for. */
export function rowsOf({ topics }: Group): readonly GroupPartition[] {
  const all: GroupPartition[] = [];
  // A generator, or flatMap(), would take five times as long for the 100,000 rows of a snapshot.
  for (const rows of topics.values()) for (const row of rows.values()) all.push(row);
  return all;
}

export function rowOf({ topics }: Group, { topicId, partition }: PartitionKey): GroupPartition | undefined {
  return topics.get(topicId)?.get(partition);
}

export interface PositionSave extends PartitionKey {
  readonly next: number;
  readonly term: number;
  readonly note: string;
  /** Of the consumer that saves; 0 without one. */
  readonly grant: number;
  /** The save happens only if the position is this one; null: only if there is none. Undefined: no condition. */
  readonly ifWas: number | null | undefined;
}

export type CoordinatorCommand =
  /** Adds a consumer, or changes what it reads. It replaces an earlier one with the same instance. */
  | ({ readonly kind: 'join'; readonly group: string; readonly isLock: boolean } & Omit<GroupConsumer, 'changed'>)
  | { readonly kind: 'remove'; readonly group: string; readonly consumers: readonly string[] }
  /** Who is to have which partition; those that are not named are for none. Void if the epoch is another one. */
  | {
      readonly kind: 'assign';
      readonly group: string;
      readonly epoch: number;
      readonly rows: readonly (PartitionKey & { readonly consumer: string })[];
    }
  | {
      readonly kind: 'release';
      readonly group: string;
      readonly consumer: string;
      readonly rows: readonly (PartitionKey & { readonly grant: number })[];
    }
  /** All rows or none. An empty consumer is none. */
  | {
      readonly kind: 'save';
      readonly group: string;
      readonly consumer: string;
      readonly rows: readonly PositionSave[];
    }
  | { readonly kind: 'delete-group'; readonly group: string }
  /** These topics were deleted. */
  | { readonly kind: 'forget-topics'; readonly topicIds: readonly number[] }
  /** 0: it does not expire. */
  | { readonly kind: 'set-expiry'; readonly group: string; readonly afterMs: number }
  /** Deletes those that nobody has used since then. */
  | { readonly kind: 'expire'; readonly groups: readonly { readonly name: string; readonly usedAtMs: number }[] };

export type CoordinatorOutcome =
  | { readonly kind: 'done' }
  /** The consumers are others by now. */
  | { readonly kind: 'stale' }
  | { readonly kind: 'wrong-kind' }
  | { readonly kind: 'not-found' }
  /** A later consumer has the instance. */
  | { readonly kind: 'replaced'; readonly by: string }
  /** The partition, or the group, has an owner. */
  | { readonly kind: 'in-use' }
  | { readonly kind: 'fenced'; readonly at: PartitionKey; readonly owner: string | undefined }
  | { readonly kind: 'moved'; readonly at: PartitionKey; readonly next: number | undefined };
