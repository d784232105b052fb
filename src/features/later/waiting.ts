/**
 * What waits, as records of `.later`. All that is due in one minute is in one stream, whose name is the minute. A batch
 * for later is one record, so that it is cancelled and sent as a whole:
 *
 *   1   target   due time   the record batch of the producer, as bareBatch() has it
 *   2   id that was cancelled
 *   3   as 1, of a transaction that was committed
 *   4   its id   1 or 3, copied from a part of the log that was to be trimmed, or revised (revisions.ts)
 *
 * A batch with keys has the header `key`, which says whether they chose its partition. Version 0.3.0 ignores it.
 *
 * The batch is in the value, with its own keys and headers: nothing in it can mean something to the log where it waits,
 * such as a marker that deletes a stream.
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
import { type Due, minuteOf } from './machine/index.ts';

/** Records for one partition. */
export interface Part {
  /** The Raft group that gets them. */
  readonly target: number;
  readonly batch: Uint8Array;
}

export interface Waiting extends Due, Part {
  /** Its offset in the log: that of the copy, if it was copied. */
  readonly place: number;
  /** The batch cannot be canceled: it belongs to a committed transaction, or was moved from one that was due. */
  readonly isCommitted: boolean;
  /** Whether its keys chose the partition. Undefined: it has none, is committed, or was written by 0.3.0. */
  readonly isByKey?: boolean | undefined;
}

const KINDS = { waiting: 1, cancelled: 2, committed: 3, copy: 4 } as const;
const HEAD_BYTES = 24;
const BY_KEY_HEADER = 'key';
const NO_BYTES = new Uint8Array(0);

export function nameOf(minute: number): Uint8Array {
  return Buffer.from(String(minute));
}

/** The bucket of a record of `.later`. NaN: it belongs to another stream, such as one of an outbox. */
export function bucketOf({ key }: DecodedRecord): number {
  return Number(Buffer.from(key!).toString());
}

export function recordOf({ target, dueMs, batch, isCommitted, isByKey }: Omit<Waiting, 'id' | 'place'>): NewRecord {
  const writer = new ByteWriter(HEAD_BYTES + batch.length);
  writer.u8(isCommitted ? KINDS.committed : KINDS.waiting);
  writer.varint(target);
  writer.varint(dueMs);
  for (const part of bareBatch(batch)) writer.raw(part);
  const headers = isByKey === undefined ? [] : [{ key: BY_KEY_HEADER, value: Uint8Array.of(Number(isByKey)) }];
  return { key: nameOf(minuteOf(dueMs)), value: writer.finish(), headers };
}

export function cancellationOf({ dueMs, id }: Due): NewRecord {
  const writer = new ByteWriter(HEAD_BYTES);
  writer.u8(KINDS.cancelled);
  writer.varint(id);
  return { key: nameOf(minuteOf(dueMs)), value: writer.finish() };
}

/** The id that a record of a bucket cancels. Undefined: it is no cancellation. */
export function cancelledBy({ value }: DecodedRecord): number | undefined {
  return value[0] === KINDS.cancelled ? new ByteReader(value.subarray(1)).varint() : undefined;
}

/** The same at another place, under the id that it has. */
export function copyOf({ offset, key, value, headers = [] }: NewRecord & Pick<DecodedRecord, 'offset'>): NewRecord {
  const isFirst = value[0] === KINDS.waiting || value[0] === KINDS.committed;
  if (!isFirst) return { key, value, headers };
  const writer = new ByteWriter(HEAD_BYTES + value.length);
  writer.u8(KINDS.copy);
  writer.varint(offset);
  writer.raw(value);
  return { key, value: writer.finish(), headers };
}

/** Takes the place of the batch that has the same id. */
export function replacementOf(waiting: Waiting): NewRecord {
  return copyOf({ ...recordOf(waiting), offset: waiting.id });
}

/** The stream that notes which batches of a bucket had records moved. It goes when the log is trimmed. */
export function movedNameOf(minute: number): Uint8Array {
  return Buffer.from(`moved-${minute}`);
}

/** Notes that records of a batch were moved, so that no leader reports it as canceled. */
export function movedNoteOf({ dueMs, id }: Due): NewRecord {
  return { key: movedNameOf(minuteOf(dueMs)), value: Buffer.from(String(id)) };
}

/** Deletes a stream, such as a minute that is over. */
export function deletionOf(name: Uint8Array, headers: readonly RecordHeader[] = []): NewRecord {
  return { key: name, value: NO_BYTES, headers: [{ key: MARKER_HEADER, value: Buffer.from('delete') }, ...headers] };
}

/** A number is the id of a record that was cancelled. Undefined: a marker. @throws MalformedBytes */
export function readWaiting({ offset: place, value, headers }: DecodedRecord): Waiting | number | undefined {
  if (value.length === 0) return undefined;
  const reader = new ByteReader(value);
  let kind = reader.u8();
  if (kind === KINDS.cancelled) return reader.varint();
  const id = kind === KINDS.copy ? reader.varint() : place;
  if (kind === KINDS.copy) kind = reader.u8();
  const isCommitted = kind === KINDS.committed;
  if (kind !== KINDS.waiting && !isCommitted) throw new MalformedBytes(`a record for later of kind ${kind}`);
  const [target, dueMs] = [reader.varint(), reader.varint()];
  const byKey = headers.find(({ key }) => key === BY_KEY_HEADER);
  const isByKey = byKey && byKey.value[0] === 1;
  return { id, place, target, dueMs, batch: wholeBatch(reader.rest(), crc32c), isCommitted, isByKey };
}
