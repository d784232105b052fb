/**
 * Codecs convert the values and keys of an application to bytes and back. Three are built in; applications can define
 * others. The client wraps their errors, and adds topic, partition and offset.
 */
import { LogError, losslessJson, parseExact, type RecordHeader, shown, textProblem } from '../../protocol/index.ts';
import { checkWithJson } from './json-check.ts';
import { checkSchema, outputOf, type SchemaInput, type SchemaOutput, type StandardSchema } from './schema.ts';

/** The metadata of a record, for decoding. */
export interface RecordMeta {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** The record's own timestamp, in ms since the epoch. */
  readonly timestamp: number;
  readonly headers: readonly RecordHeader[];
}

/** The part of a codec that producers use. */
export interface Encoder<V, K = Uint8Array> {
  /** A label for error messages and tools. It is not stored. */
  readonly contentType: string;
  /** Converts a value to bytes. */
  encodeValue(value: V): Uint8Array;
  /** Throws, or rejects, for a value that must not be appended. */
  checkValue?(value: V): unknown;
  /** Converts a key to bytes. Without it and decodeKey(), keys are bytes. */
  encodeKey?(key: K): Uint8Array;
}

/** The part of a codec that consumers use. */
export interface Decoder<V, K = Uint8Array> {
  readonly contentType: string;
  /** Converts bytes to a value. @param bytes A view of the received batch; copy whatever you keep for long. */
  decodeValue(bytes: Uint8Array, record: RecordMeta): V;
  /** Validates or transforms a decoded value. Throws, or rejects, for an unusable value. */
  convertValue?(value: V): V | Promise<V>;
  /** Converts bytes to a key. */
  decodeKey?(bytes: Uint8Array): K;
}

/** Encodes and decodes values and keys. `In` is the type to append, if convertValue() transforms it into another. */
export interface Codec<V, K = Uint8Array, In = V> extends Encoder<In, K>, Decoder<V, K> {}

const ENCODER = new TextEncoder();
/** Fails for bytes that are not UTF-8, instead of replacing them. */
const DECODER = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
/** Skips a byte order mark, which Windows programs write before JSON. */
const JSON_DECODER = new TextDecoder('utf-8', { fatal: true });

/** The default codec, which passes values and keys through as bytes. */
export const bytes: Codec<Uint8Array, Uint8Array> = {
  contentType: 'application/octet-stream',
  encodeValue: (value) => value,
  decodeValue: (value) => value,
};

/** Checks the type, because `undefined` would become an empty value. */
function encodeText(text: string): Uint8Array {
  if (typeof text !== 'string') throw new TypeError(`it takes text, not ${shown(text)}.`);
  const problem = textProblem(text);
  if (problem !== undefined) throw new TypeError(`the text ${problem}.`);
  return ENCODER.encode(text);
}

/** A codec for string values and keys. */
export const utf8: Codec<string, string> = {
  contentType: 'text/plain; charset=utf-8',
  encodeValue: encodeText,
  decodeValue: (value) => DECODER.decode(value),
  encodeKey: encodeText,
  decodeKey: (key) => DECODER.decode(key),
};

/**
 * Returns a codec for JSON values with string keys. Without a schema, their type is not checked. A value without
 * bytes, such as that of a tombstone, is read as undefined. A value that JSON would lose, such as a Set or NaN, is
 * refused. An integer of 2^53 or more, whatever its sign, is read as a bigint.
 */
export function json<T = unknown>(): Codec<T, string>;
/**
 * With a Standard Schema, such as one of Zod, a value is appended only if both it and its JSON are valid, and consumers
 * get the schema's output.
 */
export function json<Schema extends StandardSchema>(
  schema: Schema,
): Codec<SchemaOutput<Schema>, string, SchemaInput<Schema>>;
export function json(...schemas: readonly unknown[]): Codec<unknown, string> {
  if (schemas.length === 0) return { ...JSON_CODEC };
  // An undefined schema is a mistake, such as a circular import.
  const [schema] = schemas;
  checkSchema(schema);
  return {
    ...JSON_CODEC,
    checkValue(this: Codec<unknown, string> | undefined, value) {
      // A codec that is derived from this one may store values in another way.
      const isJson = this?.encodeValue === JSON_CODEC.encodeValue && this.decodeValue === JSON_CODEC.decodeValue;
      return isJson ? checkWithJson(schema, value) : outputOf(schema, value);
    },
    convertValue: (value) => outputOf(schema, value),
  };
}

/** Whether parseExact() gives the same value as the codec, for text that it accepts. */
export function decodesJson(codec: Decoder<unknown, unknown>): boolean {
  return codec.decodeValue === JSON_CODEC.decodeValue;
}

/** Whether the codec encodes values as json() does, and so refuses undefined. */
export function encodesJson(codec: object): boolean {
  return 'encodeValue' in codec && codec.encodeValue === JSON_CODEC.encodeValue;
}

const JSON_CODEC: Codec<unknown, string> = {
  contentType: 'application/json',
  encodeValue: (value) => ENCODER.encode(losslessJson(value)),
  decodeValue(value) {
    try {
      return value.length === 0 ? undefined : parseExact(JSON_DECODER.decode(value));
    } catch (error) {
      if (LogError.is(error)) throw error;
      // The parser's own message would quote the value.
      throw new TypeError('the value is not JSON in UTF-8.');
    }
  },
  encodeKey: encodeText,
  decodeKey: (key) => DECODER.decode(key),
};
