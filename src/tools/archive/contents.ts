/**
 * What the store of one cluster holds, judged without that cluster. The list of objects is in the cluster's logs, so
 * the objects found here also include orphans, and trimmed objects that no sweep has deleted yet.
 */
import {
  type ObjectHead,
  type ObjectIndex,
  type ObjectKey,
  type ObjectOwner,
  parseName,
  readIndex,
  readTrailer,
} from '../../../storage/archive/index.ts';
import { isStorageError } from '../../../storage/index.ts';
import { mapBounded } from '../../base/map-bounded.ts';
import { type Store, type StoredObject, StoreError } from '../../base/store.ts';

export type FoundObject = StoredObject & ObjectOwner & ObjectKey;

export interface ListedPartition extends ObjectOwner {
  /** The lowest and the highest offsets of the objects. There may be gaps between them. */
  readonly firstOffset: number;
  readonly nextOffset: number;
  /** In the order of their first offsets. */
  readonly objects: readonly FoundObject[];
}

export interface FoundPartition extends ListedPartition {
  /** The topic's name and the partition's number. Undefined if the index of every object is damaged. */
  readonly head: ObjectHead | undefined;
}

export interface OffsetRange {
  readonly firstOffset: number;
  readonly nextOffset: number;
}

/** Lists the store, and reads one index per partition. @throws StoreError */
export async function findPartitions(store: Store): Promise<readonly FoundPartition[]> {
  return await withHeads(store, await listPartitions(store));
}

/** Reads no object. @throws StoreError */
export async function listPartitions(store: Store): Promise<readonly ListedPartition[]> {
  const found: FoundObject[] = [];
  for await (const stored of store.list()) {
    const key = parseName(stored.name);
    if (key !== undefined) found.push({ ...stored, ...key });
  }
  const groups = Map.groupBy(found, ({ groupId, topicId }) => `${groupId} ${topicId}`);
  return Array.from(groups.values(), (objects) => {
    const { groupId, topicId, firstOffset } = objects[0]!;
    const nextOffset = objects.reduce((max, object) => Math.max(max, object.nextOffset), 0);
    return { groupId, topicId, firstOffset, nextOffset, objects };
  });
}

/** Reads one index per partition. @throws StoreError; StorageError UNSUPPORTED */
export function withHeads(store: Store, listed: readonly ListedPartition[]): Promise<readonly FoundPartition[]> {
  return mapBounded(listed, async (partition) => ({ ...partition, head: await headOf(store, partition.objects) }));
}

async function headOf(store: Store, objects: readonly FoundObject[]): Promise<ObjectHead | undefined> {
  for (const object of objects.toReversed()) {
    const index = await indexOf(store, object).catch(unlessLost);
    if (index !== undefined) return index.head;
  }
  return undefined;
}

/** The offsets between the first and the last object that no object has. */
export function gapsIn(objects: readonly FoundObject[]): readonly OffsetRange[] {
  const nextOffset = objects.reduce((max, object) => Math.max(max, object.nextOffset), 0);
  return gapsOf({ firstOffset: objects[0]?.firstOffset ?? 0, nextOffset }, objects);
}

/** The offsets of a range that no object has. @param objects In the order of their first offsets. */
export function gapsOf(range: OffsetRange, objects: readonly OffsetRange[]): readonly OffsetRange[] {
  const gaps: OffsetRange[] = [];
  let end = range.firstOffset;
  for (const { firstOffset, nextOffset } of objects) {
    if (firstOffset >= range.nextOffset) break;
    if (firstOffset > end) gaps.push({ firstOffset: end, nextOffset: firstOffset });
    end = Math.max(end, nextOffset);
  }
  return end < range.nextOffset ? [...gaps, { firstOffset: end, nextOffset: range.nextOffset }] : gaps;
}

/**
 * One bad response does not prove that an object is lost, so a second read decides.
 * @throws StorageError CORRUPT or UNSUPPORTED, StoreError
 */
export async function indexOf(store: Store, { name, bytes }: FoundObject): Promise<ObjectIndex> {
  const read = async (): Promise<ObjectIndex> => await readIndex(store, name, await readTrailer(store, name, bytes));
  return (await read().catch(unlessLost)) ?? (await read());
}

/** Whether an error says that an object is damaged, or was deleted after the listing. */
export function isLost(error: unknown): error is Error {
  return isStorageError(error, 'CORRUPT') || (error instanceof StoreError && error.kind === 'missing');
}

/** A rejection handler that rethrows any other error. */
export function unlessLost(error: unknown): undefined {
  if (!isLost(error)) throw error;
  return undefined;
}
