/**
 * What a PUT says of a stream: the type of its content, and how long it lives. The marker that begins the stream has
 * the same headers as the request, so that both are read here.
 */
import { LogError } from '../../protocol/index.ts';

export interface Settings {
  readonly contentType: string;
  /** The stream expires after this long without a read or an append. */
  readonly ttlSeconds?: number | undefined;
  /** The expiry time, as the client wrote it. */
  readonly expiresAt?: string | undefined;
}

export type Headers = Readonly<Record<string, string | string[] | undefined>>;

const STANDARD_TYPE = 'application/octet-stream';
const TTL = /^(0|[1-9]\d{0,11})$/;
const RFC_3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/i;

/** @throws LogError INVALID */
export function settingsOf(headers: Headers): Settings {
  const { 'content-type': type, 'stream-ttl': ttl, 'stream-expires-at': expiresAt } = headers;
  if (ttl !== undefined && expiresAt !== undefined) {
    throw new LogError('INVALID', 'Stream-TTL and Stream-Expires-At exclude each other');
  }
  if (ttl !== undefined && !TTL.test(String(ttl))) {
    throw new LogError('INVALID', 'Stream-TTL must be a whole number of seconds, without leading zeros');
  }
  if (expiresAt !== undefined && !(RFC_3339.test(String(expiresAt)) && Date.parse(String(expiresAt)) > 0)) {
    throw new LogError('INVALID', 'Stream-Expires-At must be a time such as 2030-01-31T12:00:00Z');
  }
  return {
    contentType: mediaTypeOf(type) === '' ? STANDARD_TYPE : String(type),
    ttlSeconds: ttl === undefined ? undefined : Number(ttl),
    expiresAt: expiresAt === undefined ? undefined : String(expiresAt),
  };
}

/** The headers that settingsOf() reads. */
export function headersOf({ contentType, ttlSeconds, expiresAt }: Settings): Readonly<Record<string, string>> {
  return {
    'content-type': contentType,
    ...(ttlSeconds !== undefined && { 'stream-ttl': String(ttlSeconds) }),
    ...(expiresAt !== undefined && { 'stream-expires-at': expiresAt }),
  };
}

export function areSame(a: Settings, b: Settings): boolean {
  return (
    isSameType(a.contentType, b.contentType) &&
    a.ttlSeconds === b.ttlSeconds &&
    timeOf(a.expiresAt) === timeOf(b.expiresAt)
  );
}

export function isSameType(a: string, b: string): boolean {
  return mediaTypeOf(a) === mediaTypeOf(b);
}

export function isJson({ contentType }: Settings): boolean {
  return mediaTypeOf(contentType) === 'application/json';
}

/** Whether events can have the bytes as text. */
export function isText({ contentType }: Settings): boolean {
  return /^(text\/.*|application\/json)$/.test(mediaTypeOf(contentType));
}

function timeOf(time: string | undefined): number | undefined {
  return time === undefined ? undefined : Date.parse(time);
}

/** The content type without parameters such as the charset. */
function mediaTypeOf(type: string | readonly string[] | undefined): string {
  return String(type ?? '')
    .split(';', 1)[0]!
    .trim()
    .toLowerCase();
}
