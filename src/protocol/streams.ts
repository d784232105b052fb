/** Streams: the records of a topic with one key. */
import type { DecodedRecord, RecordHeader } from './records.ts';
import type { MissingPartition } from './topics.ts';

/** The header of a marker: a record without a value that says what becomes of its stream. */
export const MARKER_HEADER = 'logdrive.stream';

/** The markers that delete records. */
export const DELETING_MARKERS: readonly string[] = ['delete', 'trim', 'clear'];

/** What a marker does; undefined: the record is none. */
export function markerOf({ value, headers }: Pick<DecodedRecord, 'value' | 'headers'>): string | undefined {
  return value.length > 0 ? undefined : markerIn(headers);
}

/** Like markerOf(), for a record that is known to have no value. */
export function markerIn(headers: readonly RecordHeader[]): string | undefined {
  if (headers.length === 0) return undefined;
  const marker = headers.find(({ key }) => key === MARKER_HEADER);
  return marker && new TextDecoder().decode(marker.value);
}

/**
 * The header of a marker that trims a stream: the first offset that it leaves. A marker `trim` does not count as a
 * record of the stream. If nothing is left, the marker is `clear`, and stands for the last record, whose version stays.
 */
export const TRIM_HEADER = 'before';
/** The header of a trim marker that preserves StreamEnds.origin. Releases up to 0.3.0 neither write nor read it. */
export const STREAM_ORIGIN_HEADER = 'stream-origin';

/** The header of a close marker with which a conditional deletion has begun: the version that the deletion wanted. */
export const DELETING_HEADER = 'deleting';

/** The header with which the writer of a deletion marker vouches that no delayed or prepared record is waiting. */
export const NOTHING_WAITS_HEADER = 'nothing-waits';

/** The first offset that a trim marker leaves; 0 if its header is missing or is not an offset. */
export function firstLeftBy({ headers }: Pick<DecodedRecord, 'headers'>): number {
  const header = headers.find(({ key }) => key === TRIM_HEADER);
  const first = Number(new TextDecoder().decode(header?.value));
  return Number.isSafeInteger(first) && first > 0 ? first : 0;
}

/** The header of a record that a node has copied to the end of its log: `OFFSET APPEND-TIME` of the original. */
export const RELOCATED_HEADER = 'logdrive-relocated';

export interface OriginalRecord {
  readonly offset: number;
  readonly appendTimeMs: number;
}

/** Where and when a relocated record was first appended. Undefined for any other record. */
export function originalOf(record: Pick<DecodedRecord, 'offset' | 'headers'>): OriginalRecord | undefined {
  const header = record.headers.find(({ key }) => key === RELOCATED_HEADER);
  const match = header && /^(\d{1,15}) (\d{1,15})$/.exec(new TextDecoder().decode(header.value));
  if (!match || Number(match[1]) >= record.offset) return undefined;
  return { offset: Number(match[1]), appendTimeMs: Number(match[2]) };
}

/** A marker in the source of a fork, and its header with the name of the fork. */
export const FORK = 'fork';
/** A header of the first record of a fork: its source, as idOfSource() names it. */
export const SOURCE = 'stream-source';

/** The last `Stream-Seq` of a Durable Stream, in its last record and in the markers that trim it. */
export const SEQUENCE_HEADER = 'stream-seq';
/** The marker before the first record with that header, and before the next one after records of other programs. */
export const SEQUENCE_MARKER = 'sequence';
/** A header in the last marker of a Durable Stream that was deleted, but is kept because forks of it are read. */
export const GONE_HEADER = 'stream-gone';

/**
 * What a record says of its stream. Clients choose the headers of their records, so only a marker says more than the
 * sequence.
 */
export function statedBy(record: Pick<DecodedRecord, 'value' | 'headers'>): HeaderTexts {
  const marker = markerOf(record);
  const stating = record.headers.filter(({ key }) => marker !== undefined || key === SEQUENCE_HEADER);
  const texts = Object.fromEntries(stating.map(({ key, value }) => [key, new TextDecoder().decode(value)]));
  return marker === undefined ? texts : { ...texts, [MARKER_HEADER]: marker };
}

export function idOfSource(name: string, { began }: Pick<StreamEnds, 'began'>): string {
  return `${began} ${name}`;
}

export interface StreamInfo {
  readonly stream: string;
  readonly partition: number;
  /** The offset of its last record. */
  readonly version: number;
  /** The version as an entity tag, for `ifVersion`. It is `'new'` if the stream is deleted. */
  readonly etag: string;
  readonly isClosed: boolean;
  /** The number of readable records. */
  readonly records: number;
  /** The offset of the first readable record. It is greater than the version if there is none. */
  readonly earliest: number;
  /** Set if the stream was deleted and has had no append since. */
  readonly isDeleted?: true;
  /**
   * Whether the records that were last deleted are gone from the disks of all replicas. Absent: none were deleted.
   * It does not cover the copies of delayed and outbox records in the topic `.later`.
   */
  readonly erased?: boolean;
}

/** The headers of a record as text; of several with one key, the last. */
export type HeaderTexts = Readonly<Record<string, string>>;

/** Where a stream begins and ends, and what its first and its last record say beside their values. */
export interface StreamEnds {
  readonly partition: number;
  /** The lineage of the partition, from which the entity tags of the stream follow. */
  readonly lineage: string;
  /** The offset of its first record. Without a create marker, it may move forward once trimmed records are erased. */
  readonly began: number;
  /** The offset of the first record that the stream ever had, if `began` has moved past it. */
  readonly origin?: number | undefined;
  /** The offset of its last record, which is committed. */
  readonly version: number;
  readonly isClosed: boolean;
  /** The headers of the first record; undefined if it is no longer stored. */
  readonly first?: HeaderTexts | undefined;
  readonly last: HeaderTexts;
  /** When its last record was appended or its TTL started over, in ms since the epoch. */
  readonly writtenAtMs: number;
  /** The leader's time, which decides expiry. */
  readonly nowMs: number;
}

export interface ListedStream extends Omit<StreamInfo, 'records' | 'earliest' | 'isDeleted' | 'erased'> {
  /** When its last record was appended, in ms since the epoch. */
  readonly writtenAtMs: number;
}

export interface StreamList {
  readonly streams: readonly ListedStream[];
  /** `after` of the request for the next page. Absent: this is the last one. */
  readonly next?: string | undefined;
  /** Partitions whose streams are not in the list. Absent: none. */
  readonly missing?: readonly MissingPartition[];
}

/** The maximum number of streams in one page of a list. */
export const STREAMS_PER_PAGE_MAX = 1_000;
