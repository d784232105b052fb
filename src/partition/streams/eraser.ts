/**
 * Erases the records of deleted and trimmed streams from the log of one replica. A record that deletes a stream stays,
 * and so does the last one that trims it, so that every replica, whenever it gets the log, knows which records to
 * remove. Below, a trim is a deletion too.
 *
 * One pass: the names that were deleted since the last one go into a table, with the offset below which their records
 * are to be removed. Then the segments that may hold their records are rewritten without them. What a batch loses
 * leaves a gap in its offsets, as after key compaction.
 *
 * Why nothing comes back:
 *   - Each rewritten segment is durable before it replaces the old one, whose file is removed then (rewrite.ts). After
 *     a crash in between, the next start removes the one that is not listed. Progress is kept in memory only, so an
 *     interrupted pass begins again.
 *   - `cleanOffset` moves once a pass is complete. The leader records in the log what all replicas have reached, in two
 *     rounds (node/compaction.ts). A replica that is down delays this. It gets the deletions with the log, and erases
 *     its own copy.
 *   - Below that recorded offset no replica has such a record, so none can supply one. Above it, an entry that a peer
 *     supplied may hold one: reset() makes the next pass begin there.
 *   - A pass also purges the node's journal. Retention and installed snapshots remove deletions without a pass, so
 *     `cleanOffset` waits until the journal has none of the entries that they removed.
 *   - Files are deleted in the background, so `cleanOffset` also waits for the files that the log no longer lists.
 *   - A parcel with copies of records is thinned like a batch. Its writer leaves out what is deleted by then.
 *   - Snapshots hold no records, and a backup reads what readers see.
 */
import { crc32c, type Log, type LogEntry, type LogIndex, type Offset, StorageError } from '../../../storage/index.ts';
import { hasPlainRecords, type KeyedRecord, LogError, splitBatches, visitKeys } from '../../protocol/index.ts';
import { thinBatch } from '../../protocol/thin-batch.ts';
import { plainOf } from '../compressed-entries.ts';
import type { Reads } from '../reads.ts';
import type { SnapshotOutcome } from '../snapshots/snapshots.ts';
import { encodeControl, parcelIn } from '../state/control.ts';
import type { KeyMap } from '../state/key-map.ts';
import type { PartitionState } from '../state/partition-state.ts';
import type { TailCache } from '../state/tail-cache.ts';
import { type CompactionOutcome, type PassRun, thinSegments } from '../thinning.ts';
import { MARKS } from './index-range.ts';
import type { LogStreams } from './log-streams.ts';
import { markOf, trimmedBefore } from './stream-records.ts';

export interface EraserParts {
  readonly log: Log;
  readonly state: Pick<PartitionState, 'highWatermark' | 'compactedByAll'>;
  readonly reads: Pick<Reads, 'appliedIndex'>;
  readonly streams: Pick<LogStreams, 'whole'>;
  readonly cache: Pick<TailCache, 'dropUpTo'>;
  /** See Thinning. */
  readonly segmentBytes: number;
  /** Seals the active segment, and waits until its entries are applied. */
  seal(): Promise<SnapshotOutcome>;
}

export interface ErasePolicy {
  /** Longest time that the records of a deleted stream stay on a disk. */
  readonly eraseMs: number;
}

/** A pass begins when the oldest deletion has waited for this fraction of `eraseMs`. The rest is for the pass. */
const DUE_SHARE = 1 / 2;

const FILES_ARE_LEFT: CompactionOutcome = { kind: 'given-up', why: 'obsolete files of the log were not deleted' };

export class Eraser {
  readonly #parts: EraserParts;
  /** The records of all streams that were deleted below this offset are gone. */
  #done: Offset;
  /** The oldest deletion that waits. */
  #oldest: { readonly offset: Offset; readonly appendTimeMs: number } | undefined;
  /** How often entries came back from peers. */
  #resets = 0;

  constructor(parts: EraserParts) {
    this.#parts = parts;
    this.#done = parts.state.compactedByAll;
  }

  /** See Compactor. */
  reset(): void {
    this.#done = this.compactedByAll;
    this.#resets += 1;
  }

  get compactedByAll(): Offset {
    return this.#parts.state.compactedByAll;
  }

  /** Below this offset no stream has deleted records on this replica. */
  get cleanOffset(): Offset {
    const { log, state, streams } = this.#parts;
    // An index that is not complete may lack deletions. A repair that is due, or running, may bring back such records.
    if (streams.whole === undefined || log.damage.length > 0) return 0;
    return this.#isPurgeDue || log.hasUnlistedFiles ? this.#done : (this.#next ?? state.highWatermark);
  }

  /** Whether this replica has erased past `compactedByAll`. */
  get isAhead(): boolean {
    const { streams, state } = this.#parts;
    return (streams.whole?.nextDeletion(state.compactedByAll) ?? Number.POSITIVE_INFINITY) < this.cleanOffset;
  }

  /** How many deletions wait for a pass. */
  get waiting(): number {
    const { streams, state } = this.#parts;
    return streams.whole?.countDeletions(this.#done, state.highWatermark) ?? 0;
  }

  /** The first deletion whose records are not all gone here. */
  get #next(): Offset | undefined {
    const { streams, state } = this.#parts;
    const next = streams.whole?.nextDeletion(this.#done);
    return next !== undefined && next < state.highWatermark ? next : undefined;
  }

  /** Whether the journal may hold records whose deletion has left the log before a pass reached it. */
  get #isPurgeDue(): boolean {
    const { log } = this.#parts;
    return this.#done < log.firstOffset && log.hasTrimmedInJournal;
  }

  isDue(policy: ErasePolicy, nowMs: number): Promise<boolean> {
    return this.#isPurgeDue ? Promise.resolve(true) : this.#isPassDue(policy, nowMs);
  }

  async #isPassDue({ eraseMs }: ErasePolicy, nowMs: number): Promise<boolean> {
    const offset = this.#next;
    if (offset === undefined) return false;
    if (this.#oldest?.offset !== offset) {
      const entry = await this.#entryAt(offset).catch(whenReadable);
      if (entry === undefined) return false;
      // A clock that was ahead may have left an append time that is years in the future.
      this.#oldest = { offset, appendTimeMs: Math.min(entry.header.appendTimeMs, nowMs) };
    }
    return this.#oldest.appendTimeMs + eraseMs * DUE_SHARE <= nowMs;
  }

  /** Runs one pass, or only purges the journal if nothing else is due. Runs must not overlap. */
  async run(run: PassRun & { readonly policy: ErasePolicy; readonly nowMs: number }): Promise<CompactionOutcome> {
    try {
      if (this.#isPurgeDue && !(await this.#isPassDue(run.policy, run.nowMs))) return await this.#purgeTrimmed();
      return await this.#pass(run);
    } catch (error) {
      whenReadable(error);
      const { message, code } = error as StorageError;
      return { kind: 'given-up', why: message, needsSpace: code === 'FULL' };
    }
  }

  async #purgeTrimmed(): Promise<CompactionOutcome> {
    const { log, state } = this.#parts;
    const { base, firstOffset } = log;
    await log.purgeJournal(base.index);
    if (!(await log.deleteUnlistedFiles())) return FILES_ARE_LEFT;
    this.#done = Math.min(firstOffset, state.highWatermark);
    const isComplete = this.#next === undefined;
    return { kind: 'done', reclaimedBytes: 0, segmentsRewritten: 0, opaqueBatches: 0, isComplete };
  }

  async #pass({ map, pace, mergedSpanMs, spareBytes }: PassRun): Promise<CompactionOutcome> {
    const { log, state, reads, streams, cache, segmentBytes, seal } = this.#parts;
    const resets = this.#resets;
    const index = streams.whole;
    const waiting = index?.deletions(this.#done, state.highWatermark) ?? [];
    if (index === undefined || waiting.length === 0) return { kind: 'nothing' };
    const { end, endIndex } = await this.#noteNames(waiting, map, pace);
    if (log.segments().at(-1)!.firstOffset < end) {
      const sealed = await seal();
      if (sealed.kind !== 'taken')
        return { kind: 'given-up', why: `the active segment was not sealed: ${sealed.kind}` };
    }
    const segments = log.segments().filter(({ firstOffset }) => firstOffset < end);
    // While a read barrier hides a deletion, readers would get the stream with records missing.
    if (segments.some(({ isSealed, lastIndex }) => !isSealed || lastIndex > reads.appliedIndex)) {
      return { kind: 'given-up', why: 'the last of the segments is not applied yet' };
    }
    const isStaying = (record: KeyedRecord): boolean => {
      const { key, offset } = record;
      if (offset < index.markersFrom) return false;
      const mark = markOf(record);
      if (mark === MARKS.delete) return true;
      // The marker that begins a stream may hold its metadata, so it stays. After a restart, `first` may instead point
      // to an older stream of that name, which retention has removed.
      const first = index.row(key!, 0, state.highWatermark)?.first ?? Number.POSITIVE_INFINITY;
      return mark === MARKS.create ? offset >= first : offset === first;
    };
    let opaqueBatches = 0;
    let opaqueIndex: LogIndex = 0;
    const keep = (entry: LogEntry): Uint8Array => {
      const plain = plainOf(entry);
      const kept = withoutDeleted(plain, map, isStaying);
      if (kept !== undefined) return kept === plain ? entry.payload : kept;
      // Some entries are read twice.
      if (entry.header.index > opaqueIndex) opaqueBatches += 1;
      opaqueIndex = Math.max(opaqueIndex, entry.header.index);
      return entry.payload;
    };
    const keepOfControl = ({ payload }: LogEntry): Uint8Array => parcelWithoutDeleted(payload, map);
    const thinning = { log, segmentBytes, mergedSpanMs, spareBytes, keep, keepOfControl, pace };
    const thinned = { reclaimedBytes: 0, segmentsRewritten: 0 };
    // The oldest segment is not merged with newer ones, because it would never become old enough for retention.
    for (const part of [segments.slice(0, 1), segments.slice(1)]) {
      const done = await thinSegments({ ...thinning, segments: part });
      if (done === undefined) return { kind: 'given-up', why: 'the log changed meanwhile' };
      thinned.reclaimedBytes += done.reclaimedBytes;
      thinned.segmentsRewritten += done.segmentsRewritten;
    }
    await log.purgeJournal(endIndex);
    if (!(await log.deleteUnlistedFiles())) return FILES_ARE_LEFT;
    if (this.#resets !== resets) return { kind: 'given-up', why: 'entries were restored from peers during the pass' };
    // Followers get entries from the cache, so it must not keep the erased records.
    cache.dropUpTo(segments.at(-1)?.lastIndex ?? 0);
    this.#done = end;
    const isComplete = this.#next === undefined;
    return { kind: 'done', ...thinned, opaqueBatches, isComplete };
  }

  /**
   * Adds the names of deleted streams to the map while they fit.
   * @returns the offset after the last deletion added, and the index of the last entry read.
   */
  async #noteNames(
    deletions: readonly Offset[],
    map: KeyMap,
    pace: PassRun['pace'],
  ): Promise<{ end: Offset; endIndex: LogIndex }> {
    let [noted, endIndex, isFull] = [0, 0, false];
    while (noted < deletions.length) {
      const entry = await this.#entryAt(deletions[noted]!);
      const { header, payload } = entry;
      endIndex = header.index;
      // Later deletions of the same streams may have removed some of them.
      const skipTo = (offset: Offset): void => {
        while (deletions[noted]! < offset) noted += 1;
      };
      const note = (record: KeyedRecord): void => {
        if (isFull) return;
        skipTo(record.offset);
        if (record.offset === deletions[noted]) isFull = !map.put(record.key!, endOf(record));
      };
      if (payload.length > 0) visitKeys(plainOf(entry), note);
      if (isFull) break;
      skipTo(header.baseOffset + header.recordCount);
      await pace(payload.length);
    }
    return { end: noted === 0 ? this.#done : deletions[noted - 1]! + 1, endIndex };
  }

  async #entryAt(offset: Offset): Promise<LogEntry> {
    const { log } = this.#parts;
    return (await log.readFrom(offset, 1))[0]!;
  }
}

/**
 * Rethrows all but transient errors. Damage is repaired elsewhere, disk space returns, and a trim or a close is not a
 * failure, so a later attempt succeeds.
 */
function whenReadable(error: unknown): undefined {
  if (!(error instanceof StorageError) || error.code === 'FLUSH_FAILED') throw error;
}

/** The first offset that a deletion or trim keeps. */
function endOf(deletion: KeyedRecord): Offset {
  return markOf(deletion) === MARKS.delete ? deletion.offset : trimmedBefore(deletion);
}

/** Returns the payload of a control entry without the copies of deleted records: the same array if it has none. */
function parcelWithoutDeleted(payload: Uint8Array, deleted: KeyMap): Uint8Array {
  const parcel = parcelIn(payload);
  if (parcel === undefined) return payload;
  const kept = splitBatches(parcel.records).map((batch) => withoutDeleted(batch, deleted, () => false) ?? batch);
  const records = Buffer.concat(kept);
  return records.length === parcel.records.length ? payload : encodeControl({ kind: 'parcel', ...parcel, records });
}

/**
 * Returns the batch without the records of streams that were deleted later. Returns undefined if it cannot be decoded;
 * its records are then part of no stream.
 * @param isStaying Whether a record without a value is kept nevertheless.
 */
function withoutDeleted(
  batch: Uint8Array,
  deleted: KeyMap,
  isStaying: (record: KeyedRecord) => boolean,
): Uint8Array | undefined {
  if (batch.length === 0) return batch;
  try {
    if (!hasPlainRecords(batch)) return undefined;
    return thinBatch(
      batch,
      (record) => {
        const { key, offset, isTombstone } = record;
        if (key === undefined || offset >= (deleted.latest(key) ?? 0)) return true;
        return isTombstone && isStaying(record);
      },
      crc32c,
    );
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
}
