/**
 * The bytes of a call between nodes and of its answer: a JSON head, followed by raw bytes.
 *
 *   u32 length of the head   head (UTF-8 JSON)   bytes ...
 */

import { MalformedBytes } from '../base/byte-fields.ts';
import { parseExact, stringifyExact } from '../protocol/index.ts';

export interface Decoded<T> {
  readonly head: T;
  readonly bytes: Uint8Array;
}

const LENGTH_BYTES = 4;

export function encodeCall(head: object, bytes: readonly Uint8Array[] = []): Uint8Array[] {
  const text = Buffer.from(stringifyExact(head), 'utf8');
  const length = Buffer.allocUnsafe(LENGTH_BYTES);
  length.writeUInt32BE(text.length);
  return [length, text, ...bytes];
}

/** Decodes the JSON head without checking its fields. @throws MalformedBytes */
export function decodeHead(body: Uint8Array): Decoded<Readonly<Record<string, unknown>>> {
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  const end = body.length < LENGTH_BYTES ? Number.POSITIVE_INFINITY : LENGTH_BYTES + view.getUint32(0);
  if (end > body.length) throw new MalformedBytes('a call between nodes is truncated');
  const head = parsed(Buffer.from(body.subarray(LENGTH_BYTES, end)).toString('utf8'));
  if (typeof head !== 'object' || head === null) throw new MalformedBytes('the head of a call is not an object');
  return { head: head as Readonly<Record<string, unknown>>, bytes: body.subarray(end) };
}

function parsed(text: string): unknown {
  try {
    return parseExact(text);
  } catch {
    // The parser's error message quotes the text, which may hold secrets.
    throw new MalformedBytes('the head of a call is not JSON');
  }
}
