/** Reads and decodes all objects of a partition. Only its cluster knows whether a first or last object is missing. */
import { type Store, StoreError } from '../../base/store.ts';
import { type FoundObject, type FoundPartition, gapsIn, isLost, type OffsetRange } from './contents.ts';
import { batchesIn } from './reader.ts';

export interface DamagedObject extends OffsetRange {
  readonly name: string;
  readonly problem: string;
}

export interface Verdict {
  /** The offsets that no object has. */
  readonly gaps: readonly OffsetRange[];
  readonly damaged: readonly DamagedObject[];
}

/**
 * @param onObject Called after each object.
 * @throws StoreError; StorageError UNSUPPORTED
 */
export async function verifyPartition(
  store: Store,
  { objects }: FoundPartition,
  onObject: (object: FoundObject) => void,
): Promise<Verdict> {
  const damaged: DamagedObject[] = [];
  let present: FoundObject[] = [];
  for (const object of objects) {
    const { name, firstOffset, nextOffset } = object;
    try {
      for await (const _ of batchesIn(store, object, firstOffset));
      present.push(object);
    } catch (error) {
      if (!isLost(error)) throw error;
      if (!(error instanceof StoreError)) {
        damaged.push({ name, firstOffset, nextOffset, problem: error.message });
        present.push(object);
      } else if (present.length > 0 && !(await exists(store, present.at(-1)!))) {
        // The object was deleted after the listing, and so was its predecessor: a sweep has overtaken this check.
        present = [];
      }
    }
    onObject(object);
  }
  return { gaps: gapsIn(present), damaged };
}

async function exists(store: Store, { name }: FoundObject): Promise<boolean> {
  try {
    await store.read(name, 0, 1);
    return true;
  } catch (error) {
    if (error instanceof StoreError && error.kind === 'missing') return false;
    throw error;
  }
}
