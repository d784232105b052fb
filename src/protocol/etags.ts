/**
 * The entity tag of a stream is its version with the timeline of that record: `TIMELINE-OFFSET`. After a restore, a
 * forced promotion or an accepted loss, a new record can have the offset of a lost one, but never its tag.
 *
 * Tags are made and checked with lineage.ts alone, so a reader and a leader with the same lineage always agree.
 */
import { LogError, shown } from './errors.ts';

export type Etag = `${number}-${number}`;
export type VersionOrEtag = number | 'new' | Etag;

const ETAG = /^\d{1,16}-\d{1,15}$/;

export function isEtag(value: unknown): value is Etag {
  return typeof value === 'string' && ETAG.test(value);
}

/** @param what The subject of the error. @throws LogError INVALID */
export function checkedVersion(value: unknown, what: string): VersionOrEtag {
  if (value === 'new' || isEtag(value)) return value;
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return value;
  throw new LogError('INVALID', `${what} is an etag, an integer from 0, or 'new', not ${shown(value)}.`);
}

export function etagOf(timeline: number, offset: number): Etag {
  return `${timeline}-${offset}`;
}

/** The offset that a condition names. */
export function versionIn(condition: number | Etag): number {
  return typeof condition === 'number' ? condition : Number(condition.split('-')[1]);
}

/** @param version Undefined if there is no such stream. */
export function streamConflict(stream: string, version: number | undefined, etag: string): LogError {
  const name = JSON.stringify(stream);
  const what = version === undefined ? `There is no stream ${name}.` : `Stream ${name} has version ${version}.`;
  return new LogError('VERSION_CONFLICT', what, { details: { ...(version !== undefined && { version }), etag } });
}

/** Adds the cause to a conflict whose stream has the version of the tag. Returns other errors unchanged. */
export function withLostRecord<E>(error: E, conditions: readonly unknown[]): E | LogError {
  if (!LogError.is(error) || error.code !== 'VERSION_CONFLICT') return error;
  const { code, message, outcome, details } = error;
  const etag = conditions.filter(isEtag).find((each) => versionIn(each) === details.version);
  if (etag === undefined) return error;
  const why = `The etag ${etag} names a record that was lost, is in another topic, or is many restores old.`;
  return new LogError(code, `${message} ${why}`, { outcome, details });
}
