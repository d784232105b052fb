/**
 * Checks every byte of a data directory for `logdrive wal verify`: what is intact, what is the torn end of an
 * unfinished write, what is damaged and where, and what a node does about it. Reads only.
 *
 * It also reports whether a node would open each log. For this it runs recovery itself, on a disk that changes nothing.
 */

import { type Disk, joinPath, PAGE_BYTES } from '../disk/disk.ts';
import { DryRunDisk } from '../disk/dry-run-disk.ts';
import { isStorageError, isUnreadable } from '../disk/errors.ts';
import { readOrNothing } from '../disk/file-window.ts';
import { isTemporary, readWhole } from '../disk/small-file.ts';
import { RESERVE_NAME } from '../disk/space-reserve.ts';
import { continuationOf } from '../journal/continuation.ts';
import { usesJournal } from '../journal/journal.ts';
import { generationOf, journalName } from '../journal/journal-file.ts';
import {
  ADMIN_NAME,
  CLEAN_POINT_NAME,
  FORGOTTEN_INFIX,
  groupIdOf,
  groupName,
  isLeftover,
  isNoteName,
  logsPath,
  lostGroupIdOf,
  STANDING_NAME,
} from '../log/data-directory.ts';
import { describeLoss, isDoubtFile, joinLosses, type Loss, loadDoubt } from '../log/doubt.ts';
import type { SegmentSummary } from '../log/footer.ts';
import { decodeHardStateSlot, HARD_STATE_NAME } from '../log/hard-state.ts';
import { decodeIdentity, IDENTITY_NAME, type Identity } from '../log/identity.ts';
import { decodeIncomingKey, INCOMING_NAME } from '../log/incoming-snapshot.ts';
import type { LogPoint } from '../log/log-point.ts';
import { decodeManifest, loadManifest, MANIFEST_NAME, type Manifest } from '../log/manifest.ts';
import { openSegment } from '../log/open-segment.ts';
import { PackedFile } from '../log/packed-file.ts';
import { storedMarks } from '../log/segment-copy.ts';
import {
  assertOwn,
  decodeSegmentHeader,
  isInPlace,
  type LogIdentity,
  SEGMENT_HEADER_BYTES,
} from '../log/segment-header.ts';
import { scanFrames } from '../log/segment-scan.ts';
import { decodeSnapshot, snapshotIndexOf } from '../log/snapshot.ts';
import { segmentIdOf, segmentPath } from '../log/stored-segment.ts';
import { provenLoss, WITNESS_NAME, Witness } from '../log/witness.ts';
import type { ByteCount, GroupId, LogIndex } from '../types.ts';
import {
  FETCHED,
  type FileFacts,
  type FileReport,
  type Finding,
  findingOf,
  missing,
  REFUSES_LOG,
  REFUSES_NODE,
  readTwoCopies,
  reportOn,
  type Unrepaired,
  uncountedFile,
} from './file-report.ts';
import { inspectJournal, NO_JOURNAL } from './inspect-journal.ts';
import { repairReplica } from './offline-repair.ts';
import { reportSetAside, verifyStandings } from './verify-standings.ts';

/** The result of opening one log at a start. */
export interface LogVerdict {
  readonly groupId: GroupId;
  readonly path: string;
  /** 'waits for peers': entries are damaged here, and peers have them. */
  readonly start: 'opens' | 'waits for peers' | 'refused';
  readonly unmended: readonly Unrepaired[];
}

/** Returns the entries that a log has provably lost, given the last entry of its active segment. */
type LossAfter = (segmentId: number, last: LogPoint) => Promise<Loss | undefined>;

const LOST_END =
  'a node copies them from other replicas; without any, it stops this partition until `logdrive cluster accept-end`';
const FORGOTTEN: Finding = {
  state: 'leftover',
  what: 'the log of a topic that the catalog has lost',
  remedy: 'no node uses it; delete it when you no longer need its records',
};

/** Reports on every file of a data directory, or on those with entries of group `only`. */
export async function* verifyFiles(disk: Disk, path: string, only?: GroupId): AsyncGenerator<FileReport> {
  const identity = await identityOf(disk, path);
  if (only === undefined) yield* verifyTop(disk, path, identity);
  // On a running node, a witnessed entry moves from the journal to its segment. Reading in this order cannot miss it.
  const witness = await Witness.load(disk, path, []);
  const hasJournal = identity !== undefined && (only === undefined || usesJournal(only));
  const journal = hasJournal ? await inspectJournal(disk, path) : NO_JOURNAL;
  yield* journal.files;
  const logs = logsPath(path);
  if ((await disk.stat(logs)) === undefined) {
    yield missing(logs, 'logs', undefined, REFUSES_NODE);
    return;
  }
  yield* verifyStandings(disk, path, identity, only);
  for (const { name, kind } of await disk.list(logs)) {
    const groupId = groupIdOf(name);
    if (only !== undefined && groupId !== only) continue;
    const file = joinPath(logs, name);
    if (groupId !== undefined && kind === 'directory') {
      yield* verifyLog(disk, file, groupId, identity, async (segmentId, last) => {
        const records = journal.records.filter((record) => record.groupId === groupId);
        const index = last.index + continuationOf(records, segmentId, last).entries.length;
        // Without the identity, the journal cannot be read.
        const found = identity && provenLoss({ segmentId, index }, witness.endOf(groupId));
        return joinLosses([found, (await loadDoubt({ disk, directory: file })).loss]);
      });
    } else if (name.includes(FORGOTTEN_INFIX))
      yield reportOn({ file, kind: 'leftover', groupId, bytes: 0 }, [FORGOTTEN]);
    else if (lostGroupIdOf(name) !== undefined) yield reportSetAside(file, lostGroupIdOf(name));
    else yield uncountedFile(file, isLeftover(name), undefined, (await disk.stat(file))?.bytes ?? 0);
  }
}

/** The result of opening one log at a start. Undefined when the directory has no readable identity. */
export async function verifyStart(disk: Disk, path: string, groupId: GroupId): Promise<LogVerdict | undefined> {
  const identity = await identityOf(disk, path);
  if (identity === undefined) return undefined;
  const unmended = await repairReplica(new DryRunDisk(disk), path, identity, groupId);
  const isRefused = unmended.some(({ needs }) => needs !== 'peer');
  const start = isRefused ? 'refused' : unmended.length > 0 ? 'waits for peers' : 'opens';
  return { groupId, path: joinPath(logsPath(path), groupName(groupId)), start, unmended };
}

async function identityOf(disk: Disk, path: string): Promise<Identity | undefined> {
  const file = joinPath(path, IDENTITY_NAME);
  if ((await disk.stat(file)) === undefined) return undefined;
  try {
    return decodeIdentity(await readWhole(disk, file), file)?.identity;
  } catch (error) {
    if (!isStorageError(error, 'UNSUPPORTED') && !isUnreadable(error)) throw error;
    return undefined;
  }
}

async function* verifyTop(disk: Disk, path: string, identity: Identity | undefined): AsyncGenerator<FileReport> {
  for (const { name, kind } of await disk.list(path)) {
    const file = joinPath(path, name);
    if ((name === 'logs' || name === STANDING_NAME) && kind === 'directory') continue;
    if (identity?.journal?.some(({ generation }) => journalName(generation) === name)) continue;
    const isJournal = generationOf(name) !== undefined;
    const bytes = (await disk.stat(file))?.bytes ?? 0;
    const facts = { file, groupId: undefined, bytes };
    if (name === IDENTITY_NAME) {
      const { findings } = await readTwoCopies(disk, file, decodeIdentity, REFUSES_NODE);
      yield reportOn({ ...facts, kind: 'identity' }, findings);
    } else if (name === 'lock') yield reportOn({ ...facts, kind: 'lock' }, []);
    // The next start replaces the admin file.
    else if (name === ADMIN_NAME) yield reportOn({ ...facts, kind: 'admin' }, []);
    // A node starts without a note that is damaged.
    else if (isNoteName(name)) yield reportOn({ ...facts, kind: 'note' }, []);
    // The content of the reserve has no meaning: it only occupies space.
    else if (name === RESERVE_NAME) yield reportOn({ ...facts, kind: 'reserve' }, []);
    // A node replaces damaged slots of the witness by itself.
    else if (name === WITNESS_NAME) yield reportOn({ ...facts, kind: 'witness' }, []);
    // Only the identity says which files of the journal are in use, and how to check them.
    else if (isJournal && identity === undefined) yield reportOn({ ...facts, kind: 'journal' }, []);
    else yield uncountedFile(file, isJournal || isTemporary(name) || name.startsWith('lock.'), undefined, bytes);
  }
  if ((await disk.stat(joinPath(path, IDENTITY_NAME))) === undefined) {
    yield missing(joinPath(path, IDENTITY_NAME), 'identity', undefined, REFUSES_NODE);
  }
}

async function* verifyLog(
  disk: Disk,
  path: string,
  groupId: GroupId,
  identity: Identity | undefined,
  lossAfter: LossAfter,
): AsyncGenerator<FileReport> {
  const items = await disk.list(path);
  const manifestFile = joinPath(path, MANIFEST_NAME);
  const checked = await checkManifest(disk, path, groupId, identity);
  if (checked === undefined) yield missing(manifestFile, 'manifest', groupId, REFUSES_LOG);
  else yield checked.verdict;
  const manifest = checked?.manifest;
  if (!items.some(({ name }) => name === HARD_STATE_NAME)) {
    yield missing(joinPath(path, HARD_STATE_NAME), 'hard state', groupId, REFUSES_LOG);
  }
  let lastTerm = 0;
  const atEnd: LossAfter = (segmentId, last) => {
    lastTerm = last.term;
    return lossAfter(segmentId, last);
  };
  // The hard state comes after the segments, whose last term it must have reached.
  const rank = ({ name }: { readonly name: string }): number => Number(name === HARD_STATE_NAME);
  for (const { name } of items.toSorted((a, b) => rank(a) - rank(b))) {
    const file = joinPath(path, name);
    const bytes = (await disk.stat(file))?.bytes ?? 0;
    const facts = { file, groupId, bytes };
    const segmentId = segmentIdOf(name);
    if (name === MANIFEST_NAME) continue;
    if (name === HARD_STATE_NAME) yield await verifyHardState(disk, facts, manifest, lastTerm);
    else if (segmentId !== undefined) yield await verifySegment(disk, facts, segmentId, manifest, atEnd);
    else if (snapshotIndexOf(name) !== undefined) yield await verifySnapshot(disk, facts, manifest);
    else if (isDoubtFile(name)) yield reportOn({ ...facts, kind: 'doubt' }, []);
    // A node ignores this file if it is damaged, and the next pass replaces it.
    else if (name === CLEAN_POINT_NAME) yield reportOn({ ...facts, kind: 'compaction progress' }, []);
    else if (name === INCOMING_NAME) yield await verifyIncoming(disk, facts, manifest);
    else yield uncountedFile(file, isTemporary(name), groupId, bytes);
  }
  if (manifest === undefined) return;
  for (const { segmentId } of [...manifest.sealed, manifest.active]) {
    const file = segmentPath(path, segmentId);
    if ((await disk.stat(file)) !== undefined) continue;
    yield missing(file, 'segment', groupId, segmentId === manifest.active.segmentId ? REFUSES_LOG : FETCHED);
  }
}

async function checkManifest(
  disk: Disk,
  path: string,
  groupId: GroupId,
  identity: Identity | undefined,
): Promise<{ verdict: FileReport; manifest: Manifest | undefined } | undefined> {
  const file = joinPath(path, MANIFEST_NAME);
  if ((await disk.stat(file)) === undefined) return undefined;
  const { content: bytes, findings } = await readTwoCopies(disk, file, decodeManifest, REFUSES_LOG);
  const facts: FileFacts = { file, kind: 'manifest', groupId, bytes: bytes.length };
  if (findings.some(({ state }) => state !== 'mendable'))
    return { verdict: reportOn(facts, findings), manifest: undefined };
  const { manifest } = decodeManifest(bytes, file)!;
  try {
    const { clusterId, diskUuid } = manifest;
    const own = identity && { clusterId: identity.clusterId ?? clusterId, groupId, diskUuid: identity.diskUuid };
    await loadManifest(disk, path, own ?? { clusterId, groupId, diskUuid });
  } catch (error) {
    findings.push(findingOf(error, REFUSES_LOG));
  }
  return { verdict: reportOn(facts, findings), manifest };
}

async function verifyHardState(
  disk: Disk,
  facts: Omit<FileFacts, 'kind'>,
  manifest: Manifest | undefined,
  lastTerm: number,
): Promise<FileReport> {
  const whole: FileFacts = { ...facts, kind: 'hard state' };
  // Only the manifest says to which disk and group its slots must belong.
  if (manifest === undefined) return reportOn(whole, []);
  const bad: ByteCount[] = [];
  const sequences = new Set<number>();
  let term = 0;
  try {
    const bytes = await readWhole(disk, facts.file);
    for (const position of [0, PAGE_BYTES]) {
      const block = bytes.subarray(position, position + PAGE_BYTES);
      const slot = decodeHardStateSlot(block, manifest, facts.file);
      if (slot === undefined) bad.push(position);
      else sequences.add(slot.sequence);
      term = Math.max(term, slot?.state.term ?? 0);
    }
  } catch (error) {
    return reportOn(whole, [findingOf(error, REFUSES_LOG)]);
  }
  if (bad.length === 2) {
    const finding = { state: 'damaged', position: 0, what: 'both slots are damaged', remedy: REFUSES_LOG } as const;
    return reportOn(whole, [finding]);
  }
  if (term < lastTerm) {
    const what = `the disk has lost a write: the hard state has term ${term}, but the log ends in term ${lastTerm}`;
    const remedy = 'at its next start, a sole voter raises its term, and any other replica copies the log again';
    return reportOn(whole, [{ state: 'damaged', position: 0, what, remedy }]);
  }
  const remedy = 'a start restores it from the other slot';
  if (bad.length === 1) {
    return reportOn(whole, [{ state: 'mendable', position: bad[0]!, what: 'one of its two slots is damaged', remedy }]);
  }
  // A save was interrupted between its two slots, so its term and vote were not used yet.
  const what = 'the two slots differ: a save was stopped between them';
  return reportOn(whole, sequences.size === 2 ? [{ state: 'leftover', position: PAGE_BYTES, what, remedy }] : []);
}

async function verifySegment(
  disk: Disk,
  facts: Omit<FileFacts, 'kind'>,
  segmentId: number,
  manifest: Manifest | undefined,
  lossAfter: LossAfter,
): Promise<FileReport> {
  const whole: FileFacts = { ...facts, kind: 'segment' };
  if (manifest === undefined) return reportOn(whole, []);
  const end = manifest.sealed.find((one) => one.segmentId === segmentId);
  const before = end?.before ?? (manifest.active.segmentId === segmentId ? manifest.active.before : undefined);
  if (before === undefined) {
    if (segmentId <= manifest.nextSegmentId) return uncountedFile(facts.file, true, facts.groupId, facts.bytes);
    const what = `segment ${segmentId} is newer than the manifest, which was replaced by an old one`;
    return reportOn(whole, [{ state: 'damaged', what, remedy: REFUSES_LOG }]);
  }
  const findings: Finding[] = [];
  let entries = 0;
  const file = await openSegment(disk, facts.file);
  try {
    const header = await readOrNothing(file, 0, SEGMENT_HEADER_BYTES);
    findings.push(...checkHeader(header, manifest, { segmentId, before }, facts.file));
    // The rest of a newer format would only look like damage.
    if (findings[0]?.state === 'unsupported') return reportOn(whole, findings);
    const { diskUuid, groupId } = manifest;
    const target = { file, path: facts.file, diskUuid, groupId, segmentId, before, proven: end };
    const frames = scanFrames({ ...target, end: end?.dataEnd ?? facts.bytes });
    for (let next = await frames.next(); ; next = await frames.next()) {
      if (!next.done) {
        entries += next.value.entries.length;
        continue;
      }
      const { faults, tornBytes, dataEnd, last } = next.value;
      for (const fault of faults) findings.push(damageOf(fault.position, fault.before.index, fault.after.index));
      const loss = end === undefined ? await lossAfter(segmentId, last) : undefined;
      if (loss !== undefined) {
        findings.push({ state: 'damaged', position: dataEnd, ...loss, what: describeLoss(loss), remedy: LOST_END });
      } else if (tornBytes > 0) {
        const what = `${tornBytes} bytes of a write that was never confirmed`;
        findings.push({ state: 'torn end', position: dataEnd, what, remedy: 'a start cuts them' });
      }
      break;
    }
    if (end !== undefined) {
      const segment = { ...end, path: facts.file };
      if (file instanceof PackedFile) findings.push(...(await checkPacked(file, segment)));
      const isOwn = file instanceof PackedFile || (await storedMarks(file, segment)) !== undefined;
      const what = 'its footer or sparse index is missing or damaged';
      const remedy = 'both are created from the entries at the next read';
      if (!isOwn) findings.push({ state: 'derived', position: end.dataEnd, what, remedy });
    }
  } catch (error) {
    findings.push(findingOf(error, REFUSES_LOG));
  } finally {
    await file.close();
  }
  return reportOn({ ...whole, entries }, findings);
}

/** Checks the derived parts of a packed file. Positions of its entries are those in the plain segment. */
async function checkPacked(file: PackedFile, segment: SegmentSummary & { readonly path: string }): Promise<Finding[]> {
  const remedy = 'the scrub or `wal repair` packs the segment again';
  const position = await file.findDerivedDamage();
  if (position !== undefined) {
    return [{ state: 'mendable', position, what: 'its header, block table or trailer is damaged', remedy }];
  }
  if ((await storedMarks(file, segment)) !== undefined) return [];
  return [{ state: 'mendable', what: 'its packed footer is damaged', remedy }];
}

function checkHeader(
  block: Uint8Array,
  own: LogIdentity,
  expected: { readonly segmentId: number; readonly before: LogPoint },
  file: string,
): Finding[] {
  try {
    const header = decodeSegmentHeader(block, file);
    if (header !== undefined) assertOwn(header, own, file);
    if (header !== undefined && isInPlace(header, expected.segmentId, expected.before)) return [];
    const what = header === undefined ? 'its header is damaged' : `its header belongs to segment ${header.segmentId}`;
    return [{ state: 'mendable', position: 0, what, remedy: 'a start restores it from the manifest' }];
  } catch (error) {
    return [findingOf(error, REFUSES_LOG)];
  }
}

function damageOf(position: ByteCount, before: LogIndex, lastIndex: LogIndex): Finding {
  const firstIndex = before + 1;
  const what = lastIndex < firstIndex ? 'frame headers are damaged' : `entries ${firstIndex}..${lastIndex} are damaged`;
  const remedy =
    lastIndex < firstIndex ? 'they are restored from the entries around them' : 'a node fetches them from its peers';
  return { state: lastIndex < firstIndex ? 'mendable' : 'damaged', position, firstIndex, lastIndex, what, remedy };
}

async function verifySnapshot(
  disk: Disk,
  facts: Omit<FileFacts, 'kind'>,
  manifest: Manifest | undefined,
): Promise<FileReport> {
  const whole: FileFacts = { ...facts, kind: 'snapshot' };
  if (manifest === undefined) return reportOn(whole, []);
  const index = snapshotIndexOf(facts.file.slice(facts.file.lastIndexOf('/') + 1))!;
  const remedy = 'it is not used; a node uses an older one, or gets the state from a peer';
  try {
    const snapshot = decodeSnapshot(await readWhole(disk, facts.file), manifest, facts.file);
    if (snapshot?.index === index) return reportOn(whole, []);
    const what =
      snapshot === undefined ? 'it fails its checksum' : `it contains the snapshot of index ${snapshot.index}`;
    return reportOn(whole, [{ state: 'damaged', position: 0, firstIndex: index, lastIndex: index, what, remedy }]);
  } catch (error) {
    return reportOn(whole, [findingOf(error, remedy)]);
  }
}

/** Checks an unfinished transfer. Nothing depends on it; a damaged first page only means that the transfer starts
 *  again. */
async function verifyIncoming(
  disk: Disk,
  facts: Omit<FileFacts, 'kind'>,
  manifest: Manifest | undefined,
): Promise<FileReport> {
  const whole: FileFacts = { ...facts, kind: 'incoming snapshot' };
  if (manifest === undefined) return reportOn(whole, []);
  const remedy = 'it is not used; the transfer starts again';
  try {
    if (decodeIncomingKey(await readWhole(disk, facts.file), manifest, facts.file) !== undefined)
      return reportOn(whole, []);
    const what = 'its first page does not identify a snapshot';
    return reportOn(whole, [{ state: 'leftover', position: 0, what, remedy }]);
  } catch (error) {
    return reportOn(whole, [findingOf(error, remedy)]);
  }
}
