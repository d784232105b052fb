/**
 * Finds the objects of a partition that cannot belong to one history. A rollback or an accepted loss leaves such
 * objects behind, and so does a copy of the cluster that shares the folder. Only the operator knows which history
 * counts, because the appends of two copies may alternate in time.
 */
import type { Store } from '../../base/store.ts';
import { type FoundObject, unlessLost } from './contents.ts';
import { batchesIn } from './reader.ts';

/** An object with an intact index. */
export interface IndexedObject extends FoundObject {
  /** The size of its entries in a log. */
  readonly entryBytes: number;
  /** The time of the last append in its first block, and in the whole object. */
  readonly earlyAppendTimeMs: number;
  readonly lastAppendTimeMs: number;
}

export interface Conflict {
  /** `records`: the objects have different records at this offset. `order`: the later offsets are the older ones. */
  readonly kind: 'records' | 'order';
  readonly offset: number;
  readonly objects: readonly [IndexedObject, IndexedObject];
}

/**
 * Reads the records that several objects have, up to their first difference.
 * @param objects In the order of their first offsets.
 * @throws StoreError; StorageError UNSUPPORTED
 */
export async function findConflicts(store: Store, objects: readonly IndexedObject[]): Promise<readonly Conflict[]> {
  const conflicts: Conflict[] = [];
  let overlapping: readonly IndexedObject[] = [];
  /** The object with the latest append among those that end before the current one. */
  let latest: IndexedObject | undefined;
  for (const object of objects) {
    for (const passed of overlapping.filter(({ nextOffset }) => nextOffset <= object.firstOffset)) {
      if (passed.lastAppendTimeMs >= (latest?.lastAppendTimeMs ?? 0)) latest = passed;
    }
    overlapping = overlapping.filter(({ nextOffset }) => nextOffset > object.firstOffset);
    if (latest !== undefined && object.earlyAppendTimeMs < latest.lastAppendTimeMs) {
      conflicts.push({ kind: 'order', offset: object.firstOffset, objects: [latest, object] });
    }
    for (const earlier of overlapping) {
      // A damaged block contradicts nothing.
      const offset = await firstDifference(store, earlier, object).catch(unlessLost);
      if (offset !== undefined) conflicts.push({ kind: 'records', offset, objects: [earlier, object] });
    }
    overlapping = [...overlapping, object];
  }
  return conflicts;
}

async function firstDifference(store: Store, earlier: FoundObject, later: FoundObject): Promise<number | undefined> {
  const others = batchesIn(store, earlier, later.firstOffset);
  for await (const one of batchesIn(store, later, later.firstOffset)) {
    const { done, value: other } = await others.next();
    if (done) break;
    const isSamePlace = one.nextOffset === other.nextOffset && one.appendTimeMs === other.appendTimeMs;
    if (!isSamePlace || Buffer.compare(one.batch, other.batch) !== 0) return one.firstOffset;
  }
  return undefined;
}
