/**
 * The summary of a sealed segment, and the footer at the segment's end that contains it. The manifest contains the same
 * summary, so a damaged footer loses nothing.
 *
 *   summary (in the manifest's list and in the footer)
 *     u64   segment id
 *     40B   log point before the first entry
 *     40B   log point after the last entry; its chain covers every header and payload checksum of the segment, and
 *           is therefore the checksum of all headers
 *     u64   data end: where the entries end and the footer begins
 *     u64   frames: sequence of the last frame
 *     u32   term runs, then per run u64 term, u64 last index
 *
 *   footer, at data end
 *     envelope 'LDFOOTR ', body: 16B disk UUID, summary, u32 bytes of the envelope that follows
 *     envelope 'LDINDEX ', body: u64 segment id, marks (index-table.ts)
 *
 * Append times of the segment lie within [before.appendTimeMs, last.appendTimeMs].
 */
import { type File, PAGE_BYTES } from '../disk/disk.ts';
import { claimedEnd, decodeEnvelope, ENVELOPE_BYTES, type EnvelopeKind, encodeEnvelope } from '../disk/envelope.ts';
import { FieldReader, FieldWriter, fromHex, toHex } from '../disk/fields.ts';
import type { ByteCount, TermRun } from '../types.ts';
import { type Mark, readMarks, writeMarks } from './index-table.ts';
import { type LogPoint, readPoint, samePoint, writePoint } from './log-point.ts';

const SUMMARY_KIND: EnvelopeKind = { magic: 'LDFOOTR ', version: 1, bodyBytesMax: 16 * 1024 * 1024 };
const INDEX_KIND: EnvelopeKind = { magic: 'LDINDEX ', version: 1, bodyBytesMax: 64 * 1024 * 1024 };

export interface SegmentSummary {
  readonly segmentId: number;
  readonly before: LogPoint;
  readonly last: LogPoint;
  /** Exclusive end of the entries in the file. */
  readonly dataEnd: ByteCount;
  /** Sequence number of the last frame. */
  readonly frames: number;
  /** Terms of the segment's entries, ascending. */
  readonly termRuns: readonly TermRun[];
  /** See plain-size.ts. Only the manifest stores it. Absent: 0. */
  readonly savedBytes?: ByteCount | undefined;
}

/** These fields identify a segment in one state. */
type SegmentEnds = Pick<SegmentSummary, 'segmentId' | 'before' | 'last' | 'dataEnd'>;

export function writeSummary(writer: FieldWriter, summary: SegmentSummary): void {
  writer.u64(summary.segmentId);
  writePoint(writer, summary.before);
  writePoint(writer, summary.last);
  writer.u64(summary.dataEnd).u64(summary.frames).u32(summary.termRuns.length);
  for (const run of summary.termRuns) writer.u64(run.term).u64(run.lastIndex);
}

export function readSummary(reader: FieldReader): SegmentSummary {
  const segmentId = reader.u64();
  const before = readPoint(reader);
  const last = readPoint(reader);
  const dataEnd = reader.u64();
  const frames = reader.u64();
  const count = reader.u32();
  if (count * 16 > reader.left) throw new RangeError(`${count} term runs in ${reader.left} bytes`);
  const termRuns = Array.from({ length: count }, () => ({ term: reader.u64(), lastIndex: reader.u64() }));
  return { segmentId, before, last, dataEnd, frames, termRuns };
}

/** The footer as two chunks: the summary, and the index. */
export function encodeFooter(summary: SegmentSummary, marks: readonly Mark[], diskUuid: string): Uint8Array[] {
  const index = new FieldWriter().u64(summary.segmentId);
  writeMarks(index, marks);
  const indexBytes = encodeEnvelope(INDEX_KIND, index.finish());
  const body = new FieldWriter().bytes(fromHex(diskUuid, 16));
  writeSummary(body, summary);
  body.u32(indexBytes.length);
  return [encodeEnvelope(SUMMARY_KIND, body.finish()), indexBytes];
}

export interface Footer {
  readonly summary: SegmentSummary;
  readonly diskUuid: string;
  /** Position and size of the index envelope. */
  readonly indexPosition: ByteCount;
  readonly indexBytes: ByteCount;
}

/** Decodes the first part of a footer, which begins at `position` of the file; undefined when it fails its check. */
export function decodeFooter(bytes: Uint8Array, position: ByteCount, file: string): Footer | undefined {
  const body = decodeEnvelope(SUMMARY_KIND, bytes, file);
  if (body === undefined) return undefined;
  const fields = new FieldReader(body);
  const diskUuid = toHex(fields.bytes(16));
  const summary = readSummary(fields);
  return { summary, diskUuid, indexPosition: position + ENVELOPE_BYTES + body.length, indexBytes: fields.u32() };
}

/** The marks in the second part of a footer; undefined when it fails its check or belongs to another segment. */
export function decodeIndex(bytes: Uint8Array, segmentId: number, file: string): Mark[] | undefined {
  const body = decodeEnvelope(INDEX_KIND, bytes, file);
  if (body === undefined) return undefined;
  const fields = new FieldReader(body);
  return fields.u64() === segmentId ? readMarks(fields) : undefined;
}

/**
 * The marks in a sealed segment's footer; undefined when they or the summary are missing, fail their check, or belong
 * to another state of the segment, as after a cut.
 */
export async function readFooter(
  file: Pick<File, 'read' | 'bytes'>,
  segment: SegmentEnds & { readonly path: string },
): Promise<readonly Mark[] | undefined> {
  const { dataEnd, path } = segment;
  const left = (await file.bytes()) - dataEnd;
  const readAt = async (position: ByteCount, length: ByteCount): Promise<Uint8Array> => {
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, await file.read(position, bytes));
  };
  let start = await readAt(dataEnd, PAGE_BYTES);
  // With many terms, the summary is longer than a page.
  const end = claimedEnd(SUMMARY_KIND, start) ?? 0;
  if (end > start.length && end <= left) start = await readAt(dataEnd, end);
  const footer = decodeFooter(start, dataEnd, path);
  if (footer === undefined || !sameSummary(footer.summary, segment)) return undefined;
  const { indexPosition, indexBytes } = footer;
  if (indexPosition - dataEnd + indexBytes > left) return undefined;
  return decodeIndex(await readAt(indexPosition, indexBytes), segment.segmentId, path);
}

export function sameSummary(a: SegmentEnds, b: SegmentEnds): boolean {
  return (
    a.segmentId === b.segmentId && a.dataEnd === b.dataEnd && samePoint(a.before, b.before) && samePoint(a.last, b.last)
  );
}
