/**
 * One pass over the segments of a log that reads and checks every flushed byte. So damage is found while other replicas
 * can still repair it. The pass only reads. log-reader.ts records the damage that it finds; derived data (header,
 * footer, plain size) is written again between flushes.
 *
 * It runs concurrently with everything else, outside the write queue. It skips segments that are trimmed, cut or
 * compacted meanwhile, and leaves those begun after its start to the next pass, so that it ends.
 *
 * The active segment is read up to the end that was flushed when its scan began. An append writes only after that end.
 * A cut changes the list of segments before it changes a file, and the pass checks that list after every read.
 */

import type { ReadableFile } from '../disk/disk.ts';
import { isTransient, StorageError, unlessMissing } from '../disk/errors.ts';
import type { ByteCount, EntryHeader, LogIndex } from '../types.ts';
import type { DamageList } from './damage.ts';
import type { GroupCommit } from './group-commit.ts';
import { IndexTable } from './index-table.ts';
import type { LogContext } from './log-context.ts';
import type { LogReader } from './log-reader.ts';
import { openSegment } from './open-segment.ts';
import type { LogEvent } from './options.ts';
import { PackedFile } from './packed-file.ts';
import { needsRepacking } from './segment-copy.ts';
import { hasOwnHeader, writeHeader } from './segment-header.ts';
import { readIndex } from './segment-reader.ts';
import { type Fault, scanProven } from './segment-scan.ts';
import type { Segments } from './segments.ts';
import type { StoredSegment } from './stored-segment.ts';

/** Size of one read, which is checked in one event-loop tick and is the unit of throttling. */
const CHUNK_BYTES: ByteCount = 128 * 1024;

/** Called after each read with its size. The pass continues when it resolves. */
export type Throttle = (bytes: ByteCount) => Promise<void>;

export interface ScrubParts {
  readonly context: LogContext;
  readonly segments: Segments;
  readonly commit: GroupCommit;
  readonly reader: LogReader;
  readonly damage: DamageList;
}

export interface ScrubLog {
  assertOpen(): void;
  commitHint(): LogIndex;
  observe(event: LogEvent): void;
  /** Packs the segment with this entry. Undefined when nothing was replaced. */
  pack(index: LogIndex): Promise<object | undefined>;
  /** Rewrites the segment with this entry from its own entries. Undefined when nothing was replaced. */
  rewrite(index: LogIndex): Promise<object | undefined>;
}

/**
 * One pass. Resolves with the number of newly found damaged regions.
 * @throws StorageError CLOSED when the log is closed meanwhile; IO, after the other segments, when one cannot be read.
 */
export async function scrub(parts: ScrubParts, log: ScrubLog, pace: Throttle): Promise<number> {
  const { segments } = parts;
  const upTo = segments.active.last.index;
  let damages = 0;
  let failure: StorageError | undefined;
  // Each segment is looked up by index, since the list may have changed.
  for (let after = 0; after < upTo;) {
    const segment = segments.all().find(({ before, last }) => last.index > Math.max(after, before.index));
    if (segment === undefined) break;
    after = segment.last.index;
    try {
      damages += await scrubSegment(parts, log, segment, pace);
    } catch (error) {
      log.assertOpen();
      if (!(error instanceof StorageError)) throw error;
      if (segments.isListed(segment)) failure ??= error;
    }
  }
  if (failure !== undefined) throw failure;
  return damages;
}

async function scrubSegment(parts: ScrubParts, log: ScrubLog, segment: StoredSegment, pace: Throttle): Promise<number> {
  const { context, segments, commit, reader } = parts;
  // The pass opens its own handle, so that it does not evict the handles of readers from the cache.
  const file = await openSegment(context.disk, segment.path).catch(async (error: unknown) => {
    if (!(await reader.recreateIfMissing(segment, error))) throw error;
    return openSegment(context.disk, segment.path);
  });
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => (closing ??= file.close());
  try {
    const paced = throttledFile(file, async (bytes) => {
      await pace(bytes);
      log.assertOpen();
      if (!segments.isListed(segment)) throw new StorageError('TRIMMED', 'the segment is gone', { file: segment.path });
    });
    if (!(file instanceof PackedFile) && !(await hasOwnHeader(context, paced, segment)))
      await rewriteDerived(parts, log, segment, () => writeHeader(context, segment).then(() => true));
    const marks = new IndexTable();
    const note = (header: EntryHeader, position: ByteCount, frame: number): void => marks.add(header, position, frame);
    const { faults, savedBytes } = await scanProven(paced, context.own, segment, note, CHUNK_BYTES);
    if (!segment.isSealed) {
      // Entries that are not committed may be cut at any time, and a later pass checks those that stay.
      return faults.some((fault) => isCommitted(fault, log)) ? await recordDamage(parts, log, segment) : 0;
    }
    if (faults.length > 0) return await recordDamage(parts, log, segment);
    if (file instanceof PackedFile) {
      if (await needsRepacking(file, { own: context.own, segment })) {
        if (context.disk.pinsOpenFiles) await close();
        await replaceFile(log, segment, 'pack');
      }
    } else {
      const footer = await readIndex(segment, paced);
      if (footer.isUnreadable) await replaceFile(log, segment, 'rewrite');
      else if (footer.marks === undefined)
        await rewriteDerived(parts, log, segment, () => segments.rewriteFooter(segment, marks.marks));
    }
    if (savedBytes !== (segment.savedBytes ?? 0) && !commit.isFull && !commit.hasFailed) {
      await commit.step(0, () => segments.setSavedBytes(segment, savedBytes));
    }
    return 0;
  } finally {
    await close();
  }
}

/** Whether a damaged region begins in the committed part of the log. The region may hold only empty frames. */
function isCommitted({ before, after }: Fault, log: ScrubLog): boolean {
  return Math.min(before.index + 1, after.index) <= log.commitHint();
}

/** Scans a segment again, and records its damage. Returns the number of damaged regions that were not known. */
async function recordDamage(parts: ScrubParts, log: ScrubLog, { segmentId }: StoredSegment): Promise<number> {
  const { segments, commit, reader, damage } = parts;
  // The segment may have grown since the pass read it, and this scan replaces all that is known about its damage.
  const segment = segments.all().find((listed) => listed.segmentId === segmentId);
  if (segment === undefined) return 0;
  const known = damage.countIn(segmentId);
  await reader.checkSegment(segment);
  const found = Math.max(0, damage.countIn(segmentId) - known);
  // Damaged empty frames that cannot be written in place have no entry whose repair would replace the file.
  const left = damage.all.filter((each) => each.segmentId === segmentId);
  if (left.length > 0 && left.every(({ fault }) => fault.before.index === fault.after.index) && !commit.isFull) {
    await replaceFile(log, segment, 'rewrite');
  }
  return found;
}

/** Repairs the derived data of a file that cannot be written in place. A full disk leaves that to the next pass. */
async function replaceFile(log: ScrubLog, { path, last }: StoredSegment, how: 'pack' | 'rewrite'): Promise<void> {
  try {
    if ((await log[how](last.index)) !== undefined) log.observe({ kind: 'repaired', file: path });
  } catch (error) {
    if (!isTransient(error)) throw error;
  }
}

/** Writes derived data again, between flushes. On a full disk the step would wait, so it is left to the next pass. */
async function rewriteDerived(
  parts: ScrubParts,
  log: ScrubLog,
  segment: StoredSegment,
  write: () => Promise<boolean>,
): Promise<void> {
  const { commit, segments } = parts;
  if (commit.isFull || commit.hasFailed) return;
  const isRewritten = await commit.step(0, async () => {
    // The segment may have been packed since the pass opened it.
    if (!segments.isListed(segment) || segments.isPacked(segment.segmentId)) return false;
    // The next pass finds a file that was deleted since.
    return (await unlessMissing(write())) ?? false;
  });
  // A segment that was cut has no footer until one is needed. That is no damage, so it is not reported.
  const wasDamaged = !segment.isSealed || segment.fileBytes > segment.dataEnd;
  if (isRewritten && wasDamaged) log.observe({ kind: 'repaired', file: segment.path });
}

/** Reads as `file` does, in small reads with a pause after each. */
export function throttledFile(file: ReadableFile, pace: Throttle): Pick<ReadableFile, 'read' | 'bytes'> {
  return {
    bytes: () => file.bytes(),
    read: async (position, into) => {
      let done = 0;
      while (done < into.length) {
        const chunk = into.subarray(done, done + CHUNK_BYTES);
        const count = await file.read(position + done, chunk);
        done += count;
        await pace(count);
        if (count < chunk.length) break;
      }
      return done;
    },
  };
}
