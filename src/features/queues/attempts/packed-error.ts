/** Errors as workers send them. Jobs that fail together usually share a stack, which is then handled only once. */
import { captureError, ERROR_BYTES_MAX, ERROR_FIELDS } from '../../../base/error-info.ts';
import type { ErrorInfo } from '../../../protocol/index.ts';

/** The JSON of an error: `head`, followed by the last `tailChars` characters of `base`. It may be malformed. */
export interface PackedError {
  readonly head: string;
  readonly base: string;
  readonly tailChars: number;
}

/** An error with a longer head shares too little to be kept as it was sent. */
const HEAD_CHARS_MAX = 1_024;
/** Matches the end of a JSON key that an ErrorInfo does not have. Its value may hold credentials. */
const OTHER_FIELD = new RegExp(String.raw`"\s*:(?<!(?:\\|"(?:${ERROR_FIELDS.join('|')}))"\s*:)`);

export function pack(error: ErrorInfo): PackedError {
  const base = JSON.stringify(error);
  return { head: '', base, tailChars: base.length };
}

/** Limits the size and the fields of a worker's error. One that complies and shares its end is parsed when read. */
export function bounded(error: PackedError): PackedError {
  const { head, tailChars } = error;
  const fits = tailChars > 0 && tailChars <= ERROR_BYTES_MAX && head.length <= HEAD_CHARS_MAX;
  return fits && !OTHER_FIELD.test(jsonOf(error)) ? error : pack(unpack(error));
}

export function unpack(error: PackedError): ErrorInfo {
  return captureError(parsed(jsonOf(error)));
}

function jsonOf({ head, base, tailChars }: PackedError): string {
  return tailChars > 0 ? head + base.slice(-tailChars) : head;
}

/** Malformed JSON is kept as the message, because refusing it would fail the other settlements of its request. */
function parsed(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return json;
  }
}
