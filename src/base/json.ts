/** Parses incoming JSON, with errors that never quote it. */
import { isUtf8 } from 'node:buffer';
import { LogError, withExactIntegers } from '../protocol/index.ts';
import { describeSyntaxError } from './json-text.ts';

/** Decodes valid UTF-8 without the byte-order mark that many editors and shells prepend. TextDecoder is slower. */
function textOf(bytes: Uint8Array): string {
  const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = buffer.toString();
  return text.startsWith('\uFEFF') ? text.slice(1) : text;
}

/** Parses UTF-8 JSON. @param what The name of the input in the error message. */
export function parseJson(bytes: Uint8Array, what = 'the body'): unknown {
  if (!isUtf8(bytes)) throw invalidJson(bytes, what);
  try {
    return JSON.parse(textOf(bytes));
  } catch {
    throw invalidJson(bytes, what);
  }
}

/** The parser's own message quotes the input, and payload must not come back in errors or reach the log. */
export function invalidJson(bytes: Uint8Array, what = 'the body'): LogError {
  const isText = isUtf8(bytes) && !bytes.includes(0);
  const problem = isText ? describeSyntaxError(textOf(bytes)) : 'it is binary, or in another encoding such as UTF-16';
  return new LogError('INVALID', `${what} is not valid JSON in UTF-8: ${problem}`);
}

/** Like parseJson(), for a body with values of an application. An integer that would be rounded becomes a bigint. */
export function parseExactJson(bytes: Uint8Array): unknown {
  return withExactIntegers(parseJson(bytes), textOf(bytes));
}
