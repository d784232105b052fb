/** Parses incoming JSON, with errors that never quote it. */
import { isUtf8 } from 'node:buffer';
import { LogError } from '../protocol/index.ts';
import { describeSyntaxError } from './json-text.ts';

/** This decoder strips a byte-order mark, which many editors and shells prepend. */
const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Parses UTF-8 JSON. @param what The name of the input in the error message. */
export function parseJson(bytes: Uint8Array, what = 'the body'): unknown {
  try {
    return JSON.parse(utf8.decode(bytes));
  } catch {
    // The parser's own message quotes the input, and payload must not come back in errors or reach the log.
    if (isUtf16(bytes)) throw new LogError('INVALID', `${what} is UTF-16: send it as UTF-8`);
    const problem = isUtf8(bytes) ? describeSyntaxError(utf8.decode(bytes)) : 'it has bytes of another encoding';
    throw new LogError('INVALID', `${what} is not valid JSON in UTF-8: ${problem}`);
  }
}

/** JSON begins with two ASCII characters, so that one of the first two bytes is zero, or they are a byte-order mark. */
function isUtf16([first, second]: Uint8Array): boolean {
  const mark = ((first ?? 1) << 8) | (second ?? 1);
  return mark === 0xfeff || mark === 0xfffe || (mark & 0xff) === 0 || mark >>> 8 === 0;
}
