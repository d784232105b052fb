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

/** Checks the condition that a program passes to a client. @param what The subject of the error. @throws LogError */
export function checkedEtag(value: unknown, what: string): Etag | 'new' {
  if (value === 'new' || isEtag(value)) return value;
  const remedy =
    'Pass the etag of a fold, a read or an append, because after a restore a version can match another record.';
  throw new LogError('INVALID', `${what} is an etag or 'new', not ${shown(value)}. ${remedy}`);
}

/** Checks the condition that a node receives. @param what The subject of the error. @throws LogError INVALID */
export function checkedVersion(value: unknown, what: string): VersionOrEtag {
  // @compat 0.12.0: its clients send numbers.
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return value;
  return checkedEtag(value, what);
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

/** Adds the current tag to a stream's conflict that lacks it. Returns other errors unchanged. */
export function withEtag<E>(error: E, etagAt: (version: number) => Etag): E | LogError {
  if (!LogError.is(error) || error.code !== 'VERSION_CONFLICT' || error.details.etag !== undefined) return error;
  const { code, message, outcome, details } = error;
  const etag = details.version === undefined ? 'new' : etagAt(details.version);
  return new LogError(code, message, { outcome, details: { ...details, etag } });
}

/**
 * Stands in for the tag that a node of 0.12.0 omits in lists and conflicts, because `ifVersion: undefined` would set no
 * condition. It is the record's tag unless the topic has several timelines, and never that of another record.
 * @compat 0.12.0
 */
export function assumedEtag(topicId: number, version: number): Etag {
  return etagOf(topicId, version);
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
