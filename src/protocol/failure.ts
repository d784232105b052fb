/**
 * A LogError as it travels between processes. Nothing of a failure is trusted on the way in: only documented details of
 * the right type survive, and a code this version does not know becomes INTERNAL with the code kept in its text, so
 * that the set of codes stays closed for programs that match on it.
 */
import { type ErrorCode, type ErrorDetails, isErrorCode, LogError, type Outcome } from './errors.ts';
import { FAILURE_TEXT_CHARS_MAX } from './limits.ts';

/** A LogError as it travels. */
export interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
  readonly outcome: Outcome;
  readonly details: ErrorDetails;
}

/** Typed by the interface, so that a new detail does not compile until it is here. */
export const DETAIL_TYPES: { readonly [Name in keyof Required<ErrorDetails>]: 'string' | 'number' } = {
  topic: 'string',
  partition: 'number',
  offset: 'number',
  earliest: 'number',
  tail: 'number',
  appliedOffset: 'number',
  leader: 'string',
  leaderUrl: 'string',
  retryAfterMs: 'number',
  limitBytes: 'number',
  actualBytes: 'number',
  expected: 'number',
  received: 'number',
  epoch: 'number',
  file: 'string',
  position: 'number',
  appended: 'number',
  line: 'number',
  group: 'string',
  owner: 'string',
  version: 'number',
  etag: 'string',
  records: 'string',
  refusedRecords: 'string',
  job: 'string',
  resumeOffset: 'number',
  resumeFrom: 'string',
  reason: 'string',
  unknownField: 'string',
  obstacle: 'string',
  archive: 'string',
  target: 'string',
  partitions: 'number',
};
const DETAIL_NAMES = Object.keys(DETAIL_TYPES) as (keyof ErrorDetails)[];

/** What of an error goes to a peer: no stack, no cause. */
export function failureOf(error: LogError): Failure {
  return { code: error.code, message: error.message, outcome: error.outcome, details: error.details };
}

export function errorOf(failure: Failure): LogError {
  return new LogError(failure.code, failure.message, { outcome: failure.outcome, details: failure.details });
}

/** The details as applications get them, with one name for both lists of refused records. */
export function shownDetails({ refusedRecords, ...details }: ErrorDetails): ErrorDetails {
  return refusedRecords === undefined ? details : { ...details, records: refusedRecords };
}

/** A failure of a peer, whose code this version may not know. */
export function failureOfPeer(failure: Failure | undefined): Failure {
  if (failure === undefined) throw new LogError('INVALID', 'The message lacks its failure.');
  const { code, message } = failure;
  return isErrorCode(code) ? failure : { ...failure, code: 'INTERNAL', message: `${boundedText(code)}: ${message}` };
}

/** The documented details as JSON; an empty string if there are none. */
export function jsonOfDetails(details: ErrorDetails): string {
  const documented = documentedDetails(details);
  return Object.keys(documented).length === 0 ? '' : JSON.stringify(documented);
}

export function detailsOfJson(json: unknown): ErrorDetails {
  if (json === undefined) return {};
  try {
    return documentedDetails(JSON.parse(json as string));
  } catch {
    // Details only explain; a failure whose details are damaged is still that failure.
    return {};
  }
}

/** Picks by name, so that no foreign key (`__proto__` least of all) is ever copied. */
function documentedDetails(value: unknown): ErrorDetails {
  if (typeof value !== 'object' || value === null) return {};
  const given = value as Record<string, unknown>;
  const details: Record<string, string | number> = {};
  for (const name of DETAIL_NAMES) {
    if (!Object.hasOwn(given, name)) continue;
    const detail = given[name];
    if (typeof detail === 'number' && DETAIL_TYPES[name] === 'number' && Number.isSafeInteger(detail)) {
      details[name] = detail;
    } else if (typeof detail === 'string' && DETAIL_TYPES[name] === 'string') {
      details[name] = boundedText(detail);
    }
  }
  return details;
}

/** Makes a string fit for the wire: bounded, and well-formed even if a cut or a caller has split a surrogate pair. */
export function boundedText(text: string): string {
  const cut = text.length > FAILURE_TEXT_CHARS_MAX ? `${text.slice(0, FAILURE_TEXT_CHARS_MAX - 1)}…` : text;
  return cut.replaceAll(/\p{Surrogate}/gu, '\ufffd');
}
