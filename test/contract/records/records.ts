/** The first axis of the table: the kinds of records. */
import { createHash } from 'node:crypto';
import type { CodecName } from '../../../src/protocol/decompress.ts';
import { BATCH_BYTES_MAX, RECORD_BYTES_MAX, RECORD_HEADERS_MAX } from '../../../src/protocol/index.ts';

export interface Header {
  readonly name: Buffer;
  readonly value: Buffer | null;
}

/** All that a record says. An empty value is meant as a value, so it is sent with `isNull: false`. */
export interface Content {
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: readonly Header[];
  /** Absent: the entrance chooses it. */
  readonly timestamp?: number | undefined;
}

/** A compacted topic has `keepsEmpty`, so that a confusion of null and empty changes which keys exist. */
export type TopicKind = 'plain' | 'compacted' | 'streams';

export interface Kind extends Partial<Content> {
  readonly topics?: readonly TopicKind[];
  readonly codec?: CodecName;
  /** The value repeats this byte, until the key and the value together have this size. */
  readonly fill?: { readonly byte: number; readonly bytes: number };
}

export const EMPTY: Buffer = Buffer.alloc(0);
const NO_TEXT = Buffer.of(0xff, 0x00, 0xc3, 0x28);
/** The header of a batch, and the lengths and deltas of its only record. */
const BATCH_FRAMING_BYTES = 61 + 13;
const COMPRESSIBLE = { byte: 0x61, bytes: 2_000 };

const header = (name: string | Buffer, value: string | Buffer | null): Header => ({
  name: Buffer.from(name),
  value: value === null ? null : Buffer.from(value),
});
const manyHeaders = (count: number): Header[] => Array.from({ length: count }, (_, at) => header(`h${at}`, `${at}`));

export const KINDS: Readonly<Record<string, Kind>> = {
  'text that JSON escapes': { value: Buffer.from('\ufeffa\u0000b\r\n\u2028\\"🙂') },
  'a null value': { value: null },
  'an empty value': { value: EMPTY },
  'a tombstone': { value: null, topics: ['compacted'] },
  'an empty value that keeps its key': { value: EMPTY, topics: ['compacted'] },
  'no key': { key: null, topics: ['plain'] },
  'an empty key': { key: EMPTY, topics: ['plain'] },
  'a key that is no UTF-8': { key: NO_TEXT, topics: ['plain'] },
  'a value that is no UTF-8': { value: NO_TEXT },
  'a header value that is no UTF-8': { headers: [header('h', NO_TEXT)] },
  'a header name that is no UTF-8': { headers: [header(NO_TEXT, 'x')] },
  'repeated headers': { headers: [header('h', 'x'), header('g', 'y'), header('h', 'z')] },
  'null and empty headers': { headers: [header('null', null), header('empty', ''), header('', 'x')] },
  'header names that objects treat specially': { headers: [header('__proto__', 'x'), header('7', 'y')] },
  'as many headers as the client allows': { headers: manyHeaders(RECORD_HEADERS_MAX) },
  'more headers': { headers: manyHeaders(RECORD_HEADERS_MAX + 1) },
  'the timestamp 0': { timestamp: 0 },
  'the latest timestamp': { timestamp: Number.MAX_SAFE_INTEGER },
  "Kafka's missing timestamp": { timestamp: -1 },
  'the earliest timestamp': { timestamp: Number.MIN_SAFE_INTEGER },
  // JSON needs six characters for each of these bytes.
  'the largest record': { fill: { byte: 0x01, bytes: RECORD_BYTES_MAX } },
  'a record that fills a batch': { fill: { byte: 0xff, bytes: BATCH_BYTES_MAX - BATCH_FRAMING_BYTES } },
  gzip: { codec: 'gzip', fill: COMPRESSIBLE },
  snappy: { codec: 'snappy', fill: COMPRESSIBLE },
  lz4: { codec: 'lz4', fill: COMPRESSIBLE },
  zstd: { codec: 'zstd', fill: COMPRESSIBLE },
};

/** @param anyKey The key, unless the kind has its own. */
export function contentOf(kind: Kind, anyKey: Buffer | null): Content {
  const { key = anyKey, value = Buffer.from('v'), headers = [], timestamp, fill } = kind;
  return { key, value: fill ? Buffer.alloc(fill.bytes - (key?.length ?? 0), fill.byte) : value, headers, timestamp };
}

export function sizeOf({ key, value, headers }: Content): number {
  const parts = [key, value, ...headers.flatMap((one) => [one.name, one.value])];
  return parts.reduce((sum, part) => sum + (part?.length ?? 0), 0);
}

/** A short text that is equal for equal records. It omits the headers that logdrive adds, such as `logdrive-dead`. */
export function shown({ key, value, headers, timestamp }: Content): string {
  const short = (bytes: Buffer | null): string => {
    if (bytes === null) return 'null';
    if (bytes.length <= 40) return `'${escape(bytes.toString('latin1'))}'`;
    return `${bytes.length} bytes ${createHash('sha1').update(bytes).digest('hex').slice(0, 8)}`;
  };
  const own = headers.filter(({ name }) => !name.toString().startsWith('logdrive-'));
  const list = Buffer.from(own.map((one) => `${short(one.name)}=${short(one.value)}`).join());
  return `key ${short(key)}, value ${short(value)}, headers [${own.length > 3 ? short(list) : list}], time ${timestamp}`;
}
