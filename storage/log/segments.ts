/**
 * The segments of one log on disk, and the manifest that lists them. Every method runs as a step of the write queue
 * (group-commit.ts): one at a time, and never during a flush of entries.
 *
 * Each change has the same form; docs/internals/storage.md argues why a crash is harmless. First the new parts (a
 * segment with its header) are made durable while nothing refers to them. Then the manifest is replaced, which makes
 * the change take effect. Then the files that are no longer listed are handed over for deletion (unlisted-files.ts).
 * Recovery finds what a crash leaves at either side.
 */

import assert from 'node:assert/strict';
import { totalBytes } from '../disk/disk.ts';
import { StorageError, unlessMissing } from '../disk/errors.ts';
import { temporaryOf } from '../disk/small-file.ts';
import type { ByteCount, LogEntry, LogIndex } from '../types.ts';
import { ActiveSegment, type RunWrite } from './active-segment.ts';
import { encodeFooter, type SegmentSummary, sameSummary } from './footer.ts';
import { entryBytes } from './format.ts';
import type { Mark } from './index-table.ts';
import type { LogContext } from './log-context.ts';
import { type LogPoint, samePoint } from './log-point.ts';
import { type Manifest, storeManifest } from './manifest.ts';
import type { CopySizes } from './segment-copy.ts';
import { encodeSegmentHeader, writeHeader } from './segment-header.ts';
import { infoOf, type SegmentInfo, type StoredSegment, segmentPath } from './stored-segment.ts';

/**
 * Where the first removed entry begins, or the entry before it ends. Between the two there is at most a frame header.
 */
export interface CutPosition {
  readonly position: ByteCount;
  /** Sequence of the last frame that begins before this position. */
  readonly frame: number;
}

export interface Cut extends CutPosition {
  /** Bytes that compression has saved before this position. */
  readonly savedBytes: ByteCount;
}

export interface SealedFile {
  readonly summary: SegmentSummary;
  readonly fileBytes: ByteCount;
  readonly packedBytes?: ByteCount | undefined;
}

export class Segments {
  readonly #context: LogContext;
  #manifest: Manifest;
  #sealed: StoredSegment[];
  #active: ActiveSegment;
  #deleteLater: (paths: readonly string[]) => void = () => assert.fail('only an open log unlists files');
  /** Paths of segments whose unfinished copy could not be removed. */
  readonly #withCopy = new Set<string>();

  constructor(context: LogContext, manifest: Manifest, sealed: readonly SealedFile[], active: ActiveSegment) {
    this.#context = context;
    this.#manifest = manifest;
    this.#sealed = sealed.map(({ summary, fileBytes, packedBytes }) => this.#stored(summary, fileBytes, packedBytes));
    this.#active = active;
  }

  /** Names the function that deletes the files that a durable manifest no longer lists. */
  onUnlisted(deleteLater: (paths: readonly string[]) => void): void {
    this.#deleteLater = deleteLater;
  }

  get active(): ActiveSegment {
    return this.#active;
  }

  /** The log point before the first stored entry. */
  get base(): LogPoint {
    return this.#sealed[0]?.before ?? this.#active.before;
  }

  /** All segments, oldest first, the active one last. */
  all(): StoredSegment[] {
    return [...this.#sealed, this.#storedActive()];
  }

  /** All segments except the active one. */
  get sealed(): readonly StoredSegment[] {
    return this.#sealed;
  }

  /** Like all(), but without the term runs, which are expensive to copy: retention calls this every second. */
  infos(): SegmentInfo[] {
    const { before, last, marks, fileBytes, dataEnd, savedBytes } = this.#active;
    const infos = this.#sealed.map(infoOf);
    infos.push(infoOf({ before, last, marks, fileBytes, dataEnd, savedBytes, isSealed: false }));
    return infos;
  }

  /** Size of all files without packing; the active one counts up to its flushed end. */
  get bytes(): ByteCount {
    return this.#sealed.reduce((sum, segment) => sum + segment.fileBytes, this.#active.dataEnd);
  }

  /** Like `bytes`, but packed segments count with the size of their files. */
  get diskBytes(): ByteCount {
    return this.#sealed.reduce((sum, one) => sum + (one.packedBytes ?? one.fileBytes), this.#active.dataEnd);
  }

  /** See plain-size.ts. */
  get savedBytes(): ByteCount {
    return this.#sealed.reduce((sum, { savedBytes = 0 }) => sum + savedBytes, this.#active.savedBytes);
  }

  /** Corrects the count of a segment after a scan, unless the segment has changed since. */
  async setSavedBytes(scanned: StoredSegment, savedBytes: ByteCount): Promise<void> {
    if (sameSummary(this.#active, scanned)) this.#active.savedBytes = savedBytes;
    const at = this.#sealed.findIndex((segment) => sameSummary(segment, scanned));
    if (at < 0) return;
    const sealed = this.#sealed.with(at, { ...this.#sealed[at]!, savedBytes });
    const { commitHint } = this.#manifest;
    await this.#storeManifest({ sealed: sealed.map(summaryOf), active: this.#active, commitHint });
    this.#sealed = sealed;
  }

  /** Nothing may write into a packed file. Writers check this within their step, since packing is a step too. */
  isPacked(segmentId: number): boolean {
    return this.#sealed.some((segment) => segment.segmentId === segmentId && segment.packedBytes !== undefined);
  }

  /** The segment that contains a flushed entry. */
  holding(index: LogIndex): StoredSegment {
    if (index > this.#active.before.index) return this.#storedActive();
    const found = this.#sealed[this.#sealedHolding(index)];
    if (found === undefined || index <= found.before.index)
      assert.fail(`no segment holds ${index}, base is ${this.base.index}`);
    return found;
  }

  /** Whether a sealed segment ends at `index`. */
  endsAt(index: LogIndex): boolean {
    return this.#sealed[this.#sealedHolding(index)]?.last.index === index;
  }

  /** Number of flushes of all logs of the data directory. */
  get flushesBegun(): number {
    return this.#context.scheduler.begun;
  }

  /** The size limit that the load of the disk sets for the next frame. */
  get frameBytesMax(): ByteCount {
    return this.#context.bulkWindow?.frameBytesMax ?? Number.POSITIVE_INFINITY;
  }

  writeFrame(entries: readonly LogEntry[], commitHint: LogIndex): Promise<ByteCount> {
    const { scheduler, flushGuard, bulkWindow } = this.#context;
    const isAlone = (): boolean => scheduler.inFlight === 1;
    const run: RunWrite | undefined =
      flushGuard && ((write, bytes) => flushGuard.run({ entries: entries.length, bytes, isAlone, write }));
    const flush = (): Promise<ByteCount> => this.#flush(() => this.#active.writeFrame(entries, commitHint, run));
    const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
    return bulkWindow?.run(bytes, flush) ?? flush();
  }

  /** See FlushGuard.announce(). */
  announceFrame(): void {
    this.#context.flushGuard?.announce();
  }

  /** Preallocates space for the next frames, after one of `frameBytes`. Runs in the background. */
  fillAhead(frameBytes: ByteCount, segmentBytes: ByteCount): void {
    const { scheduler, zeros } = this.#context;
    const at = { frameBytes, endMax: segmentBytes };
    this.#active.fillAhead(at, (fill) => scheduler.run('files', fill), zeros?.segments);
  }

  async cutToFlushed(): Promise<void> {
    await this.#active.cutToFlushed();
  }

  /** Seals the active segment and begins another. */
  async roll(commitHint: LogIndex): Promise<LogPoint> {
    const old = this.#active;
    assert(!old.isEmpty, 'an empty segment is not sealed');
    const sealing = this.#flush(() => old.seal());
    // Wait for both, so that no part of a failed change keeps running or leaves an open handle.
    const [sealed, made] = await Promise.allSettled([sealing, this.#createNext(old.last)]);
    if (sealed.status === 'rejected') {
      if (made.status === 'fulfilled') await made.value.close();
      throw sealed.reason;
    }
    if (made.status === 'rejected') throw made.reason;
    const [fileBytes, next] = [sealed.value, made.value];
    const summary = old.summary();
    await this.#storeManifest({ sealed: [...this.#summaries(), summary], active: next, commitHint });
    this.#sealed.push(this.#stored(summary, fileBytes));
    this.#active = next;
    await old.close();
    return summary.last;
  }

  /**
   * Removes every entry after `point`; the next one begins at `cutAt.position` in the segment that contains
   * point.index. The manifest is durable before anything else is written, so no crash brings the removed entries back.
   * Returns whether a segment was sealed. `onListed` as in trim().
   */
  async cut(point: LogPoint, cutAt: Cut | undefined, commitHint: LogIndex, onListed: () => void): Promise<boolean> {
    const old = this.#active;
    const next = await this.#createNext(point);
    const all = this.all();
    const kept = this.#sealed.filter((segment) => segment.last.index <= point.index);
    const across = all.find((segment) => segment.before.index < point.index && segment.last.index > point.index);
    const dropped = all.filter((segment) => segment.before.index >= point.index);
    const shortened = across && this.#stored(endedAt(across, point, cutAt), across.fileBytes);
    if (shortened !== undefined) kept.push(shortened);
    await this.#storeManifest({ sealed: kept.map(summaryOf), active: next, commitHint });
    this.#sealed = kept;
    this.#active = next;
    onListed();
    await old.close();
    // The files go first: the cut has taken effect, and is not repeated when a file cannot be opened for its footer.
    this.#unlist(dropped);
    if (shortened === undefined) return false;
    old.marks.cut(point.index + 1);
    await this.#writeEnd(shortened, across!.isSealed ? undefined : old.marks.marks);
    return true;
  }

  /**
   * Removes whole sealed segments whose entries all lie below `firstIndexToKeep`. `onListed` runs when the new manifest
   * is durable and before any file is removed, so that no reader opens a removed file.
   */
  async trim(firstIndexToKeep: LogIndex, commitHint: LogIndex, onListed: () => void): Promise<void> {
    const dropped = this.#sealed.filter((segment) => segment.last.index < firstIndexToKeep);
    if (dropped.length === 0) return;
    const kept = this.#sealed.slice(dropped.length);
    await this.#storeManifest({ sealed: kept.map(summaryOf), active: this.#active, commitHint });
    this.#sealed = kept;
    onListed();
    this.#unlist(dropped);
  }

  /**
   * Reserves a segment id for a file that is written while the log is in use. The manifest stores it first, so that no
   * other segment gets this id, and recovery removes the file if it was never listed.
   */
  async reserveSegmentId(commitHint: LogIndex): Promise<number> {
    const segmentId = this.#manifest.nextSegmentId;
    await this.#storeManifest({
      sealed: this.#summaries(),
      active: this.#active,
      commitHint,
      nextSegmentId: segmentId + 1,
    });
    return segmentId;
  }

  /**
   * Replaces adjacent sealed segments by the rewritten one, which is complete and durable. Returns false when they have
   * changed meanwhile. `onListed` as in trim().
   */
  async replace(
    old: readonly StoredSegment[],
    made: SealedFile,
    commitHint: LogIndex,
    onListed: () => void,
  ): Promise<boolean> {
    const first = this.#sealed.findIndex(({ segmentId }) => segmentId === old[0]!.segmentId);
    const found = first < 0 ? [] : this.#sealed.slice(first, first + old.length);
    const isSame = found.length === old.length && found.every((segment, at) => sameSummary(segment, old[at]!));
    if (!isSame) return false;
    const { before, last } = made.summary;
    assert(samePoint(before, found[0]!.before) && samePoint(last, found.at(-1)!.last), 'a rewrite keeps both ends');
    const kept = this.#sealed.slice();
    kept.splice(first, old.length, this.#stored(made.summary, made.fileBytes));
    await this.#storeManifest({ sealed: kept.map(summaryOf), active: this.#active, commitHint });
    this.#sealed = kept;
    onListed();
    this.#unlist(found);
    return true;
  }

  /**
   * Replaces the active segment by `made`, which has the same entries durably. Returns false when the old one was
   * sealed or cut, or has grown. `onListed` as in trim().
   */
  async replaceActive(
    old: ActiveSegment,
    made: ActiveSegment,
    commitHint: LogIndex,
    onListed: () => void,
  ): Promise<boolean> {
    if (this.#active !== old || !samePoint(old.last, made.last)) return false;
    await this.#storeManifest({ sealed: this.#summaries(), active: made, commitHint, isOwnedByCaller: true });
    this.#active = made;
    onListed();
    await old.close();
    this.#unlist([old]);
    return true;
  }

  /** Renames the packed copy of a committed segment over it. The caller flushes the directory. */
  async replaceByPacked(segment: StoredSegment, { plainBytes, diskBytes }: CopySizes): Promise<void> {
    const { disk, handles } = this.#context;
    const commitHint = segment.last.index;
    if (this.#manifest.commitHint < commitHint) {
      await this.#storeManifest({ sealed: this.#summaries(), active: this.#active, commitHint });
    }
    await handles.renaming(segment.path, () => disk.rename(temporaryOf(segment.path), segment.path));
    const packed = this.#stored(segment, plainBytes, diskBytes);
    this.#sealed = this.#sealed.map((other) => (other.segmentId === segment.segmentId ? packed : other));
    await handles.drop(segment.path);
  }

  /**
   * The unfinished copy of a segment could not be removed. It will be removed with the segment, whose records it
   * contains.
   */
  removeCopyLater({ path }: StoredSegment): void {
    this.#withCopy.add(path);
  }

  /** Replaces all segments by an empty one that begins after `point`. */
  async restartAt(point: LogPoint, onListed: () => void): Promise<void> {
    const old = this.all();
    const oldActive = this.#active;
    const next = await this.#createNext(point);
    await this.#storeManifest({ sealed: [], active: next, commitHint: point.index });
    this.#sealed = [];
    this.#active = next;
    onListed();
    await oldActive.close();
    this.#unlist(old);
  }

  /** Writes the footer of a sealed segment again. It is derived data, and lies after all entries. */
  async rewriteFooter(segment: StoredSegment, marks: readonly Mark[]): Promise<boolean> {
    return this.isListed(segment) && !this.isPacked(segment.segmentId) && this.#writeEnd(segment, marks);
  }

  /**
   * Replaces the deleted file of a sealed segment by one without entries, as recovery does. They count as damage.
   * @throws StorageError IO for the active segment, whose writes no longer reach any file.
   */
  async recreate(segment: StoredSegment): Promise<void> {
    const { disk, directory, handles } = this.#context;
    if (!this.isListed(segment)) return;
    if (segment.segmentId === this.#active.segmentId) {
      throw new StorageError('IO', 'the active segment was deleted', { file: segment.path });
    }
    if ((await disk.stat(segment.path)) === undefined) await writeHeader(this.#context, segment, 'create');
    await disk.syncDirectory(directory);
    await handles.drop(segment.path);
  }

  /** Whether a segment is still listed and not shorter: it may have been cut or trimmed since the caller got it. */
  isListed({ segmentId, last }: StoredSegment): boolean {
    const isActive = segmentId === this.#active.segmentId;
    const found = isActive ? this.#active : this.#sealed.find((other) => other.segmentId === segmentId);
    return found !== undefined && found.last.index >= last.index;
  }

  /** Cuts the unused end of the active file. */
  async cutUnused(): Promise<void> {
    await this.#active.cutUnused();
  }

  /** Closes the files. */
  async close(): Promise<void> {
    await this.#active.close();
    await this.#context.handles.dropIn(this.#context.directory);
  }

  /**
   * Cuts a sealed segment's file after its entries and writes its footer. Without marks the next reader creates them.
   * Returns false if the file was deleted: the read or scrub that misses it will recreate it.
   */
  async #writeEnd(segment: StoredSegment, marks: readonly Mark[] | undefined): Promise<boolean> {
    assert(!this.isPacked(segment.segmentId), 'a packed file is never written');
    const footer = marks === undefined ? [] : encodeFooter(summaryOf(segment), marks, this.#context.own.diskUuid);
    const file = await unlessMissing(this.#context.disk.open(segment.path, 'write'));
    if (file === undefined) return false;
    try {
      await this.#flush(async () => {
        await file.setBytes(segment.dataEnd);
        await file.write(segment.dataEnd, footer);
        await file.flush();
      });
    } finally {
      await file.close();
    }
    const at = this.#sealed.findIndex((other) => other.segmentId === segment.segmentId);
    if (at >= 0) this.#sealed[at] = this.#stored(segment, segment.dataEnd + totalBytes(footer));
    return true;
  }

  #flush<T>(flush: () => Promise<T>): Promise<T> {
    return this.#context.scheduler.run('entries', flush);
  }

  #summaries(): SegmentSummary[] {
    return this.#sealed.map(summaryOf);
  }

  #storedActive(): StoredSegment {
    const { path, fileBytes, marks } = this.#active;
    return { ...this.#active.summary(), path, fileBytes, marks, isSealed: false };
  }

  #stored(summary: SegmentSummary, fileBytes: ByteCount, packedBytes?: ByteCount): StoredSegment {
    const path = segmentPath(this.#context.directory, summary.segmentId);
    return { ...summaryOf(summary), path, fileBytes, packedBytes, marks: undefined, isSealed: true };
  }

  /** Position of the last sealed segment that begins below `index`. */
  #sealedHolding(index: LogIndex): number {
    let low = 0;
    let high = this.#sealed.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#sealed[middle]!.before.index < index) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** A new segment file, durable with its directory entry, and not yet listed. */
  async #createNext(before: LogPoint): Promise<ActiveSegment> {
    return createSegment(this.#context, this.#manifest.nextSegmentId, before);
  }

  async #storeManifest(change: {
    sealed: readonly SegmentSummary[];
    active: ActiveSegment;
    commitHint: LogIndex;
    nextSegmentId?: number;
    /** The caller owns the active segment until it is listed, and keeps it open when that fails. */
    isOwnedByCaller?: boolean;
  }): Promise<void> {
    const { sealed, active, commitHint, nextSegmentId = 0, isOwnedByCaller = false } = change;
    const next: Manifest = {
      ...this.#manifest,
      generation: this.#manifest.generation + 1,
      nextSegmentId: Math.max(this.#manifest.nextSegmentId, active.segmentId + 1, nextSegmentId),
      commitHint: Math.max(this.#manifest.commitHint, Math.min(commitHint, active.last.index)),
      sealed,
      active: { segmentId: active.segmentId, before: active.before },
    };
    try {
      await this.#flush(() => storeManifest(this.#context.disk, this.#context.directory, next));
    } catch (error) {
      if (active !== this.#active && !isOwnedByCaller) await active.file.close();
      throw error;
    }
    this.#manifest = next;
  }

  #unlist(segments: readonly Pick<StoredSegment, 'segmentId' | 'path'>[]): void {
    const { sealed, active, nextSegmentId } = this.#manifest;
    const listed = new Set([...sealed, active].map(({ segmentId }) => segmentId));
    for (const { segmentId } of segments) {
      assert(!listed.has(segmentId) && segmentId < nextSegmentId, 'a log never uses a deleted segment again');
    }
    this.#deleteLater(segments.flatMap(({ path }) => (this.#withCopy.delete(path) ? [temporaryOf(path), path] : path)));
  }
}

/** Creates a segment file with its header, durable with its directory entry. */
export async function createSegment(context: LogContext, segmentId: number, before: LogPoint): Promise<ActiveSegment> {
  const made = await makeSegment(context, segmentId, before);
  try {
    await context.disk.syncDirectory(context.directory);
  } catch (error) {
    await discard(context, made);
    throw error;
  }
  return made;
}

/** Like createSegment(), but the caller must flush the directory. */
export async function makeSegment(context: LogContext, segmentId: number, before: LogPoint): Promise<ActiveSegment> {
  const { disk, directory, own } = context;
  const path = segmentPath(directory, segmentId);
  // An earlier attempt may have failed on a full disk, between creating this file and replacing the manifest.
  if ((await disk.stat(path)) !== undefined) await disk.remove(path);
  const file = await disk.open(path, 'create', 'durable-writes');
  try {
    await file.write(0, [encodeSegmentHeader({ ...own, segmentId, before })]);
    await file.flush();
  } catch (error) {
    await discard(context, { path, file });
    throw error;
  }
  return ActiveSegment.fresh({ path, file, diskUuid: own.diskUuid, segmentId, before });
}

/** Removes a file that is of no use. If that fails, recovery removes it later. */
async function discard({ disk }: LogContext, made: Pick<ActiveSegment, 'path' | 'file'>): Promise<void> {
  await made.file.close();
  await disk.remove(made.path).catch(() => undefined);
}

/** The summary of a segment that is cut after `last`. */
function endedAt(segment: SegmentSummary, last: LogPoint, cutAt: Cut | undefined): SegmentSummary {
  if (cutAt === undefined) assert.fail(`the entry after ${last.index} was not located`);
  const termRuns = segment.termRuns
    .filter((_run, i) => i === 0 || segment.termRuns[i - 1]!.lastIndex < last.index)
    .map((run) => ({ term: run.term, lastIndex: Math.min(run.lastIndex, last.index) }));
  const { position, frame, savedBytes } = cutAt;
  return { ...summaryOf(segment), last, dataEnd: position, frames: frame, termRuns, savedBytes };
}

function summaryOf(segment: SegmentSummary): SegmentSummary {
  const { segmentId, before, last, dataEnd, frames, termRuns, savedBytes } = segment;
  return { segmentId, before, last, dataEnd, frames, termRuns, savedBytes };
}
