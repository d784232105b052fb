/**
 * Reads requests and writes responses by the table in messages.ts. A function for each message and version is built at
 * its first use. A field that a version lacks reads as its default, and is not written.
 *
 * From `flexibleFrom` on, a length is an unsigned varint of length + 1, and each struct ends with tagged fields,
 * which are skipped.
 */
import { LogError } from '../../../protocol/index.ts';
import { bytesIn, type Input, type Output } from './buffers.ts';
import { FetchedPartition, readWantedPartition, writeFetchedPartition } from './fetch-codec.ts';

export type Field = readonly [
  name: string,
  type: string | readonly Field[],
  isList: number,
  first: number,
  last: number,
  nullableFrom: number,
  fallback?: unknown,
];

export interface Api<Name extends string = string> {
  readonly name: Name;
  readonly key: number;
  readonly first: number;
  readonly last: number;
  readonly flexibleFrom: number;
  readonly request: readonly Field[];
  readonly response: readonly Field[];
}

export interface Codec {
  read(input: Input): unknown;
  // biome-ignore lint/suspicious/noExplicitAny: the table gives each value its type.
  write(output: Output, value: any): void;
}

export const NO_UUID: string = '0'.repeat(32);
const STRING_BYTES_MAX = 0x7fff;
const EMPTY: Readonly<Record<string, unknown>> = {
  bool: false,
  string: '',
  uuid: NO_UUID,
  bytes: new Uint8Array(0),
  records: [],
};

const BUILT = new Map<readonly Field[], Codec[]>();

export function codecOf(fields: readonly Field[], version: number, isFlexible: boolean): Codec {
  const byVersion = BUILT.get(fields) ?? [];
  BUILT.set(fields, byVersion);
  byVersion[version] ??= structOf(fields, version, isFlexible);
  return byVersion[version];
}

function structOf(fields: readonly Field[], version: number, isFlexible: boolean): Codec {
  const parts = fields.map(([name, type, isList, first, last, nullableFrom, given]) => {
    let item = typeof type === 'string' ? scalarOf(type, isFlexible) : structOf(type, version, isFlexible);
    if (typeof type !== 'string' && !isList && version >= nullableFrom) item = nullableOf(item);
    const empty = isList ? [] : (EMPTY[type as string] ?? 0);
    const codec = version < first || version > last ? undefined : isList ? listOf(item, isFlexible) : item;
    return { name, codec, empty, fallback: given === undefined ? empty : given, isNullable: version >= nullableFrom };
  });
  const isWantedPartition = fields.some(([name]) => name === 'partitionMaxBytes');
  return {
    read(input) {
      if (isWantedPartition) return readWantedPartition(input, version);
      const struct: Record<string, unknown> = {};
      for (const { name, codec, empty, fallback, isNullable } of parts) {
        struct[name] = codec === undefined ? fallback : (codec.read(input) ?? (isNullable ? null : empty));
      }
      if (isFlexible) input.skipTags();
      return struct;
    },
    write(output, struct) {
      if (struct instanceof FetchedPartition) return writeFetchedPartition(output, struct, version);
      for (const { name, codec, empty, fallback, isNullable } of parts) {
        const value = struct[name] === undefined ? fallback : struct[name];
        codec?.write(output, value ?? (isNullable ? null : empty));
      }
      if (isFlexible) output.int(0, 1);
    },
  };
}

/** A struct that may be null follows the byte 1, and null is the byte -1. */
function nullableOf(struct: Codec): Codec {
  return {
    read: (input) => (input.int(1) < 0 ? null : struct.read(input)),
    write(output, value) {
      output.int(value === null ? -1 : 1, 1);
      if (value !== null) struct.write(output, value);
    },
  };
}

/** A length or a count; -1 stands for null. */
export function lengthOf(size: number, isFlexible: boolean): { read(input: Input): number; write: Codec['write'] } {
  if (isFlexible) return { read: (input) => input.varint() - 1, write: (output, length) => output.varint(length + 1) };
  return { read: (input) => input.int(size), write: (output, length) => output.int(length, size) };
}

function listOf(item: Codec, isFlexible: boolean): Codec {
  const length = lengthOf(4, isFlexible);
  return {
    read(input) {
      const count = length.read(input);
      if (count < 0) return null;
      input.countItems(count);
      const items: unknown[] = [];
      while (items.length < count) items.push(item.read(input));
      return items;
    },
    write(output, items: readonly unknown[] | null) {
      length.write(output, items?.length ?? -1);
      for (const each of items ?? []) item.write(output, each);
    },
  };
}

function intOf(size: number): Codec {
  return { read: (input) => input.int(size), write: (output, value) => output.int(value, size) };
}

const FIXED: Readonly<Record<string, Codec>> = {
  int8: intOf(1),
  int16: intOf(2),
  int32: intOf(4),
  int64: { read: (input) => input.int64(), write: (output, value) => output.int64(value) },
  bool: { read: (input) => input.int(1) !== 0, write: (output, value) => output.int(Number(value), 1) },
  uuid: {
    read: (input) => input.slice(16).toString('hex'),
    write: (output, id) => output.copy(Buffer.from(id, 'hex')),
  },
};

/** Converts the bytes of the types that have a length. */
const SIZED: Readonly<Record<string, (bytes: Buffer) => unknown>> = {
  string(bytes) {
    // A response may repeat the string, and invalid UTF-8 grows when it is decoded.
    const text = bytes.toString('utf8', 0, STRING_BYTES_MAX + 1);
    if (Buffer.byteLength(text) <= STRING_BYTES_MAX) return text;
    throw new LogError('TOO_LARGE', `A string in a request has more than ${STRING_BYTES_MAX} bytes.`);
  },
  // A group keeps such bytes, and must not keep the whole request with them.
  bytes: (bytes) => new Uint8Array(bytes),
  records: (bytes) => bytes,
};

export function scalarOf(type: string, isFlexible: boolean): Codec {
  const convert = SIZED[type];
  if (convert === undefined) return FIXED[type]!;
  const length = lengthOf(type === 'string' ? 2 : 4, isFlexible);
  return {
    read(input) {
      const count = length.read(input);
      if (count < 0) return null;
      if (type !== 'records') input.countCopied(count);
      return convert(input.slice(count));
    },
    write(output, value: string | Uint8Array | readonly Uint8Array[] | null) {
      if (value === null) length.write(output, -1);
      else if (Array.isArray(value)) {
        length.write(output, bytesIn(value));
        output.link(value);
      } else {
        const bytes = typeof value === 'string' ? Buffer.from(value) : (value as Uint8Array);
        length.write(output, bytes.length);
        output.copy(bytes);
      }
    },
  };
}
