/**
 * Erases the records of deleted and trimmed streams from the store. The leader replaces each object that has such
 * records by a thinned generation, and sweeping deletes the predecessor.
 *
 * Invariant: no listed object has a record that was deleted below `listed`, and no object at all has one that was
 * deleted below `swept`. The log records only `swept` as erased (node/compaction.ts). Both are kept in memory for one
 * term, and begin at the recorded offset, so a crash, a pause or an election only repeats work.
 *
 * Why no live record is lost: only committed markers remove records. A thinned object is read back before it is listed,
 * and its predecessor stays until a snapshot lists it. That snapshot includes the marker.
 *
 * Why no erased record stays unnoticed:
 *   - `listed` never passes what is erased from the leader's log, or was when a running upload read it. A repair that
 *     brings records back into the log lowers both offsets as soon as an upload reads on.
 *   - An index that was built from a thinned log lacks records that an object may still have. So the leader searches
 *     the objects of its thinned segments, and no replica evicts a segment while its index lacks such a record.
 *   - `swept` needs a sweep that finds only objects that were listed at `listed`, or were written here since. That
 *     sweep begins at least `deleteAfterMs` later, so it sees the late uploads of earlier leaders.
 *   - A sweep cannot delete an orphan that might still be listed. The leader lists another object in its place.
 */
import assert from 'node:assert';
import { allBlocks, entriesIn, nameOf, type ObjectKey, type ObjectOwner } from '../../../storage/archive/index.ts';
import { isStorageError, type LogEntry, type Offset } from '../../../storage/index.ts';
import type { Env } from '../../base/env.ts';
import { endOfTick } from '../../base/waits.ts';
import { hasLostRecords, plainOf } from '../compressed-entries.ts';
import type { Snapshots } from '../snapshots/snapshots.ts';
import { DUE_SHARE, type Eraser } from '../streams/eraser.ts';
import { visitEntries } from '../streams/index-files.ts';
import { MARKS } from '../streams/index-range.ts';
import type { KeyHash } from '../streams/key-hash.ts';
import type { LogStreams } from '../streams/log-streams.ts';
import type { StreamIndex } from '../streams/stream-index.ts';
import { type ErasurePlan, type PlanParts, planErasure, storedEntryAt } from './erasure-plan.ts';
import type { ListedObject, ObjectList } from './object-list.ts';
import type { ArchiveTarget, EntrySource } from './target.ts';

export interface ArchiveEraserParts extends PlanParts {
  readonly env: Pick<Env, 'timers' | 'clock'>;
  readonly owner: ObjectOwner;
  readonly snapshots: Pick<Snapshots, 'cover'>;
  readonly streams: Pick<LogStreams, 'whole' | 'firstOffset'>;
  readonly logEraser: Pick<Eraser, 'thinnedOffset'>;
  /** See ReplicaArchiveParts. */
  ledTerm(): number | undefined;
  withReserve<T>(work: () => Promise<T>): Promise<T>;
  /** Stores and lists an object, by default with the entries of the log. @returns whether it did. */
  store(target: ArchiveTarget, place: Omit<ObjectKey, 'id'>, source?: EntrySource): Promise<boolean>;
}

/** Gets the objects and unfinished uploads that one sweep finds. */
export interface SweepReport {
  found(key: ObjectKey): void;
  /** The sweep has seen the whole store. */
  end(): void;
}

/** The progress of one term. */
interface Erasure {
  readonly term: number;
  listed: Offset;
  swept: Offset;
  /** The next deletion, and since when it has waited. */
  oldest?: { readonly offset: Offset; readonly sinceMs: number };
  /** The pass that takes `listed` to `end`, with the objects that are left. */
  pass?: { readonly plan: ErasurePlan; readonly end: Offset; readonly left: Offset[] } | undefined;
  /** What a sweep has to confirm. */
  awaited?: { offset: Offset; sinceMs: number; list: ObjectList; written: Set<string> } | undefined;
  /** An object that no sweep may delete yet. */
  orphan?: ObjectKey | undefined;
}

const READ_BYTES = 256 * 1024;
/** The wait for a sweep begins again after this many uploads, which bounds its memory. */
const WRITTEN_MAX = 100_000;

export class ArchiveEraser {
  readonly #parts: ArchiveEraserParts;
  #erasure: Erasure | undefined;
  /** The running uploads by id. Each has no record that was deleted below its offset. */
  readonly #uploads = new Map<string, Offset>();
  /** An object with records that the index lacks, and that were deleted below an offset. */
  #unindexed: { readonly id: string; readonly before: Offset } | undefined;

  constructor(parts: ArchiveEraserParts) {
    this.#parts = parts;
  }

  /** Leader: below this offset, the store has no record of a deleted stream. */
  get cleanOffset(): Offset {
    return this.#ofTerm()?.swept ?? 0;
  }

  /** Whether this replica leads, and a deletion waits for the archive. */
  get hasWork(): boolean {
    const erasure = this.#ofTerm();
    return erasure !== undefined && this.#parts.streams.whole!.nextDeletion(erasure.swept) !== undefined;
  }

  /** To be called before an upload, and whenever it has read from the log. */
  uploading(id: string, isFromLog: boolean): void {
    const thinned = isFromLog ? this.#parts.logEraser.thinnedOffset : Number.POSITIVE_INFINITY;
    this.#uploads.set(id, Math.min(thinned, this.#uploads.get(id) ?? thinned));
    const erasure = this.#ofTerm();
    if (erasure === undefined) return;
    if (thinned < (erasure.pass?.end ?? 0)) erasure.pass = undefined;
    if (thinned < erasure.listed) [erasure.listed, erasure.awaited] = [thinned, undefined];
    erasure.swept = Math.min(erasure.swept, thinned);
    if ((erasure.awaited?.written.add(id).size ?? 0) > WRITTEN_MAX) erasure.awaited = undefined;
  }

  /** The upload is listed, or never will be in this term. */
  uploaded(id: string): void {
    this.#uploads.delete(id);
  }

  /** Leader: takes the next step, if one is due. Steps must not overlap. @returns whether it made progress. */
  async step(target: ArchiveTarget, eraseMs: number): Promise<boolean> {
    const erasure = this.#ofTerm();
    if (erasure === undefined) return false;
    const { pass, orphan } = erasure;
    erasure.orphan = undefined;
    if (orphan !== undefined) return await this.#supersede(target, orphan);
    if (pass === undefined) return await this.#begin(erasure, eraseMs);
    const offset = pass.left.at(-1);
    if (offset !== undefined) {
      const isDone = await this.#thin(target, pass.plan, offset);
      if (isDone) pass.left.pop();
      return isDone;
    }
    await this.#cover();
    if (erasure.pass === pass) [erasure.listed, erasure.pass] = [pass.end, undefined];
    return true;
  }

  /** A sweep begins. @returns undefined unless this sweep can confirm something. */
  sweeping(deleteAfterMs: number): SweepReport | undefined {
    const { env, state } = this.#parts;
    const erasure = this.#ofTerm();
    if (erasure === undefined || erasure.swept >= erasure.listed) return undefined;
    const nowMs = env.clock.monotonicMs();
    const written = new Set(this.#uploads.keys());
    erasure.awaited ??= { offset: erasure.listed, sinceMs: nowMs, list: state.archive, written };
    const { awaited } = erasure;
    let isClean = nowMs - awaited.sinceMs >= deleteAfterMs;
    return {
      found: (key) => {
        if (awaited.written.has(key.id) || awaited.list.holding(key.firstOffset)?.id === key.id) return;
        isClean = false;
        if (!state.archive.isObsolete(key, state.logStart)) erasure.orphan = key;
      },
      end: () => {
        if (!isClean || erasure.awaited !== awaited) return;
        assert.ok(awaited.offset <= erasure.listed, 'a sweep confirms only what the listed objects lack');
        [erasure.swept, erasure.awaited] = [awaited.offset, undefined];
      },
    };
  }

  /** Whether the index can still find an object's deleted records once the log has lost the offsets in a range. */
  async mayEvict(target: ArchiveTarget, object: ListedObject, from: Offset, to: Offset): Promise<boolean> {
    const { state, streams } = this.#parts;
    const [index, known] = [streams.whole, this.#unindexed];
    const before = known?.id === object.id ? known.before : Number.POSITIVE_INFINITY;
    if (index === undefined) return false;
    if (index.countDeletions(state.compactedByAll, before) === 0) return true;
    if (known?.id === object.id) return false;
    const range = [Math.max(from, object.firstOffset, state.logStart), Math.min(to, object.nextOffset)] as const;
    const isLost = await this.#lostIn(index, ...range);
    const hasLost = async (entry: LogEntry): Promise<boolean> => {
      const lost: (readonly [KeyHash, Offset])[] = [];
      visitEntries(plainOf(entry), index, (offset, key, mark) => {
        const isInRange = range[0] <= offset && offset < range[1];
        if (isInRange && mark !== MARKS.trim && isLost!(entry, offset)) lost.push([index.hashOf(key), offset]);
      });
      for (const [hash, offset] of lost)
        if ((await index.firstStored(hash, offset, offset + 1)) !== offset) return true;
      return false;
    };
    const isUnindexed = isLost !== undefined && (await this.#hasEntry(target, object, hasLost));
    if (isUnindexed === true) this.#unindexed = { id: object.id, before: this.#parts.log.nextOffset };
    return isUnindexed === false;
  }

  /** Undefined unless this replica leads, and has a complete stream index. */
  #ofTerm(): Erasure | undefined {
    const { state, streams, ledTerm } = this.#parts;
    const term = streams.whole && ledTerm();
    const { compactedByAll: listed } = state;
    if (term !== this.#erasure?.term) this.#erasure = term === undefined ? term : { term, listed, swept: listed };
    return this.#erasure;
  }

  /** The offset below which deleted records cannot reach the store again. */
  get #limit(): Offset {
    return Math.min(this.#parts.logEraser.thinnedOffset, ...this.#uploads.values());
  }

  async #begin(erasure: Erasure, eraseMs: number): Promise<boolean> {
    const { env, log, state, streams } = this.#parts;
    const index = streams.whole!;
    const { listed } = erasure;
    const offset = index.nextDeletion(listed);
    const end = this.#limit;
    if (offset === undefined || offset >= end) return false;
    // Deletions share a pass as they do in the log, although an eviction may have removed their records from there.
    if (erasure.oldest?.offset !== offset) {
      const entry = offset < streams.firstOffset ? undefined : await storedEntryAt(this.#parts, offset);
      erasure.oldest = { offset, sinceMs: Math.min(entry?.header.appendTimeMs ?? 0, env.clock.nowMs()) };
    }
    if (env.clock.nowMs() < erasure.oldest.sinceMs + eraseMs * DUE_SHARE) return false;
    const unsureFrom = Math.min(log.firstOffset, index.storedTo);
    const plan = await planErasure(this.#parts, index, Math.max(listed, streams.firstOffset));
    if (plan === undefined || erasure.listed !== listed || end > this.#limit) return false;
    const left = new Set(plan.affected);
    for (const { firstOffset } of state.archive.from(unsureFrom)) left.add(firstOffset);
    left.add(state.archive.first?.firstOffset ?? 0);
    erasure.pass = { plan, end, left: [...left] };
    return true;
  }

  /** Replaces the object at an offset if it has records that the plan removes. @returns false if it was overtaken. */
  async #thin(target: ArchiveTarget, { affected, storedTo, thin }: ErasurePlan, offset: Offset): Promise<boolean> {
    const { log, state, streams } = this.#parts;
    const [object, index] = [state.archive.holding(offset), streams.whole!];
    if (object === undefined) return true;
    const { firstOffset, nextOffset } = object;
    const isSuspect =
      affected.has(firstOffset) ||
      firstOffset < state.logStart ||
      nextOffset > storedTo ||
      (await this.#lostIn(index, Math.max(firstOffset, log.firstOffset), nextOffset)) !== undefined;
    const hasDeleted = isSuspect && (await this.#hasEntry(target, object, (entry) => thin(entry) !== entry));
    return hasDeleted === true ? await this.#replace(target, object, thin) : hasDeleted === false;
  }

  #replace(target: ArchiveTarget, object: ListedObject, thin: ErasurePlan['thin']): Promise<boolean> {
    const { firstOffset, nextOffset, generation } = object;
    const entries = this.#entriesOf(target, object);
    return this.#parts.store(target, { firstOffset, nextOffset, generation: generation + 1 }, async function* (pace) {
      for await (const block of entries) {
        yield* block.map(thin);
        await pace();
      }
    });
  }

  /** Makes an orphan obsolete: by the next generation of its offsets, or by an object with one batch after the list. */
  async #supersede(target: ArchiveTarget, orphan: ObjectKey): Promise<boolean> {
    const { state, store } = this.#parts;
    const listed = state.archive.holding(orphan.firstOffset);
    if (state.archive.isObsolete(orphan, state.logStart) || listed?.id === orphan.id) return true;
    if (listed !== undefined) return (await this.#replace(target, listed, (entry) => entry)) && (await this.#cover());
    const firstOffset = state.archive.end(state.logStart);
    if (firstOffset >= state.highWatermark) return false;
    const { baseOffset, recordCount } = (await storedEntryAt(this.#parts, firstOffset)).header;
    return await store(target, { firstOffset, nextOffset: baseOffset + recordCount, generation: 0 });
  }

  /** Stores a snapshot with all replacements, without which their predecessors would stay. @throws StorageError */
  async #cover(): Promise<true> {
    const { log, state, snapshots, withReserve } = this.#parts;
    let last = 0;
    for (const { generation, listedAt } of state.archive.objects) if (generation > 0) last = Math.max(last, listedAt);
    // If the sealed segment is not applied yet, its regular snapshot follows.
    if (last > (log.latestSnapshot?.index ?? 0)) await withReserve(() => snapshots.cover(last));
    return true;
  }

  /** Tells which records in [from, to) the log may have lost to erasing. Undefined: it has lost none. */
  async #lostIn(
    index: StreamIndex,
    from: Offset,
    to: Offset,
  ): Promise<((entry: LogEntry, offset: Offset) => boolean) | undefined> {
    const [thinned, kept] = [new Set<Offset>(), new Set<Offset>()];
    try {
      for (let next = from; next < to; await endOfTick(this.#parts.env.timers)) {
        for (const entry of await this.#parts.log.readFrom(next, READ_BYTES)) {
          const { kind, baseOffset, recordCount } = entry.header;
          next = baseOffset + recordCount;
          if (kind !== 'batch' || baseOffset >= to || !hasLostRecords(entry)) continue;
          thinned.add(baseOffset);
          if (entry.payload.length > 0) visitEntries(entry.payload, index, (offset) => kept.add(offset));
        }
      }
    } catch (error) {
      if (isStorageError(error, 'CORRUPT') || isStorageError(error, 'TRIMMED')) return () => true;
      throw error;
    }
    return thinned.size === 0 ? undefined : ({ header }, offset) => thinned.has(header.baseOffset) && !kept.has(offset);
  }

  /** Whether a batch with records passes a test. Undefined: the search was abandoned. */
  #hasEntry(
    target: ArchiveTarget,
    object: ListedObject,
    matches: (entry: LogEntry) => boolean | Promise<boolean>,
  ): Promise<boolean | undefined> {
    return target.inTurn(async () => {
      for await (const block of this.#entriesOf(target, object)) {
        for (const entry of block) if (entry.payload.length > 0 && (await matches(entry))) return true;
        await endOfTick(this.#parts.env.timers);
        if (!target.isWanted()) return undefined;
      }
      return false;
    });
  }

  async *#entriesOf({ store, coder }: ArchiveTarget, object: ListedObject): AsyncGenerator<LogEntry[]> {
    const name = nameOf(this.#parts.owner, object);
    for await (const [block, stored] of allBlocks(store, name, object, coder))
      yield await entriesIn(block, stored, coder);
  }
}
