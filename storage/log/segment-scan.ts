/**
 * Reads a whole segment and classifies every byte: intact, torn end or damage. Writes nothing. Recovery uses it for the
 * active segment, a failed read for any segment, and `wal verify` for all.
 *
 * Bytes that fail are a torn end only in the active segment, and only when no intact frame follows them. The search for
 * that frame goes byte by byte, since the damaged field may be a length. An intact frame with a higher sequence was
 * written after the flush of everything before it, so bytes that fail before it are damage. In a sealed segment,
 * everything up to the data end in the manifest was flushed.
 *
 * A torn frame is removed whole, even if some of its entries are intact: none of them was reported as flushed.
 */
import type { File } from '../disk/disk.ts';
import { StorageError } from '../disk/errors.ts';
import { FileWindow, LAZY_SCRATCH, WINDOW_BYTES } from '../disk/file-window.ts';
import type { ByteCount, EntryHeader, GroupId, LogIndex } from '../types.ts';
import type { SegmentSummary } from './footer.ts';
import {
  ENTRY_PROBE_BYTES,
  isChained,
  isPayloadIntact,
  parseEntryHeader,
  payloadStart,
  storedBytes,
} from './format.ts';
import { FRAME_HEADER_BYTES, FRAME_MAGIC, type FrameHeader, frameSeed, parseFrameHeader } from './frame.ts';
import { type LogPoint, pointAfter, samePoint, whyNotAfter } from './log-point.ts';
import { savedBytesOf } from './plain-size.ts';
import { type LogIdentity, SEGMENT_HEADER_BYTES } from './segment-header.ts';

export interface ScanTarget {
  readonly file: Pick<File, 'read'>;
  readonly path: string;
  readonly diskUuid: string;
  readonly groupId: GroupId;
  readonly segmentId: number;
  readonly before: LogPoint;
  /** Exclusive end of the scan: data end of a sealed segment, file size of the active one. */
  readonly end: ByteCount;
  /** Where a segment that was flushed whole must end. Undefined: the scan finds the end. */
  readonly proven: { readonly last: LogPoint; readonly frames: number } | undefined;
  /** Size of one read. Absent: the default of FileWindow. */
  readonly windowBytes?: ByteCount | undefined;
  /** Memory for the reads. Absent: the scan allocates its own. */
  readonly scratch?: Uint8Array | undefined;
}

/** Frame headers that are lost in a damaged region. They can be written again once the region is known. */
export interface MissingFrames {
  /** Position of the first one. */
  readonly position: ByteCount;
  readonly firstSequence: number;
  readonly count: number;
}

/** A region of flushed bytes that fails its checks. */
export interface Fault {
  readonly position: ByteCount;
  /** Exclusive end of the region. */
  readonly end: ByteCount;
  /** The log points before the first and after the last entry of the region. */
  readonly before: LogPoint;
  readonly after: LogPoint;
  /** Sequence of the last frame that begins before its end. */
  readonly frame: number;
  readonly missing: MissingFrames | undefined;
}

/**
 * What remains of a region when the log is cut after `last`, an entry inside it. It is unknown where that entry ends in
 * the region. One byte stays, as damage of the entries before the cut, until their segment is rewritten.
 */
export function cutFault(fault: Fault, last: LogPoint): Fault {
  if (fault.after.index <= last.index) return fault;
  return { ...fault, end: fault.position + 1, after: last, missing: undefined };
}

export interface ScanResult {
  /** The log point after the last intact frame. */
  readonly last: LogPoint;
  /** Exclusive end of the last intact frame. A torn end begins here. */
  readonly dataEnd: ByteCount;
  /** Start of the last intact frame, which proves that everything before it was flushed. */
  readonly provenEnd: ByteCount;
  /** Sequence of the last intact frame; 0 when there is none. */
  readonly frames: number;
  /** The highest commit hint of the intact frames. */
  readonly commitHint: LogIndex;
  /** Whether the last intact frame is an empty one, which proves everything before it. */
  readonly isProven: boolean;
  readonly faults: readonly Fault[];
  /** Bytes from dataEnd to the last nonzero one, which a cut would remove. 0 for an end that was only preallocated. */
  readonly tornBytes: ByteCount;
  /** Bytes that compression has saved in the intact entries. */
  readonly savedBytes: ByteCount;
}

export interface ScannedEntry {
  readonly header: EntryHeader;
  readonly position: ByteCount;
  readonly savedBytes: ByteCount;
}

/** An intact frame with its intact entries. */
export interface ScannedFrame {
  readonly frame: FrameHeader;
  readonly entries: readonly ScannedEntry[];
}

/** Called for every intact entry; `frame` is the sequence of its frame. */
export type EntryVisitor = (header: EntryHeader, position: ByteCount, frame: number) => void;

export async function scanSegment(target: ScanTarget, onEntry: EntryVisitor): Promise<ScanResult> {
  const frames = scanFrames(target);
  for (let next = await frames.next(); ; next = await frames.next()) {
    if (next.done) return next.value;
    const { frame, entries } = next.value;
    for (const { header, position } of entries) onEntry(header, position, frame.sequence);
  }
}

/** Scans a segment that was flushed whole: a sealed one, or the active one up to its flushed end. */
export function scanProven(
  file: Pick<File, 'read'>,
  { diskUuid, groupId }: LogIdentity,
  segment: SegmentSummary & Pick<ScanTarget, 'path' | 'scratch'>,
  onEntry: EntryVisitor,
  windowBytes?: ByteCount,
): Promise<ScanResult> {
  const { path, segmentId, before, last, frames, dataEnd: end, scratch } = segment;
  const target = { file, path, diskUuid, groupId, segmentId, before, end, proven: { last, frames }, windowBytes };
  return scanSegment({ ...target, scratch }, onEntry);
}

/** Yields the intact frames in order, and returns the result of the scan. */
export function scanFrames(target: ScanTarget): AsyncGenerator<ScannedFrame, ScanResult, undefined> {
  return new Scan(target).frames();
}

interface BodyFault {
  readonly position: ByteCount;
  readonly end: ByteCount;
  readonly before: LogPoint;
  /** The log point after the entry; known when only the payload is damaged. */
  readonly after: LogPoint | undefined;
}

class Scan {
  readonly #target: ScanTarget;
  readonly #window: FileWindow;
  readonly #seed: number;
  readonly #faults: Fault[] = [];
  /** Where the next frame is expected, and the log point before it. */
  #position: ByteCount = SEGMENT_HEADER_BYTES;
  #point: LogPoint;
  #sequence = 0;
  #provenEnd: ByteCount = SEGMENT_HEADER_BYTES;
  #commitHint: LogIndex = 0;
  #isProven = false;
  #savedBytes: ByteCount = 0;
  /** The last intact frame, before it is yielded. */
  #scanned: ScannedFrame | undefined;

  constructor(target: ScanTarget) {
    this.#target = target;
    const { file, end, windowBytes = WINDOW_BYTES, proven, scratch = LAZY_SCRATCH } = target;
    this.#window = new FileWindow(file, end, { windowBytes, isProven: proven !== undefined, scratch });
    this.#seed = frameSeed(target.diskUuid, target.segmentId);
    this.#point = target.before;
  }

  async *frames(): AsyncGenerator<ScannedFrame, ScanResult, undefined> {
    const { proven, end } = this.#target;
    while (proven === undefined || this.#position < end) {
      const frame = await this.#frameAt(this.#position);
      const isNext = frame?.sequence === this.#sequence + 1 && samePoint(frame.before, this.#point);
      const isGood = isNext ? await this.#body(frame) : await this.#lostFrames();
      if (!isGood) break;
      if (this.#scanned !== undefined) yield this.#scanned;
      this.#scanned = undefined;
    }
    const tornBytes = proven === undefined ? await this.#tornBytes() : 0;
    return {
      last: this.#point,
      dataEnd: this.#position,
      provenEnd: this.#provenEnd,
      frames: this.#sequence,
      commitHint: this.#commitHint,
      isProven: this.#isProven,
      faults: this.#faults,
      tornBytes,
      savedBytes: this.#savedBytes,
    };
  }

  async #frameAt(position: ByteCount): Promise<FrameHeader | undefined> {
    await this.#window.load(position, FRAME_HEADER_BYTES);
    const { bytes, view } = this.#window;
    const { segmentId } = this.#target;
    return parseFrameHeader(bytes, view, this.#window.at(position), { seed: this.#seed, segmentId, position });
  }

  /** No frame was found where one is expected. Continues at the next intact one; returns false when nothing proves that
   *  a frame was here. */
  async #lostFrames(): Promise<boolean> {
    const next = await this.#findFrame(this.#position + 1);
    const { proven, end } = this.#target;
    if (next === undefined && proven === undefined) return false;
    const sequence = next === undefined ? proven!.frames : next.sequence - 1;
    const after = next === undefined ? proven!.last : next.before;
    this.#faults.push({
      position: this.#position,
      end: next?.position ?? end,
      before: this.#point,
      after,
      frame: sequence,
      missing: {
        position: this.#position,
        firstSequence: this.#sequence + 1,
        count: sequence - this.#sequence,
      },
    });
    this.#continueAt(next?.position ?? end, after, sequence);
    return true;
  }

  /** Checks the entries of an intact frame; returns false when they are a torn end. */
  async #body(frame: FrameHeader): Promise<boolean> {
    const { proven, end } = this.#target;
    const bodyStart = frame.position + FRAME_HEADER_BYTES;
    const frameEnd = bodyStart + frame.bodyBytes;
    // A cut (truncateSuffix) may end a segment inside a frame. Nowhere else may a body pass the end.
    const bodyEnd = proven === undefined ? frameEnd : Math.min(frameEnd, end);
    const visits: ScannedEntry[] = [];
    const faults: BodyFault[] = [];
    let point = frame.before;
    let position = bodyStart;
    while (position < bodyEnd) {
      const step = await this.#entryAt(position, bodyEnd, point);
      if (step.fault !== undefined) faults.push(step.fault);
      if (step.entry !== undefined) visits.push(step.entry);
      position = step.next;
      point = step.point;
    }
    const isWhole = frameEnd > bodyEnd || point.index === frame.before.index + frame.entryCount;
    // The entries are intact but do not match the frame's count, so none of them is used.
    if (!isWhole && faults.length === 0) {
      faults.push({ position: bodyStart, end: bodyEnd, before: frame.before, after: undefined });
    }
    const last = faults.at(-1);
    if (last === undefined) {
      this.#accept(frame, visits);
      this.#continueAt(bodyEnd, point, frame.sequence);
      return true;
    }
    const next = bodyEnd < end ? await this.#findFrame(bodyEnd, frame.sequence) : undefined;
    if (next === undefined && proven === undefined) return false;
    this.#accept(frame, visits);
    for (const { after, ...fault } of faults) {
      if (after !== undefined) this.#faults.push({ ...fault, after, frame: frame.sequence, missing: undefined });
    }
    if (last.after !== undefined) this.#continueAt(bodyEnd, point, frame.sequence);
    else this.#skipTo(next, { frame, bodyEnd, from: last });
    return true;
  }

  /** The length of the damaged entry is unknown, so the fault extends to the next proof, including lost frames. */
  #skipTo(
    next: FrameHeader | undefined,
    lost: { readonly frame: FrameHeader; readonly bodyEnd: ByteCount; readonly from: BodyFault },
  ): void {
    const { proven, end } = this.#target;
    const { frame, bodyEnd, from } = lost;
    const sequence = next === undefined ? proven!.frames : next.sequence - 1;
    const after = next === undefined ? proven!.last : next.before;
    const regionEnd = next?.position ?? end;
    const count = sequence - frame.sequence;
    const missing = count === 0 ? undefined : { position: bodyEnd, firstSequence: frame.sequence + 1, count };
    const { position, before } = from;
    this.#faults.push({ position, end: regionEnd, before, after, frame: sequence, missing });
    this.#continueAt(regionEnd, after, sequence);
  }

  async #entryAt(
    position: ByteCount,
    bodyEnd: ByteCount,
    point: LogPoint,
  ): Promise<{ next: ByteCount; point: LogPoint; entry?: ScannedEntry; fault?: BodyFault }> {
    const window = this.#window;
    if (!window.has(position, ENTRY_PROBE_BYTES)) await window.load(position, ENTRY_PROBE_BYTES);
    const probeEnd = Math.min(window.at(bodyEnd), window.bytes.length);
    const header = parseEntryHeader(window.bytes, window.view, window.at(position), probeEnd);
    if (header === 'unsupported') {
      const details = { file: this.#target.path, position, index: point.index + 1 };
      throw new StorageError('UNSUPPORTED', 'an entry of an unknown version, kind or flag', details);
    }
    const lost = { next: bodyEnd, point, fault: { position, end: bodyEnd, before: point, after: undefined } };
    if (typeof header === 'string') return lost;
    const at = window.at(position);
    const headerBytes = window.bytes.subarray(at, at + payloadStart(header));
    const isNext = whyNotAfter(point, header) === undefined && isChained(headerBytes, header, point.chain);
    const next = position + storedBytes(header);
    if (!isNext || header.groupId !== this.#target.groupId || next > bodyEnd) return lost;
    const after = pointAfter(header);
    if (!window.has(position, next - position)) await window.load(position, next - position);
    const payload = window.bytes.subarray(window.at(position) + payloadStart(header), window.at(next));
    if (isPayloadIntact(header, payload)) {
      return { next, point: after, entry: { header, position, savedBytes: savedBytesOf({ header, payload }) } };
    }
    return { next, point: after, fault: { position, end: next, before: point, after } };
  }

  /**
   * The first intact frame after `from` that continues the sequence and proves that everything up to `from` was
   * flushed.
   */
  async #findFrame(from: ByteCount, sequence: number = this.#sequence): Promise<FrameHeader | undefined> {
    const magic = new Uint8Array(4);
    new DataView(magic.buffer).setUint32(0, FRAME_MAGIC, true);
    const window = this.#window;
    let position = from + 4;
    while (position < window.end) {
      await window.load(position, Math.min(4, window.end - position));
      const { bytes } = window;
      const found = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).indexOf(magic, window.at(position));
      if (found < 0) {
        // The magic may lie across two reads: step back by less than its length.
        const loadedEnd = position + (bytes.length - window.at(position));
        if (loadedEnd >= window.end || loadedEnd <= position) return undefined;
        position = Math.max(position + 1, loadedEnd - 3);
        continue;
      }
      const frameAt = position + (found - window.at(position)) - 4;
      const frame = await this.#frameAt(frameAt);
      if (frame !== undefined && frame.sequence > sequence && frame.provenPosition >= from) return frame;
      position = frameAt + 5;
    }
    return undefined;
  }

  #accept(frame: FrameHeader, entries: readonly ScannedEntry[]): void {
    this.#provenEnd = frame.position;
    this.#commitHint = Math.max(this.#commitHint, frame.commitHint);
    this.#isProven = frame.entryCount === 0;
    this.#scanned = { frame, entries };
    for (const { savedBytes } of entries) this.#savedBytes += savedBytes;
  }

  #continueAt(position: ByteCount, point: LogPoint, sequence: number): void {
    this.#position = position;
    this.#point = point;
    this.#sequence = sequence;
  }

  async #tornBytes(): Promise<ByteCount> {
    const window = this.#window;
    let last = this.#position;
    for (let position = this.#position; position < window.end;) {
      await window.load(position, 1);
      const start = window.at(position);
      const written = endOfWritten(window.bytes.subarray(start));
      if (written > 0) last = position + written;
      position += window.bytes.length - start;
      if (window.bytes.length === start) break;
    }
    return last - this.#position;
  }
}

const ZEROS = Buffer.alloc(4096);

/** Where the zeros at the end of `bytes` begin. Compares whole pages first, since a new segment is mostly zeros. */
function endOfWritten(bytes: Uint8Array): ByteCount {
  let end = bytes.length;
  while (end >= ZEROS.length && ZEROS.compare(bytes, end - ZEROS.length, end) === 0) end -= ZEROS.length;
  while (end > 0 && bytes[end - 1] === 0) end -= 1;
  return end;
}
