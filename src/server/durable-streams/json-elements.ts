/** The messages in a JSON body: the elements of an array, each with the bytes that the client wrote, or its value. */
import { parseJson } from '../../base/json.ts';

const [QUOTE, BACKSLASH, COMMA] = [0x22, 0x5c, 0x2c];
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];
const [OPEN_LIST, CLOSE_LIST, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];

/** @throws LogError INVALID when the body is not JSON. */
export function jsonElements(sent: Uint8Array): Uint8Array[] {
  const value = parseJson(sent);
  const body = sent[0] === BYTE_ORDER_MARK[0] ? sent.subarray(BYTE_ORDER_MARK.length) : sent;
  if (!Array.isArray(value)) return [body];
  if (value.length === 0) return [];
  // Encoding the parsed values again would change numbers that JavaScript cannot hold.
  const elements: Uint8Array[] = [];
  let [depth, isInText, from] = [0, false, 0];
  for (let at = 0; at < body.length; at += 1) {
    const byte = body[at];
    if (isInText) {
      if (byte === BACKSLASH) at += 1;
      else if (byte === QUOTE) isInText = false;
    } else if (byte === QUOTE) isInText = true;
    else if (byte === OPEN_LIST || byte === OPEN_OBJECT) {
      depth += 1;
      if (depth === 1) from = at + 1;
    } else if (byte === CLOSE_LIST || byte === CLOSE_OBJECT) {
      depth -= 1;
      if (depth === 0) elements.push(body.subarray(from, at));
    } else if (byte === COMMA && depth === 1) {
      elements.push(body.subarray(from, at));
      from = at + 1;
    }
  }
  return elements;
}
