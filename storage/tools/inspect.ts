/**
 * Reads a data directory without its lock and without writing: for `logdrive wal`, for tests, and for a copy of a disk.
 * Reports what is there and what is wrong. Throws only when the disk fails, never for damaged content. While a node is
 * running, the result may be outdated at once.
 */

import { type Disk, joinPath, type ReadableFile } from '../disk/disk.ts';
import { StorageError } from '../disk/errors.ts';
import { readOrNothing } from '../disk/file-window.ts';
import { readWhole } from '../disk/small-file.ts';
import { continuationOf } from '../journal/continuation.ts';
import { groupIdOf, logsPath } from '../log/data-directory.ts';
import { readFooter } from '../log/footer.ts';
import type { FrameHeader } from '../log/frame.ts';
import { HARD_STATE_NAME, readHardState } from '../log/hard-state.ts';
import { IDENTITY_NAME, type Identity, loadIdentity } from '../log/identity.ts';
import type { Mark } from '../log/index-table.ts';
import { type LogPoint, pointAfter } from '../log/log-point.ts';
import { decodeManifest, MANIFEST_NAME, type Manifest } from '../log/manifest.ts';
import { openSegment, withSegment } from '../log/open-segment.ts';
import { PackedFile } from '../log/packed-file.ts';
import { decodeSegmentHeader, SEGMENT_HEADER_BYTES } from '../log/segment-header.ts';
import { type Fault, scanFrames } from '../log/segment-scan.ts';
import { decodeSnapshot, snapshotIndexOf } from '../log/snapshot.ts';
import { segmentIdOf, segmentPath } from '../log/stored-segment.ts';
import type { ByteCount, EntryHeader, GroupId, HardState, LogIndex, Offset, Term } from '../types.ts';
import type { FileReport } from './file-report.ts';
import { inspectJournal, type LocatedRecord, NO_JOURNAL } from './inspect-journal.ts';

/** A problem with a file, as text. */
export interface Problem {
  readonly file: string;
  readonly what: string;
}

export interface SegmentReport {
  readonly path: string;
  readonly segmentId: number;
  readonly groupId: GroupId;
  readonly diskUuid: string;
  readonly isSealed: boolean;
  readonly before: LogPoint;
  /** The end of a sealed segment, from the manifest. That of the active segment is found by reading it. */
  readonly end: { readonly last: LogPoint; readonly dataEnd: ByteCount; readonly frames: number } | undefined;
  /** Size of the plain file. */
  readonly fileBytes: ByteCount;
  /** Size of the file if it is packed. */
  readonly packedBytes: ByteCount | undefined;
  /** The journal's records of the log, if this is its active segment. */
  readonly records: readonly LocatedRecord[];
}

export interface SnapshotReport {
  readonly path: string;
  readonly index: LogIndex;
  readonly bytes: ByteCount;
  /** Undefined when the file is damaged. */
  readonly content: { readonly term: Term; readonly nextOffset: Offset; readonly stateBytes: ByteCount } | undefined;
}

export interface LogReport {
  readonly groupId: GroupId;
  readonly path: string;
  readonly manifest: Manifest | undefined;
  readonly hardState: HardState | undefined;
  readonly segments: readonly SegmentReport[];
  readonly snapshots: readonly SnapshotReport[];
  readonly problems: readonly Problem[];
}

export interface DirectoryReport {
  readonly path: string;
  readonly identity: Identity | undefined;
  readonly journal: readonly FileReport[];
  readonly logs: readonly LogReport[];
  readonly problems: readonly Problem[];
}

/** An entry that continues the active segment, and is only in the journal so far. The position is that of its block. */
export interface JournaledItem extends Pick<LocatedRecord, 'file' | 'position' | 'commitHint'> {
  readonly kind: 'journaled';
  readonly header: EntryHeader;
}

/** One item of a segment, in the order of the file. Faults come last, since the whole file must be read to know
 *  them. */
export type SegmentItem =
  | { readonly kind: 'frame'; readonly frame: FrameHeader }
  | { readonly kind: 'entry'; readonly header: EntryHeader; readonly position: ByteCount; readonly frame: number }
  | ({ readonly kind: 'fault' } & Fault)
  | JournaledItem
  | {
      readonly kind: 'end';
      readonly position: ByteCount;
      /** The last entry, which may be a journaled one. */
      readonly last: LogPoint;
      readonly frames: number;
      /** Bytes after the end that a start would cut. */
      readonly tornBytes: ByteCount;
    };

export async function inspectDirectory(disk: Disk, path: string): Promise<DirectoryReport> {
  const problems: Problem[] = [];
  const identityFile = joinPath(path, IDENTITY_NAME);
  const found = await recordProblems(problems, identityFile, () => loadIdentity(disk, path));
  if (found?.isWhole === false) problems.push({ file: identityFile, what: 'one of its two copies is damaged' });
  const identity = found?.identity;
  // The journal is read first, because a running node moves its entries to the segments.
  const { files: journal, records } = identity === undefined ? NO_JOURNAL : await inspectJournal(disk, path);
  const logs: LogReport[] = [];
  if ((await disk.stat(logsPath(path))) === undefined) {
    problems.push({ file: logsPath(path), what: 'there are no logs' });
    return { path, identity, journal, logs, problems };
  }
  for (const { name } of await disk.list(logsPath(path))) {
    const groupId = groupIdOf(name);
    const file = joinPath(logsPath(path), name);
    if (groupId === undefined) problems.push({ file, what: 'part of an unfinished change' });
    else logs.push(await inspectLog(disk, file, groupId, records));
  }
  return { path, identity, journal, logs, problems };
}

/** All items of one segment, checked. */
export async function* inspectSegment(
  disk: Disk,
  segment: SegmentReport,
): AsyncGenerator<SegmentItem, void, undefined> {
  const file = await openSegment(disk, segment.path);
  try {
    const { path, diskUuid, groupId, segmentId, before, end } = segment;
    const fileEnd = end?.dataEnd ?? (await file.bytes());
    const frames = scanFrames({ file, path, diskUuid, groupId, segmentId, before, end: fileEnd, proven: end });
    let next = await frames.next();
    while (!next.done) {
      const { frame, entries } = next.value;
      yield { kind: 'frame', frame };
      for (const entry of entries) yield { kind: 'entry', ...entry, frame: frame.sequence };
      next = await frames.next();
    }
    const { faults, dataEnd, last, frames: count, tornBytes } = next.value;
    for (const fault of faults) yield { kind: 'fault', ...fault };
    const journaled = journaledItems(segment, last);
    yield* journaled;
    const newest = journaled.at(-1)?.header;
    yield { kind: 'end', position: dataEnd, last: newest ? pointAfter(newest) : last, frames: count, tornBytes };
  } finally {
    await file.close();
  }
}

function journaledItems({ records, segmentId }: SegmentReport, last: LogPoint): JournaledItem[] {
  const replayed = new Set(continuationOf(records, segmentId, last).entries);
  return records.flatMap(({ entries, file, position, commitHint }) =>
    entries
      .filter((entry) => replayed.has(entry))
      .map(({ header }) => ({
        kind: 'journaled',
        header,
        file,
        position,
        commitHint: Math.min(commitHint, header.index),
      })),
  );
}

/** The sparse index of a sealed segment; undefined when it is missing or damaged. */
export async function inspectMarks(disk: Disk, segment: SegmentReport): Promise<readonly Mark[] | undefined> {
  const { path, end } = segment;
  if (end === undefined) return undefined;
  return withSegment(disk, path, (file) => recordProblems([], path, () => readFooter(file, { ...segment, ...end })));
}

async function inspectLog(
  disk: Disk,
  path: string,
  groupId: GroupId,
  records: readonly LocatedRecord[],
): Promise<LogReport> {
  const problems: Problem[] = [];
  const names = (await disk.list(path)).map((item) => item.name);
  const manifest = await inspectManifest(disk, path, problems);
  const report = { groupId, path, manifest, problems };
  const hardStateFile = joinPath(path, HARD_STATE_NAME);
  const hardState =
    manifest && (await recordProblems(problems, hardStateFile, () => readHardState(disk, path, manifest)));
  if (manifest !== undefined && hardState === undefined && !problems.some((one) => one.file === hardStateFile)) {
    problems.push({ file: hardStateFile, what: 'both slots are damaged' });
  }
  if (manifest === undefined) return { ...report, hardState: undefined, segments: [], snapshots: [] };
  const listed = [
    ...manifest.sealed.map((end) => ({ segmentId: end.segmentId, before: end.before, end })),
    { ...manifest.active, end: undefined },
  ];
  const segments: SegmentReport[] = [];
  for (const { segmentId, before, end } of listed) {
    const segment = segmentPath(path, segmentId);
    if ((await disk.stat(segment)) === undefined) {
      problems.push({ file: segment, what: 'the manifest lists this segment, and it is missing' });
      continue;
    }
    const sizes = await withSegment(disk, segment, (file) => inspectFile(file, segment, end?.dataEnd, problems));
    const { diskUuid } = manifest;
    segments.push({
      path: segment,
      segmentId,
      groupId,
      diskUuid,
      isSealed: end !== undefined,
      before,
      end,
      ...sizes,
      records: end === undefined ? records.filter((record) => record.groupId === groupId) : [],
    });
  }
  for (const name of names) {
    const id = segmentIdOf(name);
    if (id !== undefined && !listed.some((one) => one.segmentId === id)) {
      problems.push({ file: joinPath(path, name), what: 'the manifest does not list this segment' });
    }
  }
  return { ...report, hardState, segments, snapshots: await inspectSnapshots(disk, path, names, manifest, problems) };
}

async function inspectManifest(disk: Disk, path: string, problems: Problem[]): Promise<Manifest | undefined> {
  const file = joinPath(path, MANIFEST_NAME);
  const decoded = await recordProblems(problems, file, async () => decodeManifest(await readWhole(disk, file), file));
  if (decoded === undefined && !problems.some((problem) => problem.file === file)) {
    problems.push({ file, what: 'both copies are damaged' });
  }
  if (decoded?.isWhole === false) problems.push({ file, what: 'one of its two copies is damaged' });
  return decoded?.manifest;
}

/** Checks the size and the header of a segment. */
async function inspectFile(
  file: ReadableFile,
  path: string,
  dataEnd: ByteCount | undefined,
  problems: Problem[],
): Promise<Pick<SegmentReport, 'fileBytes' | 'packedBytes'>> {
  const fileBytes = await file.bytes();
  if (dataEnd !== undefined && fileBytes < dataEnd) {
    problems.push({ file: path, what: `it has ${fileBytes} bytes, its entries end at ${dataEnd}` });
  }
  if (file instanceof PackedFile) {
    const position = await recordProblems(problems, path, () => file.findDerivedDamage());
    if (position !== undefined) problems.push({ file: path, what: 'its header, block table or trailer is damaged' });
    return { fileBytes, packedBytes: file.diskBytes };
  }
  const block = await readOrNothing(file, 0, SEGMENT_HEADER_BYTES);
  const header = await recordProblems(problems, path, async () => decodeSegmentHeader(block, path));
  if (header === undefined) problems.push({ file: path, what: 'its header is damaged; a start restores it' });
  return { fileBytes, packedBytes: undefined };
}

async function inspectSnapshots(
  disk: Disk,
  path: string,
  names: readonly string[],
  manifest: Manifest,
  problems: Problem[],
): Promise<SnapshotReport[]> {
  const reports: SnapshotReport[] = [];
  for (const name of names) {
    const index = snapshotIndexOf(name);
    if (index === undefined) continue;
    const file = joinPath(path, name);
    const bytes = (await recordProblems(problems, file, () => readWhole(disk, file))) ?? new Uint8Array(0);
    const snapshot = await recordProblems(problems, file, async () => decodeSnapshot(bytes, manifest, file));
    if (snapshot === undefined) problems.push({ file, what: 'this snapshot is damaged' });
    const content = snapshot && {
      term: snapshot.term,
      nextOffset: snapshot.nextOffset,
      stateBytes: snapshot.state.length,
    };
    reports.push({ path: file, index, bytes: bytes.length, content });
  }
  return reports;
}

/** Adds an error about the content of a file to `problems`. Other errors are failures of the disk and go to the
 *  caller. */
async function recordProblems<T>(problems: Problem[], file: string, read: () => Promise<T>): Promise<T | undefined> {
  try {
    return await read();
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
    problems.push({ file: error.file ?? file, what: error.message });
    return undefined;
  }
}
