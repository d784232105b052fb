/**
 * Writes a damaged entry again in place, byte for byte. The entry comes from a peer; its position and size follow from
 * the intact data around it. Entries of a damaged region are repaired in index order, since the size of each determines
 * where the next begins. Lost frame headers of the region are written first. Nothing outside the region changes.
 *
 * After a crash in between, the next open finds a shorter damaged region. Repairs run as steps of the write queue, so
 * no flush is in flight.
 */
import assert from 'node:assert/strict';
import { type File, PAGE_BYTES } from '../disk/disk.ts';
import { isUnreadable, StorageError, unlessMissing } from '../disk/errors.ts';
import { FileWindow, WINDOW_BYTES } from '../disk/file-window.ts';
import type { ByteCount, LogEntry } from '../types.ts';
import type { DamageList } from './damage.ts';
import {
  decodeEntryAt,
  ENTRY_PROBE_BYTES,
  entryBytes,
  isChained,
  isPayloadIntact,
  parseEntryHeader,
  storedBytes,
} from './format.ts';
import { encodeFrameHeader, FRAME_HEADER_BYTES, frameSeed } from './frame.ts';
import type { LogContext } from './log-context.ts';
import { pointAfter, samePoint, whyNotAfter } from './log-point.ts';
import type { Fault } from './segment-scan.ts';
import type { Segments } from './segments.ts';

export interface RepairContext extends LogContext {
  readonly damage: DamageList;
  readonly segments: Pick<Segments, 'isPacked'>;
}

/** Repairs one entry. Returns the reason when it was refused. */
export async function repairEntry(context: RepairContext, entry: LogEntry): Promise<StorageError | undefined> {
  const { header } = entry;
  const found = context.damage.covering(header.index);
  if (found === undefined) return refuse(`entry ${header.index} is not damaged`, header.index);
  const { fault } = found;
  const reason = whyUnfit(context, fault, entry);
  if (reason !== undefined) return refuse(reason, header.index);
  if (context.segments.isPacked(found.segmentId)) {
    return new StorageError('IO', 'a packed segment cannot be repaired in place', { index: header.index });
  }
  const position = nextEntryPosition(fault);
  const end = position + entryBytes(entry);
  const file = await unlessMissing(context.disk.open(found.path, 'write'));
  if (file === undefined) {
    return new StorageError('IO', 'a deleted segment cannot be repaired in place', { index: header.index });
  }
  try {
    if (!(await isReadable(file, fault.position, end))) {
      // The code is not OUT_OF_RANGE, since it is unknown whether the entry fits.
      return new StorageError('IO', 'the disk cannot read the damaged region of this entry', { index: header.index });
    }
    if (position !== fault.position) await writeLostFrames(context, file, found);
    await context.scheduler.run('entries', () => file.writeDurable(position, [entry.headerBytes, entry.payload]));
    await assertReadsBack(file, found.path, position, entry);
    // The entry was cut meanwhile, so the damage is gone.
    if (!context.damage.all.includes(found)) return undefined;
    const left = restOf(fault, entry, end);
    // The region may end in lost frames without entries.
    if (left !== undefined && left.before.index === left.after.index) {
      await writeLostFrames(context, file, { ...found, fault: left });
    }
    const isDone = left === undefined || left.before.index === left.after.index;
    const others = context.damage.all.filter((one) => one.segmentId === found.segmentId && one !== found);
    const faults = [...others.map((one) => one.fault), ...(isDone ? [] : [left])];
    context.damage.note({ ...found, isSealed: found.where === 'sealed' }, faults);
  } finally {
    await file.close();
  }
  return undefined;
}

/**
 * Writes lost frame headers again when nothing else in the region is damaged: all their fields follow from the entries
 * after them and the next intact frame. Returns false when entries are damaged too.
 */
export async function repairFrameHeaders(
  context: LogContext,
  file: File,
  found: { readonly segmentId: number; readonly fault: Fault },
): Promise<boolean> {
  const { fault } = found;
  if (fault.missing?.position !== fault.position || !(await isReadable(file, fault.position, fault.end))) return false;
  const entryCount = fault.after.index - fault.before.index;
  if (entryCount > 0 && !(await holdsEntries(file, fault))) return false;
  await writeLostFrames(context, file, found);
  return true;
}

/**
 * Whether the disk can read the pages of a region. If not, nothing can be repaired in place: a write of less than a
 * page reads the page first, and would fail like a flush. The segment is rewritten elsewhere instead (rewrite.ts).
 */
async function isReadable(file: File, position: ByteCount, end: ByteCount): Promise<boolean> {
  const first = position - (position % PAGE_BYTES);
  const last = Math.min(Math.ceil(end / PAGE_BYTES) * PAGE_BYTES, await file.bytes());
  const bytes = new Uint8Array(Math.min(WINDOW_BYTES, Math.max(0, last - first)));
  try {
    for (let at = first; at < last; at += bytes.length) await file.read(at, bytes.subarray(0, last - at));
    return true;
  } catch (error) {
    if (isUnreadable(error)) return false;
    throw error;
  }
}

/** Whether intact entries fill a region after its first frame header, which is lost. The region may be most of a
 *  segment. */
async function holdsEntries(file: File, fault: Fault): Promise<boolean> {
  const window = new FileWindow(file, entriesEndOf(fault), { isProven: true });
  let point = fault.before;
  for (let position = fault.position + FRAME_HEADER_BYTES; position < window.end;) {
    await window.load(position, ENTRY_PROBE_BYTES);
    const found = parseEntryHeader(window.bytes, window.view, window.at(position), window.bytes.length);
    if (typeof found === 'string') return false;
    await window.load(position, storedBytes(found));
    const entry = decodeEntryAt(window.bytes, window.view, window.at(position), window.bytes.length);
    if (typeof entry === 'string') return false;
    const { header, headerBytes } = entry;
    if (whyNotAfter(point, header) !== undefined || !isChained(headerBytes, header, point.chain)) return false;
    point = pointAfter(header);
    position += storedBytes(header);
  }
  return samePoint(point, fault.after);
}

async function assertReadsBack(file: File, path: string, position: ByteCount, entry: LogEntry): Promise<void> {
  const back = new Uint8Array(entryBytes(entry));
  const payloadAt = entry.headerBytes.length;
  const count = await file.read(position, back);
  const isSame =
    count === back.length &&
    Buffer.compare(back.subarray(0, payloadAt), entry.headerBytes) === 0 &&
    Buffer.compare(back.subarray(payloadAt), entry.payload) === 0;
  if (!isSame)
    throw new StorageError('FLUSH_FAILED', 'a repaired entry reads back with other bytes', { file: path, position });
}

/** The rest of the region after the repaired entry; undefined when nothing is left. */
function restOf(fault: Fault, entry: LogEntry, end: ByteCount): Fault | undefined {
  const before = pointAfter(entry.header);
  const missing = fault.missing !== undefined && end <= fault.missing.position ? fault.missing : undefined;
  if (before.index === fault.after.index && missing === undefined) return undefined;
  // Frames that were written again are at the end, complete, and not part of the rest.
  return { ...fault, position: end, end: missing === undefined ? entriesEndOf(fault) : fault.end, before, missing };
}

function whyUnfit(context: RepairContext, fault: Fault, entry: LogEntry): string | undefined {
  const { header } = entry;
  if (header.groupId !== context.own.groupId) return `an entry of group ${header.groupId}`;
  const disorder = whyNotAfter(fault.before, header);
  if (disorder !== undefined) return disorder;
  if (header.term > fault.after.term) return `its term ${header.term} is above ${fault.after.term}, the region's last`;
  if (!isChained(entry.headerBytes, header, fault.before.chain)) return 'its chain does not follow the entry before it';
  if (!isPayloadIntact(header, entry.payload)) return 'its payload fails its checksum';
  const after = pointAfter(header);
  const end = nextEntryPosition(fault) + entryBytes(entry);
  const entriesEnd = entriesEndOf(fault);
  if (after.index < fault.after.index) {
    return end < entriesEnd ? undefined : `it ends at byte ${end}, the region's entries at ${entriesEnd}`;
  }
  if (!samePoint(after, fault.after)) return 'the next entry does not follow from it';
  return end === entriesEnd || hasOnlyEmptyFramesFrom(fault, end)
    ? undefined
    : `it ends at byte ${end}, but must end at ${entriesEnd}`;
}

/** Where the entries of the region end. After them are empty frames that replace lost headers. */
function entriesEndOf(fault: Fault): ByteCount {
  return fault.end - FRAME_HEADER_BYTES * Math.max(0, (fault.missing?.count ?? 0) - 1);
}

function hasOnlyEmptyFramesFrom(fault: Fault, position: ByteCount): boolean {
  const { missing, end } = fault;
  return (
    missing !== undefined && position === missing.position && end - position === missing.count * FRAME_HEADER_BYTES
  );
}

/** Position of the next entry of the region: after the first lost frame header, if that comes next. */
function nextEntryPosition(fault: Fault): ByteCount {
  return fault.position + (fault.position === fault.missing?.position ? FRAME_HEADER_BYTES : 0);
}

/**
 * Writes the lost frame headers of a region that begins with the first of them. It is unknown how the entries were
 * spread over the frames, so the first frame gets them all, and the others follow at the end, empty. That moves
 * entries away from their marks, which SegmentReader.check() corrects.
 */
async function writeLostFrames(
  context: LogContext,
  file: File,
  { segmentId, fault }: { readonly segmentId: number; readonly fault: Fault },
): Promise<void> {
  const { missing, before, after, position } = fault;
  assert(missing?.position === position, 'the region begins with the first lost frame');
  const seed = frameSeed(context.own.diskUuid, segmentId);
  const entryCount = after.index - before.index;
  const firstEmpty = entryCount > 0 ? 1 : 0;
  const frame = { segmentId, commitHint: 0 };
  if (entryCount > 0) {
    const bodyBytes = entriesEndOf(fault) - position - FRAME_HEADER_BYTES;
    const at = { sequence: missing.firstSequence, position, provenPosition: position };
    const bytes = encodeFrameHeader({ ...frame, ...at, bodyBytes, entryCount, before }, seed);
    await context.scheduler.run('entries', () => file.writeDurable(position, [bytes]));
  }
  for (let i = firstEmpty; i < missing.count; i++) {
    const at = fault.end - FRAME_HEADER_BYTES * (missing.count - i);
    const slot = { sequence: missing.firstSequence + i, position: at, provenPosition: at };
    const bytes = encodeFrameHeader({ ...frame, ...slot, bodyBytes: 0, entryCount: 0, before: after }, seed);
    await context.scheduler.run('entries', () => file.writeDurable(at, [bytes]));
  }
}

function refuse(reason: string, index: number): StorageError {
  return new StorageError('OUT_OF_RANGE', `this entry does not fit the damaged region: ${reason}`, { index });
}
