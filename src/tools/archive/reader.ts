/**
 * Reads the records of a partition from its objects.
 *
 * Invariant: the batches are in the order of their offsets, without a gap or a repetition, and their append times never
 * decrease. Objects may overlap, because a leader can die between an upload and its row. Such objects have the same
 * records, unless a rollback or an accepted loss has given up the history of one of them. That object is the older one.
 */
import assert from 'node:assert/strict';
import { allBlocks, damaged, entriesIn, INLINE_CODER, readTrailer } from '../../../storage/archive/index.ts';
import type { Store } from '../../base/store.ts';
import { plainOf } from '../../partition/index.ts';
import { type FoundObject, type FoundPartition, indexOf, isLost, unlessLost } from './contents.ts';

export interface ArchivedBatch {
  /** The record batch, expanded if it was compressed. It has no bytes if all its records were removed. */
  readonly batch: Uint8Array;
  /** The first requested offset. The batch itself may begin earlier: pass this to decodeRecords(). */
  readonly firstOffset: number;
  readonly nextOffset: number;
  readonly appendTimeMs: number;
  readonly term: number;
}

/** No intact object has some of the requested offsets. */
export class ArchiveGap extends Error {
  override readonly name = 'ArchiveGap';
}

/**
 * Yields the batches with the offsets from `from` up to `to`. The last batch may end after `to`.
 * @throws ArchiveGap after all batches before the gap; StoreError; StorageError UNSUPPORTED
 */
export async function* batchesOf(
  store: Store,
  partition: FoundPartition,
  from: number = partition.firstOffset,
  to: number = partition.nextOffset,
): AsyncGenerator<ArchivedBatch> {
  const { objects } = partition;
  let holding: FoundObject[] = [];
  let [next, appendTimeMs] = [from, 0];
  for (let at = 0; next < to;) {
    for (; at < objects.length && objects[at]!.firstOffset <= next; at++) holding.push(objects[at]!);
    holding = holding.filter(({ nextOffset }) => nextOffset > next);
    const start = next;
    let problem = `no object has the offsets ${next} to ${Math.min(objects[at]?.firstOffset ?? to, to) - 1}`;
    for (const object of await bestFirst(store, holding)) {
      problem = `${object.name} belongs to a history that a rollback or an accepted loss has given up`;
      try {
        for await (const batch of batchesIn(store, object, next)) {
          if (batch.appendTimeMs < appendTimeMs) break;
          assert(batch.firstOffset === next && batch.nextOffset > next, 'batches have no gap and no repetition');
          yield batch;
          [next, appendTimeMs] = [batch.nextOffset, batch.appendTimeMs];
          if (next >= to) return;
        }
      } catch (error) {
        if (!isLost(error)) throw error;
        problem = error.message;
      }
      if (next > start) break;
    }
    if (next === start) throw new ArchiveGap(`${titleOf(partition)} cannot be read at offset ${next}: ${problem}`);
  }
}

/**
 * Yields the batches of one object from an offset on. It counts as lost only if two reads fail at the same offset.
 * @throws StorageError CORRUPT or UNSUPPORTED, StoreError
 */
export async function* batchesIn(store: Store, object: FoundObject, from: number): AsyncGenerator<ArchivedBatch> {
  let next = from;
  let failedAt: number | undefined;
  for (;;) {
    try {
      for await (const batch of readOnce(store, object, next)) {
        next = batch.nextOffset;
        yield batch;
      }
      return;
    } catch (error) {
      if (!isLost(error) || failedAt === next) throw error;
      failedAt = next;
    }
  }
}

async function* readOnce(store: Store, object: FoundObject, from: number): AsyncGenerator<ArchivedBatch> {
  const { name, bytes } = object;
  let next = from;
  for await (const [block, stored] of allBlocks(
    store,
    name,
    await readTrailer(store, name, bytes),
    INLINE_CODER,
    from,
  )) {
    for (const entry of await entriesIn(block, stored)) {
      const { groupId, baseOffset, recordCount, appendTimeMs, term } = entry.header;
      const nextOffset = baseOffset + recordCount;
      // An intact object may have been copied under the name of another.
      if (groupId !== object.groupId || baseOffset > next) throw damaged(store, name, block.position);
      if (nextOffset <= next) continue;
      yield { batch: plainOf(entry), firstOffset: next, nextOffset, appendTimeMs, term };
      next = nextOffset;
    }
  }
  if (next !== object.nextOffset) throw damaged(store, name, bytes);
}

/**
 * The first offset of the first object that may have a record appended at or after a time.
 * @throws StoreError; StorageError UNSUPPORTED
 */
export async function offsetNear(
  store: Store,
  { objects, nextOffset }: FoundPartition,
  timeMs: number,
): Promise<number> {
  let [low, high] = [0, objects.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (((await lastAppendOf(store, objects[middle]!)) ?? timeMs) < timeMs) low = middle + 1;
    else high = middle;
  }
  // A short orphan may have led the search past a longer object that begins at the same offset.
  return objects[Math.max(0, low - 1)]?.firstOffset ?? nextOffset;
}

export function titleOf({ head, groupId, topicId }: FoundPartition): string {
  return head === undefined ? `log ${groupId} of topic id ${topicId}` : `partition ${head.partition} of ${head.topic}`;
}

/** The newest generation comes first, and then the object with the latest append. */
async function bestFirst(store: Store, objects: readonly FoundObject[]): Promise<readonly FoundObject[]> {
  if (objects.length <= 1) return objects;
  const times = new Map<FoundObject, number>();
  for (const object of objects) times.set(object, (await lastAppendOf(store, object)) ?? 0);
  return objects.toSorted((a, b) => b.generation - a.generation || times.get(b)! - times.get(a)!);
}

/** Returns undefined if the index is damaged. */
async function lastAppendOf(store: Store, object: FoundObject): Promise<number | undefined> {
  return (await indexOf(store, object).catch(unlessLost))?.blocks.at(-1)?.lastAppendTimeMs;
}
