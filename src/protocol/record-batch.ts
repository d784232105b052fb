/**
 * The record batch: Kafka's RecordBatch v2, byte for byte. A producer makes these bytes once; the wire, the disk, the
 * replicas and the consumers see the same ones. This file is the outside of a batch: its header,
 * its checks, and the two fields a leader fills in. records.ts is the inside. Big-endian throughout.
 *
 *     0  i64  base offset          offset of the first record; 0 from a producer; set by the leader
 *     8  i32  length               bytes after this field
 *    12  i32  leader epoch         term that appended it; -1 from a producer; set by the leader
 *    16  i8   magic                2
 *    17  u32  CRC-32C              of everything from 21 to the end, and of nothing before: so the leader can fill in
 *                                  offset and epoch without touching what the producer's checksum covers
 *    21  i16  attributes           bits 0-2 compression (0: none), 3 timestamp type, 4 transactional, 5 control;
 *                                  0, except in the compressed form (compressed-batch.ts)
 *    23  i32  last offset delta    count - 1: offsets in a produced batch have no hole. Compaction takes records out
 *                                  and leaves this as it was
 *    27  i64  base timestamp       ms; usually that of the first record
 *    35  i64  max timestamp        ms; the largest of all records, kept here so that time can be searched by batch
 *    43  i64  producer id          -1: identity travels in the APPEND header, wider than these fields are
 *    51  i16  producer epoch       -1
 *    53  i32  base sequence        -1
 *    57  i32  count                1..BATCH_RECORDS_MAX
 *    61       records
 */
import {
  ATTRIBUTES_AT,
  BASE_TIMESTAMP_AT,
  COMPRESSION_MASK,
  CONTROL_BIT,
  COUNT_AT,
  CRC_AT,
  LAST_OFFSET_DELTA_AT,
  LEADER_EPOCH_AT,
  LENGTH_AT,
  LENGTH_EXCLUDES,
  MAGIC_AT,
  MAX_TIMESTAMP_AT,
  PRODUCER_ID_AT,
  TRANSACTIONAL_BIT,
} from './batch-layout.ts';
import { type Crc32c, crc32cFrom } from './crc32c.ts';
import { assert, LogError } from './errors.ts';
import { BATCH_RECORDS_MAX, NUMBER_MAX } from './limits.ts';

export interface BatchHeader {
  readonly baseOffset: number;
  /** The whole batch, its first 12 bytes included. */
  readonly batchBytes: number;
  /** -1: not set yet. */
  readonly leaderEpoch: number;
  readonly crc: number;
  readonly attributes: number;
  readonly recordCount: number;
  readonly lastOffsetDelta: number;
  readonly baseTimestampMs: number;
  readonly maxTimestampMs: number;
}

export const BATCH_OVERHEAD_BYTES = 61;

const MAGIC = 2;
const SMALL_BATCH_BYTES = 512;
const INT32_MAX = 0x7fff_ffff;

/**
 * Reads the header of the batch that begins at `at`; the records after it need not be there.
 * @throws LogError INVALID when it is too short or holds what no batch can, UNSUPPORTED for another magic.
 */
export function readBatchHeader(bytes: Uint8Array, at = 0): BatchHeader {
  const batchBytes = readBatchBytes(bytes, at);
  const recordCount = readInt32(bytes, at + COUNT_AT);
  const lastOffsetDelta = readInt32(bytes, at + LAST_OFFSET_DELTA_AT);
  // Fewer records than offsets is what compaction will leave; more is nonsense.
  if (recordCount < 1 || recordCount > BATCH_RECORDS_MAX || lastOffsetDelta < recordCount - 1) {
    throw new LogError('INVALID', `A record batch claims ${recordCount} records up to delta ${lastOffsetDelta}.`);
  }
  const baseOffset = readInt64(bytes, at, 'base offset');
  if (baseOffset < 0 || baseOffset + lastOffsetDelta >= NUMBER_MAX) {
    throw new LogError('INVALID', `A record batch claims base offset ${baseOffset}.`);
  }
  return {
    baseOffset,
    batchBytes,
    leaderEpoch: readInt32(bytes, at + LEADER_EPOCH_AT),
    crc: readInt32(bytes, at + CRC_AT) >>> 0,
    attributes: readInt32(bytes, at + ATTRIBUTES_AT) >> 16,
    recordCount,
    lastOffsetDelta,
    baseTimestampMs: readInt64(bytes, at + BASE_TIMESTAMP_AT, 'base timestamp'),
    maxTimestampMs: readInt64(bytes, at + MAX_TIMESTAMP_AT, 'max timestamp'),
  };
}

/**
 * The whole check of a batch a producer sent: `bytes` is exactly one batch, intact, of a kind this log takes. Constant
 * work besides the checksum; records are not looked at.
 * @param mayBeThinned The batch is copied from a log, where it may have lost records.
 * @throws LogError TOO_LARGE, INVALID, UNSUPPORTED or CRC, all with outcome none.
 */
export function checkProducedBatch(
  bytes: Uint8Array,
  limits: { readonly batchBytesMax: number },
  crc32c: Crc32c,
  mayBeThinned = false,
): BatchHeader {
  if (bytes.length > limits.batchBytesMax) {
    throw new LogError('TOO_LARGE', `A record batch of ${bytes.length} bytes is over ${limits.batchBytesMax}.`, {
      details: { limitBytes: limits.batchBytesMax, actualBytes: bytes.length },
    });
  }
  const header = verifyBatch(bytes, crc32c);
  checkAttributes(header.attributes);
  if (header.lastOffsetDelta >= (mayBeThinned ? BATCH_RECORDS_MAX : header.recordCount)) {
    throw new LogError(
      'INVALID',
      `A record batch of ${header.recordCount} records claims last offset delta ${header.lastOffsetDelta}.`,
    );
  }
  let ones = 0xff;
  for (let at = PRODUCER_ID_AT; at < COUNT_AT; at++) ones &= bytes[at]!;
  const hasProducer = ones !== 0xff;
  if (hasProducer) {
    throw new LogError('INVALID', 'The producer fields of a record batch must be -1; identity goes beside the batch.');
  }
  return header;
}

/**
 * What a consumer checks of a batch it was sent: exactly one, and the producer's bytes unharmed.
 * The checksum is checked before the fields it covers, so that damage is called CRC (send again), not INVALID.
 */
export function verifyBatch(batch: Uint8Array, crc32c: Crc32c): BatchHeader {
  const batchBytes = readBatchBytes(batch, 0);
  if (batchBytes !== batch.length) {
    throw new LogError('INVALID', `A record batch says it has ${batchBytes} bytes; there are ${batch.length}.`);
  }
  const expected = readInt32(batch, CRC_AT) >>> 0;
  const received = checksumOf(batch, crc32c);
  if (expected !== received) {
    throw new LogError('CRC', 'A record batch does not match its checksum.', { details: { expected, received } });
  }
  return readBatchHeader(batch);
}

/** Fills in what the leader assigns: the 12 bytes outside the checksum. The bytes must be the caller's to change. */
export function patchBatch(bytes: Uint8Array, baseOffset: number, leaderEpoch: number): void {
  // The messages are built only on failure, because they would cost time for every batch.
  if (!(Number.isSafeInteger(baseOffset) && baseOffset >= 0))
    assert(false, `base offset ${baseOffset} is a safe integer`);
  if (!(Number.isInteger(leaderEpoch) && leaderEpoch >= 0 && leaderEpoch <= INT32_MAX))
    assert(false, `leader epoch ${leaderEpoch} fits 31 bits`);
  expectHeader(bytes, 0);
  writeInt64(bytes, 0, baseOffset);
  writeInt32(bytes, LEADER_EPOCH_AT, leaderEpoch);
}

/**
 * Cuts back-to-back batches apart: views, in order.
 * @throws LogError INVALID when they do not fill the bytes exactly.
 */
export function splitBatches(bytes: Uint8Array): Uint8Array[] {
  const batches: Uint8Array[] = [];
  for (let at = 0; at < bytes.length;) {
    const end = at + readBatchBytes(bytes, at);
    if (end > bytes.length) throw new LogError('INVALID', `A record batch ends ${end - bytes.length} bytes too late.`);
    batches.push(bytes.subarray(at, end));
    at = end;
  }
  return batches;
}

/** Refuses every batch that is not plain records. */
export function checkAttributes(attributes: number): void {
  if (attributes === 0) return;
  if ((attributes & COMPRESSION_MASK) !== 0) {
    throw new LogError(
      'UNSUPPORTED',
      `Compressed record batches (codec ${attributes & COMPRESSION_MASK}) are not supported.`,
    );
  }
  if ((attributes & TRANSACTIONAL_BIT) !== 0) {
    throw new LogError('UNSUPPORTED', 'Transactional record batches are not supported.');
  }
  if ((attributes & CONTROL_BIT) !== 0) throw new LogError('INVALID', 'A client must not send control batches.');
  throw new LogError('INVALID', `A record batch has unknown attributes 0x${(attributes & 0xffff).toString(16)}.`);
}

/** The header fields of a batch from which records were removed. */
export interface ThinnedHeader {
  readonly recordCount: number;
  readonly maxTimestampMs: number;
}

/**
 * Finishes a batch that was made of another one's header and some of its records: what they are is corrected, the
 * checksum last. Offsets stay what they were: base offset and last offset delta are those of the whole batch.
 */
export function correctBatchHeader(batch: Uint8Array, header: ThinnedHeader, crc32c: Crc32c): void {
  expectHeader(batch, 0);
  writeInt32(batch, LENGTH_AT, batch.length - LENGTH_EXCLUDES);
  writeInt64(batch, MAX_TIMESTAMP_AT, header.maxTimestampMs);
  writeInt32(batch, COUNT_AT, header.recordCount);
  writeInt32(batch, CRC_AT, checksumOf(batch, crc32c));
}

/** What writeBatchHeader() puts in front of the records; leader's and producer's fields are set to "none". */
export interface ProducedHeader {
  readonly recordCount: number;
  readonly baseTimestampMs: number;
  readonly maxTimestampMs: number;
}

/** Writes the header of a produced batch that fills `batch`, the checksum last. */
export function writeBatchHeader(batch: Uint8Array, header: ProducedHeader, crc32c: Crc32c): void {
  expectHeader(batch, 0);
  writeInt64(batch, 0, 0);
  writeInt32(batch, LENGTH_AT, batch.length - LENGTH_EXCLUDES);
  writeInt32(batch, LEADER_EPOCH_AT, -1);
  batch[MAGIC_AT] = MAGIC;
  batch[ATTRIBUTES_AT] = batch[ATTRIBUTES_AT + 1] = 0;
  writeInt32(batch, LAST_OFFSET_DELTA_AT, header.recordCount - 1);
  writeInt64(batch, BASE_TIMESTAMP_AT, header.baseTimestampMs);
  writeInt64(batch, MAX_TIMESTAMP_AT, header.maxTimestampMs);
  // Producer id, epoch and base sequence are -1.
  for (let at = PRODUCER_ID_AT; at < COUNT_AT; at++) batch[at] = 0xff;
  writeInt32(batch, COUNT_AT, header.recordCount);
  writeInt32(batch, CRC_AT, checksumOf(batch, crc32c));
}

/** A view and a native call cost more than the checksum of a small batch. */
function checksumOf(batch: Uint8Array, crc32c: Crc32c): number {
  return batch.length <= SMALL_BATCH_BYTES ? crc32cFrom(batch, ATTRIBUTES_AT) : crc32c(batch.subarray(ATTRIBUTES_AT));
}

/** A produced batch without what all of them have alike, for formats that keep many small ones. */
export function bareBatch(batch: Uint8Array): readonly [times: Uint8Array, records: Uint8Array] {
  return [batch.subarray(BASE_TIMESTAMP_AT, PRODUCER_ID_AT), batch.subarray(COUNT_AT)];
}

/** Rebuilds a batch from the two parts of bareBatch(), concatenated. */
export function wholeBatch(bare: Uint8Array, crc32c: Crc32c): Uint8Array {
  const timesBytes = PRODUCER_ID_AT - BASE_TIMESTAMP_AT;
  const batch = new Uint8Array(COUNT_AT + bare.length - timesBytes);
  batch.set(bare.subarray(timesBytes), COUNT_AT);
  const header = {
    recordCount: readInt32(bare, timesBytes),
    baseTimestampMs: readInt64(bare, 0, 'base timestamp'),
    maxTimestampMs: readInt64(bare, MAX_TIMESTAMP_AT - BASE_TIMESTAMP_AT, 'max timestamp'),
  };
  writeBatchHeader(batch, header, crc32c);
  return batch;
}

function expectHeader(bytes: Uint8Array, at: number): void {
  if (!Number.isSafeInteger(at) || at < 0 || bytes.length - at < BATCH_OVERHEAD_BYTES) {
    throw new LogError(
      'INVALID',
      `A record batch has at least ${BATCH_OVERHEAD_BYTES} bytes; ${bytes.length - at} are left.`,
    );
  }
}

/** The size of the whole batch; checks the magic first, since other formats put other things there. */
function readBatchBytes(bytes: Uint8Array, at: number): number {
  expectHeader(bytes, at);
  const magic = readInt32(bytes, at + MAGIC_AT) >> 24;
  if (magic !== MAGIC) throw new LogError('UNSUPPORTED', `Record batches of magic ${magic} are not supported; 2 is.`);
  const batchBytes = readInt32(bytes, at + LENGTH_AT) + LENGTH_EXCLUDES;
  if (batchBytes < BATCH_OVERHEAD_BYTES)
    throw new LogError('INVALID', `A record batch says it has ${batchBytes} bytes.`);
  return batchBytes;
}

/** Creating a DataView would cost more than reading the whole header of a batch. */
function readInt32(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}

function readInt64(bytes: Uint8Array, at: number, what: string): number {
  const value = readInt32(bytes, at) * 0x1_0000_0000 + (readInt32(bytes, at + 4) >>> 0);
  if (!Number.isSafeInteger(value)) throw new LogError('INVALID', `The ${what} of a record batch is past 2^53 - 1.`);
  return value;
}

function writeInt32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

function writeInt64(bytes: Uint8Array, at: number, value: number): void {
  writeInt32(bytes, at, Math.floor(value / 0x1_0000_0000));
  writeInt32(bytes, at + 4, value % 0x1_0000_0000);
}
