/**
 * Decides whether a read from the start of a stream gets all records that its owner has not removed.
 *
 * Retention removes a prefix of the partition, and leaves no trace of the streams that it had. A stream that looks new
 * may be years old. So only these facts count, and without one the stream may be incomplete:
 *
 *   - nothing was ever removed from the partition;
 *   - the stream was trimmed to an offset that the partition still has;
 *   - the partition still has the marker that created the stream, or that deleted its predecessor.
 */
import { type DecodedRecord, markerOf, originalOf } from '../../protocol/index.ts';

/** The first page of the read. */
export interface FirstPage {
  /** The start of the partition, or of what a trim has left of the stream if that is later. */
  readonly earliest: number;
  readonly fromOffset: number;
  readonly first: DecodedRecord | undefined;
}

/** Both are asked after the first page was read. A later removal can only make the answer stricter. */
export interface StreamLog {
  /** The first offset of the partition. */
  start(): Promise<number>;
  /** What a reader of the stream that has reached `earliest` gets next. Unlike a new reader, it gets a deletion. */
  resumed(): Promise<DecodedRecord | undefined>;
}

export async function isComplete({ earliest, fromOffset, first }: FirstPage, log: StreamLog): Promise<boolean> {
  if (earliest === 0) return true;
  const start = await log.start();
  if (start === 0) return true;
  // A node has written the marker before relocated records, and has copied only what retention had left.
  if (first !== undefined && originalOf(first) !== undefined) return false;
  if (earliest > start) return true;
  const record = await log.resumed();
  const marker = record !== undefined && record.offset <= fromOffset ? markerOf(record) : undefined;
  return marker === 'create' || marker === 'delete';
}
