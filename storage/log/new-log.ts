/**
 * Creates the files of an empty log, and opens them without recovery.
 *
 * Crash safety: the files are written in a directory that the next start removes. Each gets one durable write, which
 * covers its bytes and its size, and one flush of the directory covers the three names. Only then does the caller
 * rename the directory. So a log directory that survives a crash is complete, and the content of a log that this
 * process has just created is known without reading it.
 */
import { type Disk, joinPath } from '../disk/disk.ts';
import { NO_CONTINUATION } from '../journal/continuation.ts';
import type { Offset } from '../types.ts';
import { ActiveSegment } from './active-segment.ts';
import { DamageList } from './damage.ts';
import { NO_DOUBT } from './doubt.ts';
import { encodeFirstHardState, HARD_STATE_NAME, HardStateFile } from './hard-state.ts';
import type { LogContext } from './log-context.ts';
import { START_POINT } from './log-point.ts';
import { encodeManifest, MANIFEST_NAME, type Manifest } from './manifest.ts';
import type { Recovered } from './recovery.ts';
import { encodeSegmentHeader } from './segment-header.ts';
import { Segments } from './segments.ts';
import { segmentPath } from './stored-segment.ts';
import { TailPoints } from './tail-points.ts';
import { TermRuns } from './term-runs.ts';

/** Writes the files into an empty directory that is not in use yet. They are durable when it resolves. */
export async function createLogFiles({ disk, directory, own }: LogContext, firstOffset: Offset = 0): Promise<Manifest> {
  const active = { segmentId: 1, before: { ...START_POINT, nextOffset: firstOffset } };
  const manifest: Manifest = { ...own, generation: 1, nextSegmentId: 2, commitHint: 0, sealed: [], active };
  await createFile(disk, joinPath(directory, HARD_STATE_NAME), encodeFirstHardState(own));
  await createFile(disk, segmentPath(directory, active.segmentId), [encodeSegmentHeader({ ...own, ...active })]);
  await createFile(disk, joinPath(directory, MANIFEST_NAME), [encodeManifest(manifest)]);
  await disk.syncDirectory(directory);
  return manifest;
}

/** Opens the files that createLogFiles() has just written, after their directory was renamed. */
export async function openNewLog(context: LogContext, manifest: Manifest): Promise<Recovered> {
  const { disk, directory, own } = context;
  const { segmentId, before } = manifest.active;
  const path = segmentPath(directory, segmentId);
  const hardState = await HardStateFile.openNew(disk, directory, own);
  try {
    const file = await disk.open(path, 'write', 'durable-writes');
    const active = ActiveSegment.fresh({ path, file, diskUuid: own.diskUuid, segmentId, before });
    return {
      unlisted: [],
      segments: new Segments(context, manifest, [], active),
      hardState,
      termRuns: new TermRuns(before),
      tail: new TailPoints(before),
      commitHint: manifest.commitHint,
      damage: new DamageList(),
      latestSnapshot: undefined,
      snapshotIndexes: [],
      journaled: NO_CONTINUATION,
      torn: undefined,
      doubt: NO_DOUBT,
      repaired: [],
      missing: [],
    };
  } catch (error) {
    await hardState.close();
    throw error;
  }
}

async function createFile(disk: Disk, path: string, chunks: readonly Uint8Array[]): Promise<void> {
  const file = await disk.open(path, 'create', 'durable-writes');
  try {
    await file.writeDurable(0, chunks);
  } finally {
    await file.close();
  }
}
