/** Finds the objects that may have records of deleted or trimmed streams, and decides what is left of their entries. */
import { compactEntry, type Log, type LogEntry, type Offset } from '../../../storage/index.ts';
import type { KeyedRecord } from '../../protocol/index.ts';
import { KeyMap } from '../state/key-map.ts';
import type { PartitionState } from '../state/partition-state.ts';
import { endOf, keptWithoutDeleted, noteNames, stayingIn } from '../streams/eraser.ts';
import { MARKS } from '../streams/index-range.ts';
import type { KeyHash } from '../streams/key-hash.ts';
import type { StreamIndex } from '../streams/stream-index.ts';
import { markOf } from '../streams/stream-records.ts';
import type { History } from './history.ts';

export interface PlanParts {
  readonly log: Log;
  readonly state: PartitionState;
  readonly history: Pick<History, 'readFrom' | 'readArchived'>;
}

export interface ErasurePlan {
  /** The first offsets of the objects in which the index has removed records. */
  readonly affected: ReadonlySet<Offset>;
  /** The index was asked only about the offsets from the log start up to this one. */
  readonly storedTo: Offset;
  /** Returns the entry itself if it loses nothing. */
  thin(entry: LogEntry): LogEntry;
}

/** The offsets of one stream that its deletions or trims remove. */
interface Removal {
  readonly hash: KeyHash;
  from: Offset;
  readonly to: Offset;
  readonly isDeletion: boolean;
}

/** Room in the table for the deletions that are committed while the others are read. */
const SPARE_NAMES = 1_000;

/**
 * Plans for all committed deletions and trims from an offset on. Those before it must be erased from the objects.
 * @returns undefined if further deletions have come faster than they were read.
 */
export async function planErasure(
  parts: PlanParts,
  index: StreamIndex,
  from: Offset,
): Promise<ErasurePlan | undefined> {
  const { state } = parts;
  const map = new KeyMap(KeyMap.bytesFor(2 * index.countDeletions(from, state.highWatermark) + SPARE_NAMES));
  const removals = new Map<string, Removal>();
  // A marker may have been erased for a later one. The plan then needs the later one too.
  for (let next = from, missing = 1; missing > 0; ) {
    const deletions = index.deletions(next, state.highWatermark);
    [next, missing] = [state.highWatermark, deletions.length];
    const onNoted = (marker: KeyedRecord): void => {
      const hash = index.hashOf(marker.key!);
      const known = removals.get(nameOf(hash));
      const isDeletion = known?.isDeletion === true || markOf(marker) === MARKS.delete;
      removals.set(nameOf(hash), { hash, from: 0, to: Math.max(known?.to ?? 0, endOf(marker)), isDeletion });
      missing -= 1;
    };
    const pace = (): Promise<void> => index.yieldToEventLoop();
    await noteNames(deletions, map, { entryAt: (offset) => storedEntryAt(parts, offset), pace, onNoted });
    if (map.hasOverflowed) return undefined;
  }
  // The index keeps the entries of erased records. A trim leaves the marker that began its stream to the deletion.
  await index.eachTrim((trim) => {
    const removal = trim.offset < from ? removals.get(nameOf(trim)) : undefined;
    if (removal?.isDeletion === false) removal.from = Math.max(removal.from, trim.first);
  });
  const [affected, { storedTo }] = [new Set<Offset>(), index];
  for (const { hash, from: trimmed, to } of removals.values()) {
    let next = Math.max(trimmed, state.logStart, await index.afterStoredDeletion(hash, from));
    for (;;) {
      const offset = await index.firstStored(hash, next, to);
      if (offset === undefined) break;
      const object = state.archive.holding(offset);
      if (object === undefined && offset >= state.logStart) break;
      if (object !== undefined) affected.add(object.firstOffset);
      next = object?.nextOffset ?? state.logStart;
    }
    await index.yieldToEventLoop();
  }
  const isStaying = stayingIn(index, state);
  const thin = (entry: LogEntry): LogEntry => {
    const kept = keptWithoutDeleted(entry, map, isStaying) ?? entry.payload;
    return kept === entry.payload ? entry : compactEntry(entry, kept);
  };
  return { affected, storedTo, thin };
}

/** Reads the entry with an offset, which may be below the log start. */
export async function storedEntryAt({ log, history }: PlanParts, offset: Offset): Promise<LogEntry> {
  return (await history[offset < log.firstOffset ? 'readArchived' : 'readFrom'](offset, 1))[0]!;
}

function nameOf({ a, b }: KeyHash): string {
  return `${a | 0}/${b | 0}`;
}
