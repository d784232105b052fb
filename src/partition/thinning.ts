/**
 * Rewrites the sealed segments of a log without some of their records, oldest first. Which ones go is decided by key
 * compaction (compactor.ts) and by erasing (streams/eraser.ts).
 */
import { entryBytes, keptOf, type Log, type LogEntry, type LogIndex, StorageError } from '../../storage/index.ts';
import type { KeyMap } from './state/key-map.ts';

export interface PassRun {
  /** An empty map that is lent to the pass. Its size limits the memory of a pass, whatever the number of keys. */
  readonly map: KeyMap;
  /** A merged segment covers at most this much time, because retention goes by its newest record. */
  readonly mergedSpanMs?: number | undefined;
  /** The bytes by which the log may grow before the node refuses appends. Default: no limit. */
  readonly spareBytes?: (() => number) | undefined;
  /** Called after each chunk of work with the bytes read and written; the pass continues when it resolves. */
  pace(bytes: number): Promise<void>;
}

export type CompactionOutcome =
  | {
      readonly kind: 'done';
      readonly reclaimedBytes: number;
      readonly segmentsRewritten: number;
      /** Batches that stay as they are because their records are malformed. */
      readonly opaqueBatches: number;
      /** False: the table was full, and segments are left for the next pass. */
      readonly isComplete: boolean;
    }
  | { readonly kind: 'nothing' }
  /** The log changed, or cannot be read or written at the moment: a later pass starts again. */
  | { readonly kind: 'given-up'; readonly why: string; readonly needsSpace?: boolean };

export interface SealedSegment {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly bytes: number;
  readonly firstAppendTimeMs: number;
  readonly lastAppendTimeMs: number;
}

export interface Thinning extends Pick<PassRun, 'mergedSpanMs' | 'spareBytes'> {
  readonly log: Log;
  readonly segments: readonly SealedSegment[];
  /** Largest size of a rewritten segment: small adjacent segments are merged up to it. */
  readonly segmentBytes: number;
  /** Returns the bytes to keep of a batch: the same array when nothing is removed. */
  keep(entry: LogEntry): Uint8Array;
  /** Like keep(), for a control entry. */
  readonly keepOfControl?: ((entry: LogEntry) => Uint8Array) | undefined;
  pace(bytes: number): Promise<void>;
}

const READ_BYTES = 256 * 1024;

/** @returns undefined: the log changed meanwhile, and the segments from there on are as they were. */
export async function thinSegments(
  thinning: Thinning,
): Promise<{ readonly reclaimedBytes: number; readonly segmentsRewritten: number } | undefined> {
  const { log, keep, keepOfControl, pace } = thinning;
  let [reclaimedBytes, segmentsRewritten] = [0, 0];
  for (const group of groupsOf(thinning)) {
    // Merges small segments even if nothing is removed: otherwise a slow topic would keep several segments for every
    // day of its life.
    if (group.length === 1 && !(await hasLess(group[0]!, thinning))) continue;
    await expectSpaceFor(group, thinning);
    const plan = { keep, keepOfControl, throttle: pace };
    const rewritten = await log.rewrite(group[0]!.firstIndex, group.at(-1)!.lastIndex, plan);
    // Later segments may depend on what this group no longer holds.
    if (rewritten === undefined) return undefined;
    // A pass needs free space for only one segment at a time.
    await log.deleteUnlistedFiles();
    reclaimedBytes += rewritten.bytesBefore - rewritten.bytesAfter;
    segmentsRewritten += group.length;
  }
  return { reclaimedBytes, segmentsRewritten };
}

/** Whether any record of a segment would be removed: one without such a record is not rewritten. */
function hasLess(segment: SealedSegment, thinning: Thinning): Promise<boolean> {
  return someEntry([segment], thinning, (entry) => keptOf(entry, thinning) !== entry.payload);
}

/** Reads the entries of adjacent segments until one of them matches. */
async function someEntry(
  group: readonly SealedSegment[],
  { log, pace }: Thinning,
  matches: (entry: LogEntry) => boolean,
): Promise<boolean> {
  const { lastIndex } = group.at(-1)!;
  for (let next = group[0]!.firstIndex; next <= lastIndex;) {
    const entries = await log.read(next, READ_BYTES);
    let bytes = 0;
    for (const entry of entries) {
      if (entry.header.index > lastIndex) break;
      bytes += entryBytes(entry);
      if (matches(entry)) return true;
    }
    next = entries.at(-1)!.header.index + 1;
    await pace(bytes);
  }
  return false;
}

/**
 * A compressed batch that loses a record is stored plain, so a rewrite can make segments grow, up to their plain size.
 * A rewrite that frees space is never refused here.
 * @throws StorageError FULL if the growth would make the node refuse appends.
 */
async function expectSpaceFor(group: readonly SealedSegment[], thinning: Thinning): Promise<void> {
  const spareBytes = thinning.spareBytes?.() ?? Number.POSITIVE_INFINITY;
  if (group.reduce((sum, { bytes }) => sum + bytes, 0) <= spareBytes) return;
  let growthBytes = 0;
  await someEntry(group, thinning, (entry) => {
    growthBytes += keptOf(entry, thinning).length - entry.payload.length;
    return false;
  });
  if (growthBytes <= spareBytes) return;
  throw new StorageError(
    'FULL',
    `removing records from compressed batches needs ${growthBytes} bytes: free some space`,
  );
}

/** Groups adjacent segments that fit into one segment together. */
function groupsOf({ segments, segmentBytes, mergedSpanMs = Number.POSITIVE_INFINITY }: Thinning): SealedSegment[][] {
  const groups: SealedSegment[][] = [];
  let bytes = 0;
  for (const segment of segments) {
    const group = groups.at(-1);
    const spanMs = segment.lastAppendTimeMs - (group?.[0] ?? segment).firstAppendTimeMs;
    if (group === undefined || bytes + segment.bytes > segmentBytes || spanMs > mergedSpanMs) {
      groups.push([segment]);
      bytes = segment.bytes;
    } else {
      group.push(segment);
      bytes += segment.bytes;
    }
  }
  return groups;
}
