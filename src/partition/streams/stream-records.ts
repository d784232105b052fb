/** Finds the streams in a batch: a record's key names its stream, and a header makes it a marker. */

import type { Offset } from '../../../storage/index.ts';
import {
  firstLeftBy,
  hasPlainRecords,
  type KeyedRecord,
  LogError,
  markerIn,
  NOTHING_WAITS_HEADER,
  readBatchHeader,
  STREAM_NAME_BYTES_MAX,
  splitBatches,
  visitKeys,
} from '../../protocol/index.ts';
import { mayHaveMarkers } from '../../protocol/marker-search.ts';
import { MARKS, type Mark } from './index-range.ts';

const { close, delete: deletion, create, trim, clear } = MARKS;
const MARK_OF: Readonly<Record<string, Mark | undefined>> = { close, delete: deletion, create, trim, clear };
const UTF8 = new TextDecoder('utf-8', { fatal: true });

/** Whether the key names a stream: records with other keys are part of none. */
export function isStreamName(key: Uint8Array): boolean {
  if (key.length === 0 || key.length > STREAM_NAME_BYTES_MAX) return false;
  for (const byte of key) if (byte > 127) return isText(key);
  return true;
}

function isText(key: Uint8Array): boolean {
  try {
    UTF8.decode(key);
    return true;
  } catch {
    return false;
  }
}

/** Batches that were read to their end: the index need not do that again. */
const WHOLE = new WeakSet<Uint8Array>();

/** Calls `visit` for each record. @returns false when the batch is malformed, or compressed: nothing in it counts. */
export function visitWhole(batch: Uint8Array, visit: (record: KeyedRecord) => void): boolean {
  try {
    if (!hasPlainRecords(batch)) return false;
    visitKeys(batch, visit);
  } catch (error) {
    if (LogError.is(error)) return false;
    throw error;
  }
  WHOLE.add(batch);
  return true;
}

/**
 * Calls `visit` for each record that is in a stream. A malformed or compressed batch has no such records. Neighbors of
 * one stream get the same array as their key, so that a visitor can look their stream up once.
 */
export function visitStreams(
  batch: Uint8Array,
  visit: (offset: Offset, key: Uint8Array, mark: Mark, record: KeyedRecord) => void,
): void {
  // If a batch is malformed at its end, none of its records count.
  if (!WHOLE.has(batch) && !visitWhole(batch, () => undefined)) return;
  let name: Uint8Array | undefined;
  visitKeys(batch, (record) => {
    if (name === undefined || !hasKey(batch, record, name)) {
      const { key } = record;
      name = key !== undefined && isStreamName(key) ? key : undefined;
    }
    if (name !== undefined) visit(record.offset, name, markOf(record), record);
  });
}

/** Compares the key of a record where it lies in its batch. */
export function hasKey(batch: Uint8Array, { keyStart, keyBytes }: KeyedRecord, key: Uint8Array): boolean {
  if (keyBytes !== key.length) return false;
  // Names tend to differ at their end.
  for (let at = keyBytes - 1; at >= 0; at -= 1) if (batch[keyStart + at] !== key[at]) return false;
  return true;
}

/** Whether all records of a batch or bundle close, trim or delete streams. They free more than they add. */
export function endsStreams(bytes: Uint8Array): boolean {
  return mayHaveMarkers(bytes) && splitBatches(bytes).every(hasOnlyEnds);
}

/** Returns the streams that the markers of a batch or bundle delete, and for which records may be waiting. */
export function deletedStreamsIn(bytes: Uint8Array): readonly string[] {
  if (!mayHaveMarkers(bytes)) return [];
  const names = new Set<string>();
  for (const batch of splitBatches(bytes)) {
    visitStreams(batch, (_offset, key, mark, record) => {
      if (mark !== MARKS.delete || record.headers.some((header) => header.key === NOTHING_WAITS_HEADER)) return;
      names.add(Buffer.from(key).toString());
    });
  }
  return [...names];
}

function hasOnlyEnds(batch: Uint8Array): boolean {
  let markers = 0;
  visitStreams(batch, (_offset, _key, mark) => {
    if (!isAdding(mark)) markers += 1;
  });
  return markers > 0 && markers === readBatchHeader(batch).recordCount;
}

function isAdding(mark: Mark): boolean {
  return mark === MARKS.none || mark === MARKS.other || mark === MARKS.create;
}

/** What a record, which has a key, does to its stream. */
export function markOf(record: KeyedRecord): Mark {
  // Its headers are decoded only where they count.
  const marker = record.isTombstone ? markerIn(record.headers) : undefined;
  return marker === undefined ? MARKS.none : (MARK_OF[marker] ?? MARKS.other);
}

/** The first offset that a trim keeps. A trim hides nothing after itself. */
export function trimmedBefore(trim: KeyedRecord): Offset {
  return Math.min(firstLeftBy(trim), trim.offset);
}
