/**
 * Checks an append at the leader against the streams in its log. The whole log counts, committed or not: if the new
 * entry is committed, everything before it is too. But no refusal may rest on a record that can still vanish, so it is
 * sent once that record is committed.
 */
import type { Offset } from '../../../storage/index.ts';
import { readBatchHeader } from '../../protocol/index.ts';
import { mayHaveMarkers } from '../../protocol/marker-search.ts';
import type { RecordVersion } from '../../protocol/stream-versions.ts';
import { MARKS } from './index-range.ts';
import type { StreamIndex } from './stream-index.ts';
import { visitStreams } from './stream-records.ts';

/**
 * The condition of an append. The stream must have this version, which is the offset of its last record; or be new; or
 * be the stream that began at `began`, with no marker after `marked`. A list has the versions of several streams.
 */
export type WantedVersion =
  Offset | 'new' | { readonly began: Offset; readonly marked?: Offset | undefined } | readonly RecordVersion[];

export type StreamRefusal =
  /** `at` lists the refused records by their index in the batch. */
  | { readonly kind: 'stream-closed'; readonly at: readonly number[] }
  /** If the condition is a list, `at` has the record by which it names the stream. */
  | { readonly kind: 'version'; readonly actual: Offset | undefined; readonly at?: readonly number[] }
  /** The list of versions names a record that is in no stream, or a part of the batch is in the log already. */
  | { readonly kind: 'other-records' }
  /** A version is compared for records of one stream only. */
  | { readonly kind: 'many-streams' }
  /** The node has no memory for another stream. `at` lists the records of new streams. */
  | { readonly kind: 'streams-full'; readonly at: readonly number[] };

export interface Refused {
  readonly refusal: StreamRefusal;
  /** The offset of the record that the refusal depends on, or undefined if it depends on none. */
  readonly by: Offset | undefined;
}

export function refusalOf(
  streams: StreamIndex,
  batch: Uint8Array,
  logStart: Offset,
  wanted: WantedVersion | undefined,
): Refused | undefined {
  const isWithoutEnds = !streams.hasClosed && !(readBatchHeader(batch).recordCount > 1 && mayHaveMarkers(batch));
  if (wanted === undefined && isWithoutEnds && !streams.isFull) return undefined;
  const closed: number[] = [];
  /** Streams that this batch has ended so far. True: closed; false: deleted. */
  const ended = new Map<string, boolean>();
  let by: Offset | undefined;
  const unknown: number[] = [];
  let [name, isOther, at]: [Uint8Array | undefined, boolean, number] = [undefined, false, 0];
  const first = firstOffsetOf(batch);
  let found: { readonly key: Uint8Array; readonly row: ReturnType<StreamIndex['row']> } | undefined;
  visitStreams(batch, (offset, key, mark) => {
    at = offset - first;
    name ??= key;
    isOther ||= name !== key && !isSame(name, key);
    if (mark === MARKS.delete) ended.set(nameOf(key), false);
    // Such a marker adds nothing to read.
    if (mark >= MARKS.delete) return;
    if (found?.key !== key) found = { key, row: streams.row(key, logStart) };
    const { row } = found;
    if (row === undefined) unknown.push(at);
    const isClosedHere = ended.size === 0 ? undefined : ended.get(nameOf(key));
    if (mark === MARKS.close) ended.set(nameOf(key), true);
    if (!(isClosedHere ?? row?.isClosed === true)) return;
    closed.push(at);
    if (isClosedHere === undefined) by = Math.max(by ?? 0, row!.last);
  });
  if (closed.length > 0) return { refusal: { kind: 'stream-closed', at: closed }, by };
  if (unknown.length > 0 && streams.isFull) return { refusal: { kind: 'streams-full', at: unknown }, by: undefined };
  if (wanted === undefined) return undefined;
  if (isVersionList(wanted)) return conflictIn(streams, batch, logStart, wanted);
  if (name === undefined || isOther) return { refusal: { kind: 'many-streams' }, by: undefined };
  const row = streams.row(name, logStart);
  const actual = row === undefined || row.isDeleted ? undefined : row.version;
  if (typeof wanted === 'object') {
    // The start of a stream may be known wrongly if it was trimmed. One that is too far back to fit into the row reads
    // as 0, and a stream that really began at 0 has no predecessor to be confused with.
    const isSame = actual !== undefined && (row!.first === wanted.began || row!.first < Math.max(logStart, 1));
    if (isSame && (wanted.marked === undefined || !streams.isMarkedAfter(name, wanted.marked))) return undefined;
  } else if (actual === (wanted === 'new' ? undefined : wanted)) return undefined;
  return { refusal: { kind: 'version', actual }, by: row?.last };
}

export function isVersionList(wanted: WantedVersion | undefined): wanted is readonly RecordVersion[] {
  return Array.isArray(wanted);
}

/** Compares each version with the stream as it is before the batch. */
function conflictIn(
  streams: StreamIndex,
  batch: Uint8Array,
  logStart: Offset,
  wanted: readonly RecordVersion[],
): Refused | undefined {
  const first = firstOffsetOf(batch);
  const keys = new Map<number, Uint8Array>();
  visitStreams(batch, (offset, key) => void keys.set(offset - first, key));
  for (const [at, version] of wanted) {
    const key = keys.get(at);
    if (key === undefined) return { refusal: { kind: 'other-records' }, by: undefined };
    const row = streams.row(key, logStart);
    const actual = row === undefined || row.isDeleted ? undefined : row.version;
    if (version !== (actual ?? 'new')) return { refusal: { kind: 'version', actual, at: [at] }, by: row?.last };
  }
  return undefined;
}

function nameOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString();
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at]);
}

/** Returns the base offset that the batch arrived with. The leader has not assigned the real one yet. */
function firstOffsetOf(batch: Uint8Array): Offset {
  return Number(new DataView(batch.buffer, batch.byteOffset).getBigInt64(0));
}
