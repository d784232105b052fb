/** Parses incoming JSON, with errors that never quote it. */
import { isUtf8 } from 'node:buffer';
import { LogError, withExactIntegers } from '../protocol/index.ts';
import { describeSyntaxError } from './json-text.ts';

/** This decoder strips a byte-order mark, which many editors and shells prepend. */
const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Parses UTF-8 JSON. @param what The name of the input in the error message. */
export function parseJson(bytes: Uint8Array, what = 'the body'): unknown {
  try {
    return JSON.parse(utf8.decode(bytes));
  } catch {
    // The parser's own message quotes the input, and payload must not come back in errors or reach the log.
    const isText = isUtf8(bytes) && !bytes.includes(0);
    const problem = isText
      ? describeSyntaxError(utf8.decode(bytes))
      : 'it is binary, or in another encoding such as UTF-16';
    throw new LogError('INVALID', `${what} is not valid JSON in UTF-8: ${problem}`);
  }
}

/** Like parseJson(), for a body with values of an application. An integer that would be rounded becomes a bigint. */
export function parseExactJson(bytes: Uint8Array): unknown {
  return withExactIntegers(parseJson(bytes), utf8.decode(bytes));
}
