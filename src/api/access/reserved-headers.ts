/**
 * Reserved headers make a node act on a record: they end a stream, or mark a dead letter that can be redriven. A user
 * who may only append can at most close a stream. Dead-letter headers are stripped rather than refused, because
 * programs copy them along with all other headers. So are deferred markers that only a topic with streams reserves.
 */
import { crc32c } from '../../partition/index.ts';
import { bufferOf } from '../../protocol/compressed-batch.ts';
import {
  checkProducedBatch,
  DEAD_LETTER_HEADER,
  DELETING_MARKERS,
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  GONE_HEADER,
  hasPlainRecords,
  MARKER_HEADER,
  markerOf,
  ORIGIN_HEADER,
  QUEUE_HEADER,
} from '../../protocol/index.ts';
import { mayHaveReservedPrefix, RESERVED_PREFIX } from '../../protocol/reserved-prefix.ts';

const OF_QUEUES = [DEAD_LETTER_HEADER, ORIGIN_HEADER, QUEUE_HEADER];

export interface HeaderRules {
  readonly hasStreams: boolean;
  /** Headers that the node alone writes into the topic. */
  readonly ofNodes: readonly string[];
  /** The batch is delayed or prepared, so the topic may have streams when it arrives. */
  readonly isDeferred: boolean;
}

/**
 * Returns the batch as such a user may append it, or undefined if one of its markers needs `manage`.
 * @param rulesOf Called only for the few batches that may have reserved headers.
 */
export function allowedBatch(batch: Uint8Array, rulesOf: () => HeaderRules): Uint8Array | undefined {
  if (!mayHaveReserved(batch)) return batch;
  const { hasStreams, ofNodes, isDeferred } = rulesOf();
  const records = decodeRecords(batch);
  if (records.some((record) => isReservedMarker(record, hasStreams))) return undefined;
  const isStripped = (record: DecodedRecord, key: string): boolean =>
    ofNodes.includes(key) || (isDeferred && key === MARKER_HEADER && isReservedMarker(record, true));
  if (!records.some((record) => record.headers.some(({ key }) => isStripped(record, key)))) return batch;
  // Otherwise a damaged batch would get a valid checksum.
  checkProducedBatch(batch, { batchBytesMax: Number.POSITIVE_INFINITY }, crc32c);
  const allowed = records.map((record) => {
    return { ...record, headers: record.headers.filter(({ key }) => !isStripped(record, key)) };
  });
  return encodeRecordBatch(allowed, { nowMs: 0, crc32c, isStored: true });
}

/** Whether a record has a header that is reserved in some topics: those with streams, queues or dead letters. */
export function hasReservedHeader(batch: Uint8Array): boolean {
  const isReserved = (record: DecodedRecord): boolean =>
    isReservedMarker(record, true) || record.headers.some(({ key }) => OF_QUEUES.includes(key));
  return mayHaveReserved(batch) && decodeRecords(batch).some(isReserved);
}

function mayHaveReserved(batch: Uint8Array): boolean {
  return mayHaveReservedPrefix(batch) && bufferOf(batch).includes(RESERVED_PREFIX) && hasPlainRecords(batch);
}

function isReservedMarker(record: DecodedRecord, hasStreams: boolean): boolean {
  const marker = markerOf(record);
  if (marker === undefined) return false;
  // These markers are reserved in every topic, because it may get streams later.
  if (!hasStreams) return DELETING_MARKERS.includes(marker);
  return marker !== 'close' || record.headers.some(({ key }) => key === GONE_HEADER);
}
