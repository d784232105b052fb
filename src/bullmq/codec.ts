/** The codec of what this back end stores. */
import { type Codec, json, utf8 } from '../client/index.ts';

/**
 * Unlike json(), it follows JSON.stringify() and JSON.parse() as BullMQ does on Redis: an option of Infinity becomes
 * null, and no number becomes a bigint.
 */
export function plainJson<T = unknown>(): Codec<T, string> {
  return {
    ...json<T>(),
    encodeValue: (value) => utf8.encodeValue(JSON.stringify(value)),
    decodeValue(value, record) {
      try {
        return value.length === 0 ? undefined : JSON.parse(utf8.decodeValue(value, record));
      } catch {
        // The parser's own message would quote the value.
        throw new TypeError('the value is not JSON in UTF-8.');
      }
    },
  };
}
