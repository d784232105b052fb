/** A record as a batch, as JSON and as an object of the client. The product's own conversions are under test. */
import { isUtf8 } from 'node:buffer';
import zlib from 'node:zlib';
import { compress as snappy } from 'snappyjs';
import type { LogRecord, NewHeader, NewRecord } from '../../../src/client/index.ts';
import { codecIn } from '../../../src/protocol/batch-codec.ts';
import { arrivalOf } from '../../../src/protocol/compressed-batch.ts';
import { CODECS, type CodecName } from '../../../src/protocol/decompress.ts';
import { BATCH_BYTES_MAX, BATCH_OVERHEAD_BYTES, Cursor, readBatchHeader } from '../../../src/protocol/index.ts';
import { crc32c } from '../../../storage/index.ts';
import { varint } from '../../server/kafka/support/requests.ts';
import { int } from '../../server/kafka/support/wire.ts';
import { type Content, EMPTY } from './records.ts';

/** A frame with one match, for the run of equal bytes in the middle of `plain`. */
function lz4(plain: Buffer): Buffer {
  const [start, end] = [30, plain.length - 14];
  const more = (count: number): number[] => [...Array(Math.floor((count - 15) / 255)).fill(255), (count - 15) % 255];
  const match = [0xff, ...more(start), ...plain.subarray(0, start), 1, 0, ...more(end - start - 4)];
  const block = Buffer.from([...match, 14 << 4, ...plain.subarray(end)]);
  return Buffer.concat([Buffer.from('04224d18604082', 'hex'), int(block.length).reverse(), block, int(0)]);
}

const COMPRESS: Readonly<Record<CodecName, (plain: Buffer) => Buffer>> = {
  gzip: (plain) => zlib.gzipSync(plain),
  snappy: (plain) => snappy(plain),
  lz4,
  zstd: (plain) => zlib.zstdCompressSync(plain),
};

export function batchOf({ key, value, headers, timestamp = 1_000 }: Content, codec?: CodecName): Buffer {
  const field = (bytes: Buffer | null): Buffer[] => (bytes === null ? [varint(-1)] : [varint(bytes.length), bytes]);
  const long = (number: number): Buffer => Buffer.concat([int(Math.floor(number / 2 ** 32)), int(number | 0)]);
  const list = [varint(headers.length), ...headers.flatMap((one) => [...field(one.name), ...field(one.value)])];
  const record = Buffer.concat([Buffer.alloc(3), ...field(key), ...field(value), ...list]);
  const plain = Buffer.concat([varint(record.length), record]);
  const checked = Buffer.concat([
    ...[int(codec ? CODECS[codec] : 0, 2), int(0), long(timestamp), long(timestamp), Buffer.alloc(14, 0xff), int(1)],
    codec ? COMPRESS[codec](plain) : plain,
  ]);
  return Buffer.concat([long(0), int(checked.length + 9), int(-1), int(2, 1), int(crc32c(checked) | 0), checked]);
}

/** The records of a batch, as a Kafka consumer decodes them. */
export function fromBatch(bytes: Uint8Array): Content[] {
  const batch = codecIn(bytes) === 0 ? bytes : arrivalOf(bytes, BATCH_BYTES_MAX, crc32c).plain;
  const { recordCount, baseTimestampMs } = readBatchHeader(batch);
  const cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length);
  const field = (): Buffer | null => bufferOf(cursor.optionalBytes());
  return Array.from({ length: recordCount }, () => {
    cursor.length();
    cursor.skipByte();
    const [timestamp] = [baseTimestampMs + cursor.zigzag(), cursor.zigzag()];
    const [key, value] = [field(), field()];
    const headers = Array.from({ length: cursor.zigzag() }, () => ({ name: field()!, value: field() }));
    return { key, value, headers, timestamp };
  });
}

function bufferOf(bytes: Uint8Array | string | undefined): Buffer | null {
  if (bytes === undefined) return null;
  return typeof bytes === 'string' ? Buffer.from(bytes) : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

export function toClient({ key, value, headers, timestamp }: Content): NewRecord<Uint8Array> {
  return {
    ...(key !== null && { key }),
    value: value ?? EMPTY,
    ...(!value?.length && { isNull: value === null }),
    ...(headers.length > 0 && {
      headers: headers.map((one) => ({
        key: one.name.toString(),
        value: isUtf8(one.value ?? EMPTY) ? `${one.value ?? ''}` : one.value!,
        ...(one.value === null && { isNull: true }),
      })),
    }),
    ...(timestamp !== undefined && { timestamp }),
  };
}

type ReadRecord = Pick<
  LogRecord<Uint8Array, Uint8Array | string>,
  'key' | 'value' | 'isNull' | 'headers' | 'timestamp'
>;

export function fromClient(record: ReadRecord): Content {
  const valueIn = ({ value, isNull }: { value: Uint8Array; isNull?: boolean | undefined }): Buffer | null =>
    isNull === true ? null : bufferOf(value);
  const headers = record.headers.map((one) => ({ name: Buffer.from(one.key), value: valueIn(one) }));
  return { key: bufferOf(record.key), value: valueIn(record), headers, timestamp: record.timestamp };
}

// biome-ignore lint/suspicious/noExplicitAny: the tests check what a response has.
export type Json = any;

export function toJson(content: Content): Json {
  const bytes = (name: string, given: Uint8Array | string | undefined): object => {
    const buffer = bufferOf(given);
    if (buffer === null) return {};
    const isText = isUtf8(buffer) && buffer.length < 1_000;
    return isText ? { [name]: buffer.toString() } : { [`${name}Base64`]: buffer.toString('base64') };
  };
  const { key, value, headers, ...rest } = toClient(content) as Omit<NewRecord<Uint8Array>, 'headers'> & {
    headers?: NewHeader[];
  };
  const list = headers?.map(({ value: own, ...header }) => ({ ...header, ...bytes('value', own) }));
  return { ...bytes('key', key), ...bytes('value', value), ...(list && { headers: list }), ...rest };
}

export function fromJson(json: Json): Content {
  const bytes = (fields: Json, name: string): Buffer | null => {
    const base64 = fields[`${name}Base64`];
    return base64 === undefined ? bufferOf(fields[name] ?? undefined) : Buffer.from(base64, 'base64');
  };
  const valueIn = (fields: Json): Buffer | null => (fields.isNull === true ? null : bytes(fields, 'value'));
  const { headers } = json;
  const list = Array.isArray(headers) ? headers : Object.entries(headers).map(([key, value]) => ({ key, value }));
  return {
    key: bytes(json, 'key'),
    value: valueIn(json),
    headers: list.map((one) => ({ name: Buffer.from(one.key), value: valueIn(one) })),
    timestamp: json.timestamp,
  };
}
