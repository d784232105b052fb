/**
 * The records of `.later`. Each time bucket is a stream, named after its number. A delayed batch is stored as one
 * record, so that it is canceled and delivered as a whole. The first byte of the value is the kind:
 *
 *   1   delayed batch     target, due time, the producer's record batch as bareBatch() returns it
 *   2   cancellation      the id of the batch; with the header `delivered` it is a delivery mark
 *   3   committed batch   as 1, from an outbox transaction or moved from another target
 *   4   copy              the id, then 1 or 3; written by the relocator or by a revision
 *
 * A batch with keys has the header `key`, which says whether they chose its partition.
 * The headers `timeline` and `id` determine the public id of a batch in a restored or promoted topic (ids.ts).
 *
 * The keys and headers of the producer stay inside the value, so that none of them can act as a marker in `.later`.
 */
import { ByteReader, ByteWriter, MalformedBytes } from '../../base/byte-fields.ts';
import { crc32c } from '../../partition/index.ts';
import {
  bareBatch,
  type DecodedRecord,
  MARKER_HEADER,
  type NewRecord,
  type RecordHeader,
  wholeBatch,
} from '../../protocol/index.ts';
import { bucketAt, type Due } from './machine/index.ts';

/** Records for one partition. */
export interface TargetBatch {
  /** The Raft group that gets them. */
  readonly target: number;
  readonly batch: Uint8Array;
}

export interface DelayedBatch extends Due, TargetBatch {
  /** The offset of this copy of the batch in `.later`. */
  readonly offset: number;
  /** The batch cannot be canceled: it belongs to a committed transaction, or was moved from one that was due. */
  readonly isCommitted: boolean;
  /** Whether its keys chose the partition. Undefined: it has none, is committed, or was written by 0.3.0. */
  readonly isByKey?: boolean | undefined;
  /** The number of the topic's timeline when the batch was accepted or imported. Undefined: it had no history. */
  readonly timeline?: number | undefined;
  /** The public id that an imported batch had in its source. */
  readonly importedId?: string | undefined;
}

const KINDS = { delayed: 1, canceled: 2, committed: 3, copy: 4 } as const;
const HEAD_BYTES = 24;
const BY_KEY_HEADER = 'key';
const TIMELINE_HEADER = 'timeline';
const ID_HEADER = 'id';
const DELIVERED_HEADER = 'delivered';
const NO_BYTES = new Uint8Array(0);

export function nameOf(bucket: number): Uint8Array {
  return Buffer.from(String(bucket));
}

/** The bucket of a record of `.later`. NaN: it belongs to another stream, such as one of an outbox. */
export function bucketOf({ key }: DecodedRecord): number {
  return Number(Buffer.from(key!).toString());
}

export function recordOf(delayed: Omit<DelayedBatch, 'id' | 'offset'>): NewRecord {
  const { target, dueMs, batch, isCommitted, isByKey, timeline, importedId } = delayed;
  const writer = new ByteWriter(HEAD_BYTES + batch.length);
  writer.u8(isCommitted ? KINDS.committed : KINDS.delayed);
  writer.varint(target);
  writer.varint(dueMs);
  for (const part of bareBatch(batch)) writer.raw(part);
  const headers: RecordHeader[] = [];
  if (isByKey !== undefined) headers.push({ key: BY_KEY_HEADER, value: Uint8Array.of(Number(isByKey)) });
  if (timeline !== undefined) headers.push({ key: TIMELINE_HEADER, value: Buffer.from(String(timeline)) });
  if (importedId !== undefined) headers.push({ key: ID_HEADER, value: Buffer.from(importedId) });
  return { key: nameOf(bucketAt(dueMs)), value: writer.finish(), headers };
}

export function cancellationOf({ dueMs, id }: Due): NewRecord {
  const writer = new ByteWriter(HEAD_BYTES);
  writer.u8(KINDS.canceled);
  writer.varint(id);
  return { key: nameOf(bucketAt(dueMs)), value: writer.finish() };
}

/** Removes a batch that was delivered out of order from its bucket. */
export function deliveryMarkOf(due: Due): NewRecord {
  return { ...cancellationOf(due), headers: [{ key: DELIVERED_HEADER, value: NO_BYTES }] };
}

export function isDeliveryMark({ headers }: DecodedRecord): boolean {
  return headers.some(({ key }) => key === DELIVERED_HEADER);
}

/** Returns the id that a record of a bucket cancels, or undefined if the record is not a cancellation. */
export function canceledBy({ value }: DecodedRecord): number | undefined {
  return value[0] === KINDS.canceled ? new ByteReader(value.subarray(1)).varint() : undefined;
}

/** A copy of a record that keeps its id at another offset. */
export function copyOf({ offset, key, value, headers = [] }: NewRecord & Pick<DecodedRecord, 'offset'>): NewRecord {
  const isFirst = value[0] === KINDS.delayed || value[0] === KINDS.committed;
  if (!isFirst) return { key, value, headers };
  const writer = new ByteWriter(HEAD_BYTES + value.length);
  writer.u8(KINDS.copy);
  writer.varint(offset);
  writer.raw(value);
  return { key, value: writer.finish(), headers };
}

/** A record that replaces the batch with the same id. */
export function replacementOf(delayed: DelayedBatch): NewRecord {
  return copyOf({ ...recordOf(delayed), offset: delayed.id });
}

/** The stream that lists the batches of a bucket whose records were moved. It is removed when the log is trimmed. */
export function movedNameOf(bucket: number): Uint8Array {
  return Buffer.from(`moved-${bucket}`);
}

/** Notes that records of a batch were moved, so that no leader reports it as canceled. */
export function movedNoteOf({ dueMs, id }: Due): NewRecord {
  return { key: movedNameOf(bucketAt(dueMs)), value: Buffer.from(String(id)) };
}

/** The marker that deletes a stream, such as a bucket that was delivered. */
export function deletionOf(name: Uint8Array, headers: readonly RecordHeader[] = []): NewRecord {
  return { key: name, value: NO_BYTES, headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }, ...headers] };
}

/** Returns a batch, the id that a cancellation names, or undefined for a marker. @throws MalformedBytes */
export function readDelayed({ offset, value, headers }: DecodedRecord): DelayedBatch | number | undefined {
  if (value.length === 0) return undefined;
  const reader = new ByteReader(value);
  let kind = reader.u8();
  if (kind === KINDS.canceled) return reader.varint();
  const id = kind === KINDS.copy ? reader.varint() : offset;
  if (kind === KINDS.copy) kind = reader.u8();
  const isCommitted = kind === KINDS.committed;
  if (kind !== KINDS.delayed && !isCommitted) throw new MalformedBytes(`a delayed record of kind ${kind}`);
  const [target, dueMs] = [reader.varint(), reader.varint()];
  const byKey = headers.find(({ key }) => key === BY_KEY_HEADER);
  const isByKey = byKey && byKey.value[0] === 1;
  const delayed = { id, offset, target, dueMs, batch: wholeBatch(reader.rest(), crc32c), isCommitted, isByKey };
  const timeline = textIn(headers, TIMELINE_HEADER);
  if (timeline === undefined) return delayed;
  return { ...delayed, timeline: Number(timeline), importedId: textIn(headers, ID_HEADER) };
}

function textIn(headers: readonly RecordHeader[], name: string): string | undefined {
  const header = headers.find(({ key }) => key === name);
  return header && Buffer.from(header.value).toString();
}
