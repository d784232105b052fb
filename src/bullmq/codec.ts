/** The codec of what this back end stores. */
import { type Codec, json, utf8 } from '../client/index.ts';

/** Unlike json(), it follows JSON.stringify() as BullMQ does on Redis, where an option of Infinity becomes null. */
export function plainJson<T = unknown>(): Codec<T, string> {
  return { ...json<T>(), encodeValue: (value) => utf8.encodeValue(JSON.stringify(value)) };
}
