/** The messages in a JSON body: the elements of an array, each with the bytes that the client wrote, or its value. */
import { parseJson } from '../../base/json.ts';
import { BATCH_BYTES_MAX, BATCH_RECORDS_MAX, LogError } from '../../protocol/index.ts';

const [QUOTE, BACKSLASH, COMMA] = [0x22, 0x5c, 0x2c];
const SPACE = 0x20;
const BYTE_ORDER_MARK = [0xef, 0xbb, 0xbf];
const [OPEN_LIST, CLOSE_LIST, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];

/**
 * The limits are checked before the body is parsed, because parsing can take fifty times the memory of the text.
 * @throws LogError TOO_LARGE; INVALID when the body is not JSON.
 */
export function jsonElements(sent: Uint8Array): Uint8Array[] {
  if (sent.length > BATCH_BYTES_MAX) {
    const details = { limitBytes: BATCH_BYTES_MAX, actualBytes: sent.length };
    throw new LogError('TOO_LARGE', `A request appends at most ${BATCH_BYTES_MAX} bytes to a stream.`, { details });
  }
  const body = sent[0] === BYTE_ORDER_MARK[0] ? sent.subarray(BYTE_ORDER_MARK.length) : sent;
  const elements = body.find((byte) => byte > SPACE) === OPEN_LIST ? elementsOf(body) : [body];
  const value = parseJson(sent);
  return Array.isArray(value) && value.length === 0 ? [] : elements;
}

/** Encoding the parsed values again would change numbers that JavaScript cannot hold. */
function elementsOf(body: Uint8Array): Uint8Array[] {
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
    if (elements.length > BATCH_RECORDS_MAX) {
      throw new LogError('TOO_LARGE', `A request appends at most ${BATCH_RECORDS_MAX} records to a stream.`);
    }
  }
  return elements;
}
