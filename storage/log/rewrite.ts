/**
 * Rewrites sealed segments without the records that compaction removes. The caller decides which records to remove.
 * This file guarantees that nothing else changes: every entry keeps its index, header and chain, the new segment begins
 * and ends where the old ones did, and it is read back whole before the manifest lists it. Several adjacent segments
 * become one.
 *
 * A rewrite runs concurrently with appends and reads; only reserving an id and replacing the segments are steps of the
 * write queue. Frames are flushed one by one, like any other flush, so that no large flush delays an ack. A crash
 * before the replacement leaves an unlisted file, and one after it the old files; recovery removes both.
 */
import assert from 'node:assert/strict';
import { isStorageError, StorageError } from '../disk/errors.ts';
import type { ByteCount, EntryHeader, LogEntry, LogIndex } from '../types.ts';
import { ActiveSegment } from './active-segment.ts';
import { compactEntry } from './compacted-entry.ts';
import type { DamageList } from './damage.ts';
import { entryBytes, isChained } from './format.ts';
import type { GroupCommit } from './group-commit.ts';
import type { LogContext } from './log-context.ts';
import { type LogPoint, pointAfter, samePoint, whyNotAfter } from './log-point.ts';
import type { LogReader } from './log-reader.ts';
import { type Packed, type PackLog, pack } from './pack.ts';
import { type Throttle, throttledFile } from './scrub.ts';
import { scanProven } from './segment-scan.ts';
import { createSegment, type SealedFile, type Segments } from './segments.ts';
import type { StoredSegment } from './stored-segment.ts';

/** Entries may be appended while the active segment is rewritten. After this many attempts to catch up, the rewrite is
 *  given up and tried again later. */
const CATCH_UPS_MAX = 5;
/** Bytes per read and per frame, which one event-loop tick handles. */
const CHUNK_BYTES: ByteCount = 256 * 1024;
/** A rewrite stores the manifest twice, each time with two copies of about 128 bytes for every segment of the log. */
const MANIFEST_BYTES_PER_SEGMENT: ByteCount = 512;

export interface RewritePlan {
  /** The rest of a batch's payload: the same array when nothing is removed, an empty one when nothing is left. */
  keep(entry: LogEntry): Uint8Array;
  /** Like keep(), for a control entry. What is left must have the same effect when it is applied. */
  readonly keepOfControl?: ((entry: LogEntry) => Uint8Array) | undefined;
  /** Called between chunks with the bytes read and written since. The rewrite continues when it resolves. */
  throttle(bytes: ByteCount): Promise<void>;
  /** Returns an entry that is damaged here, from a peer; undefined ends the rewrite. A plan with this function repairs
   *  and removes nothing. It may rewrite the active segment, and segments that may still be cut. */
  supply?(index: LogIndex): Promise<LogEntry | undefined>;
}

/** A repair that needs no entry of a peer. Not throttled, since other repairs wait for it. */
export const LOCAL_REPAIR: RewritePlan = {
  keep: ({ payload }) => payload,
  throttle: async () => undefined,
  supply: async () => undefined,
};

export interface Rewritten {
  /** Size of the files, before and after. */
  readonly bytesBefore: ByteCount;
  readonly bytesAfter: ByteCount;
}

export interface RewriterParts {
  readonly context: LogContext;
  readonly segments: Segments;
  readonly commit: GroupCommit;
  readonly reader: LogReader;
  readonly damage: DamageList;
}

export interface RewriterLog extends PackLog {
  /** A damaged entry was repaired. */
  supplied(header: EntryHeader): void;
  /** Several segments were merged into one. */
  merged(): Promise<void>;
}

export class Rewriter {
  readonly #parts: RewriterParts;
  readonly #log: RewriterLog;
  /** The last rewrite. Only one runs at a time. */
  #work: Promise<unknown> = Promise.resolve();
  /** Number of rewrites that are queued or running. */
  #rewrites = 0;

  constructor(parts: RewriterParts, log: RewriterLog) {
    this.#parts = parts;
    this.#log = log;
  }

  /**
   * Rewrites the sealed segments from the one with `first` to the one with `last` into one, without what `plan`
   * removes. All of them must lie at or below the commit hint, so that no cut reaches into them. For a repair they need
   * not, and the one with `last` may be the active segment, alone. Undefined when there is nothing to rewrite, or the
   * log changed meanwhile and nothing was replaced.
   * @throws StorageError CORRUPT when an entry is damaged and not supplied, OUT_OF_RANGE when a supplied entry does not
   *   fit its neighbours, FULL when the disk is full.
   */
  rewrite(first: LogIndex, last: LogIndex, plan: RewritePlan): Promise<Rewritten | undefined> {
    const rewriting = this.#enqueue(() => this.#rewrite(first, last, plan));
    const end = (): void => void this.#rewrites--;
    this.#rewrites++;
    rewriting.then(end, end);
    return rewriting;
  }

  /**
   * See pack.ts. It shares the queue with rewrites, so that no copy of erased records appears after their erasure. It
   * is throttled, so it gives way to any rewrite: readers may be waiting for a repair, and erasing has a deadline.
   */
  pack(index: LogIndex, pace: Throttle): Promise<Packed | undefined> {
    return this.#enqueue(() => pack(this.#parts, this.#log, index, { pace, isPreempted: () => this.#rewrites > 0 }));
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const running = this.#work.then(work);
    this.#work = running.catch(() => undefined);
    return running;
  }

  async #rewrite(first: LogIndex, last: LogIndex, plan: RewritePlan): Promise<Rewritten | undefined> {
    this.#log.assertOpen();
    const { segments } = this.#parts;
    const isRepair = plan.supply !== undefined;
    if (isRepair && first > segments.active.before.index) return this.#rewriteActive(plan);
    const old = segments.sealed.filter((segment) => segment.before.index < last && segment.last.index >= first);
    if (old.length === 0 || (!isRepair && old.at(-1)!.last.index > this.#log.commitHint())) return undefined;
    return this.#run(old, plan);
  }

  /** Resolves when no rewrite is running. A closed log ends one at its next step. */
  async settled(): Promise<void> {
    await this.#work;
  }

  async #run(old: readonly StoredSegment[], plan: RewritePlan): Promise<Rewritten | undefined> {
    const { context, commit, segments } = this.#parts;
    const { writing, commitHint } = this.#log;
    const segmentId = await commit.step(0, () => segments.reserveSegmentId(commitHint()));
    const made = await writing(createSegment(context, segmentId, old[0]!.before));
    const supplied: EntryHeader[] = [];
    let mayBeListed = false;
    try {
      if (!(await this.#fill(made, old.at(-1)!.last, plan, supplied))) return undefined;
      const fileBytes = await writing(context.scheduler.run('entries', () => made.seal()));
      const file = { summary: made.summary(), fileBytes };
      const throttle: Throttle = (bytes) => plan.throttle(bytes).then(this.#log.assertOpen);
      await assertReadsBack(context, made, throttle);
      await throttle(segments.sealed.length * MANIFEST_BYTES_PER_SEGMENT);
      // Until the swap returns false, the file may be listed, even after an error: it may then be the only copy.
      mayBeListed = true;
      const isSwapped = await commit.stepThatFrees(() => this.#swap(old, file, plan));
      mayBeListed = isSwapped;
      if (isSwapped) for (const header of supplied) this.#log.supplied(header);
      if (isSwapped && old.length > 1) await this.#log.merged();
      const bytesBefore = old.reduce((sum, segment) => sum + segment.fileBytes, 0);
      return isSwapped ? { bytesBefore, bytesAfter: fileBytes } : undefined;
    } finally {
      await made.file.close();
      // The file is not needed. If it cannot be removed, recovery does it.
      if (!mayBeListed) await context.disk.remove(made.path).catch(() => undefined);
    }
  }

  /**
   * Rewrites the active segment, to repair an entry that peers have in compacted form. Appends continue: new entries
   * are copied after the rest until both segments end at the same entry.
   */
  async #rewriteActive(plan: RewritePlan): Promise<Rewritten | undefined> {
    const { context, commit, segments, damage, reader } = this.#parts;
    const { writing, commitHint } = this.#log;
    const segmentId = await commit.step(0, () => segments.reserveSegmentId(commitHint()));
    const old = segments.active;
    const made = await writing(createSegment(context, segmentId, old.before));
    const supplied: EntryHeader[] = [];
    const onListed = (): void => {
      damage.note({ ...old, isSealed: false }, []);
      reader.layoutChanged();
      for (const header of supplied) this.#log.supplied(header);
    };
    let isSwapped = false;
    let mayBeListed = false;
    try {
      for (let tries = 0; tries < CATCH_UPS_MAX && !isSwapped && segments.active === old; tries += 1) {
        if (!(await this.#fill(made, old.last, plan, supplied))) return undefined;
        // The empty frame proves the frames before it, so that damage by a crash cannot look like a torn end.
        await writing(context.scheduler.run('entries', () => made.writeFrame([], commitHint())));
        await assertReadsBack(context, made, plan.throttle);
        mayBeListed = true;
        isSwapped = await commit.step(0, () => segments.replaceActive(old, made, commitHint(), onListed));
        mayBeListed = isSwapped;
      }
      return isSwapped ? { bytesBefore: old.dataEnd, bytesAfter: made.dataEnd } : undefined;
    } finally {
      if (!isSwapped && segments.active !== made) await made.close();
      if (!mayBeListed) await context.disk.remove(made.path).catch(() => undefined);
    }
  }

  /** False when the segments have changed, or damage was found in them that this rewrite does not repair. */
  async #swap(old: readonly StoredSegment[], made: SealedFile, plan: RewritePlan): Promise<boolean> {
    const { segments, damage, reader } = this.#parts;
    const isDamaged = old.some(({ segmentId }) => damage.hasIn(segmentId));
    if (isDamaged && plan.supply === undefined) return false;
    return segments.replace(old, made, this.#log.commitHint(), () => {
      for (const segment of old) damage.note(segment, []);
      reader.layoutChanged();
    });
  }

  /** False when the log was cut meanwhile. Adds repaired entries to `supplied`. */
  async #fill(made: ActiveSegment, upTo: LogPoint, plan: RewritePlan, supplied: EntryHeader[]): Promise<boolean> {
    const { context, commit } = this.#parts;
    while (made.last.index < upTo.index) {
      this.#log.assertOpen();
      // The log was cut already, though not on disk yet: the entries up to that end cannot be read any more.
      if (commit.flushed.index < upTo.index) return false;
      const read = await this.#readNext(made.last, plan, supplied);
      const entries = read.filter(({ header }) => header.index <= upTo.index).map((entry) => compacted(entry, plan));
      let bytes = 0;
      for (const entry of read) bytes += entryBytes(entry);
      for (let rest = entries; rest.length > 0;) {
        const count = ActiveSegment.frameLength(rest, { bytesMax: CHUNK_BYTES, countMax: rest.length });
        const frame = rest.slice(0, count);
        const hint = this.#log.commitHint();
        bytes += await this.#log.writing(context.scheduler.run('entries', () => made.writeFrame(frame, hint)));
        rest = rest.slice(count);
      }
      await plan.throttle(bytes);
    }
    if (samePoint(made.last, upTo)) return true;
    const what = `the rewritten segment ends at ${made.last.index}, with another state than the old one`;
    assert(plan.supply !== undefined, what);
    throw new StorageError('OUT_OF_RANGE', what, { index: upTo.index });
  }

  /** The next entries; the plan supplies damaged ones. */
  async #readNext(last: LogPoint, plan: RewritePlan, supplied: EntryHeader[]): Promise<readonly LogEntry[]> {
    try {
      const read = await this.#parts.reader.read(last.index + 1, CHUNK_BYTES);
      if (supplied.at(-1)?.index === last.index) assertFollows(read[0]!, last);
      // Intact entries inside a damaged region count as supplied, since their terms were unknown until now too.
      const hidden = read.filter(({ header }) => this.#parts.damage.covering(header.index) !== undefined);
      supplied.push(...hidden.map(({ header }) => header));
      return read;
    } catch (error) {
      if (!isStorageError(error, 'CORRUPT') || error.index !== last.index + 1) throw error;
      const entries = await this.#supplied(last, plan);
      if (entries.length === 0) throw error;
      supplied.push(...entries.map(({ header }) => header));
      return entries;
    }
  }

  /**
   * The damaged entries after `last`, up to a chunk: one by one, each would take a flush. Empty when the plan lacks
   * one of them, which ends the rewrite.
   */
  async #supplied(last: LogPoint, { supply }: RewritePlan): Promise<readonly LogEntry[]> {
    const end = this.#parts.damage.covering(last.index + 1)?.fault.after.index ?? last.index + 1;
    const entries: LogEntry[] = [];
    let bytes = 0;
    for (let before = last; before.index < end && bytes < CHUNK_BYTES;) {
      const entry = await supply?.(before.index + 1);
      if (entry === undefined) return [];
      assertFollows(entry, before);
      entries.push(entry);
      bytes += entryBytes(entry);
      before = pointAfter(entry.header);
    }
    return entries;
  }
}

/** @throws StorageError OUT_OF_RANGE when one of the two is not the original entry. */
function assertFollows({ header, headerBytes }: LogEntry, last: LogPoint): void {
  const disorder = whyNotAfter(last, header);
  if (disorder === undefined && isChained(headerBytes, header, last.chain)) return;
  const what = `this entry does not fit the damaged region: ${disorder ?? 'its chain does not follow'}`;
  throw new StorageError('OUT_OF_RANGE', what, { index: header.index });
}

/** What a plan keeps of an entry's payload. */
export function keptOf(entry: LogEntry, plan: Pick<RewritePlan, 'keep' | 'keepOfControl'>): Uint8Array {
  if (entry.header.kind === 'batch') return plan.keep(entry);
  return (entry.header.kind === 'control' ? plan.keepOfControl?.(entry) : undefined) ?? entry.payload;
}

function compacted(entry: LogEntry, plan: RewritePlan): LogEntry {
  const payload = keptOf(entry, plan);
  return payload === entry.payload ? entry : compactEntry(entry, payload);
}

/** Reads the new segment as recovery would: every byte must be intact, and the end the same. */
async function assertReadsBack({ disk, own }: LogContext, made: ActiveSegment, throttle: Throttle): Promise<void> {
  const { path, last } = made;
  const file = await disk.open(path, 'read');
  try {
    const { faults } = await scanProven(throttledFile(file, throttle), own, { ...made.summary(), path }, (header) =>
      assert(header.index <= last.index && pointAfter(header).nextOffset <= last.nextOffset, 'in its range'),
    );
    if (faults.length === 0) return;
    const { position } = faults[0]!;
    throw new StorageError('CORRUPT', 'a rewritten segment reads back with other bytes', { file: path, position });
  } finally {
    await file.close();
  }
}
