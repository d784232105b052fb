/** Users, their tokens and permissions, and token issuers, as they appear in requests and results. */
import { LogError } from './errors.ts';
import { ACCESS_NAMES_MAX } from './limits.ts';
import { nameProblem } from './names.ts';

/** The permissions on topics, by the names of their fields. */
export const TOPIC_RIGHTS = ['append', 'read', 'work', 'jobs', 'manage'] as const;
export type TopicRight = (typeof TOPIC_RIGHTS)[number];
/** The permissions that can be limited to streams of a topic. */
const STREAM_RIGHTS = ['append', 'read', 'manage'] as const;
export type StreamRight = (typeof STREAM_RIGHTS)[number];

/**
 * The permissions of a caller. Whatever they do not allow is refused. A pattern is a name, or a prefix followed by `*`.
 * After a full topic name and `/`, it matches streams: `chats/u42~*`.
 */
export interface Rights {
  /** The topics that the caller may append to. */
  readonly append?: readonly string[] | undefined;
  /** The topics that the caller may read. */
  readonly read?: readonly string[] | undefined;
  /** The topics whose jobs the caller may take and settle. */
  readonly work?: readonly string[] | undefined;
  /** The topics whose jobs the caller may wait for, answer and cancel, one at a time. `work` includes this. */
  readonly jobs?: readonly string[] | undefined;
  /** The topics that the caller may create, change and delete, including their work queues. */
  readonly manage?: readonly string[] | undefined;
  /** The consumer groups and locks that the caller may use. */
  readonly names?: readonly string[] | undefined;
  /** Allows viewing metrics, nodes, all topics and lag, but no records. */
  readonly monitor?: boolean | undefined;
  /** Allows everything. */
  readonly admin?: boolean | undefined;
}

export const NO_RIGHTS: Rights = {};
export const ALL_RIGHTS: Rights = { admin: true };

/** The limits of one user on each node. An absent field means no limit. */
export interface Quota {
  readonly connectionsMax?: number | undefined;
  readonly appendBytesPerSecond?: number | undefined;
  readonly readBytesPerSecond?: number | undefined;
  readonly requestsPerSecond?: number | undefined;
}

export const QUOTA_FIELDS: readonly (keyof Quota)[] = [
  'connectionsMax',
  'appendBytesPerSecond',
  'readBytesPerSecond',
  'requestsPerSecond',
];

export interface TokenInfo {
  /** The token's id: 16 hex digits, which are not secret. */
  readonly id: string;
  readonly createdAtMs: number;
  /** When the token expires. Absent if it never does. */
  readonly expiresAtMs?: number | undefined;
  /**
   * When a client last used the token, in a list with `uses`. Absent if it was not used since the responding nodes
   * started.
   */
  readonly usedAtMs?: number | undefined;
}

/** What a node needs to check a SCRAM login (RFC 5802); base64. */
export interface ScramVerifier {
  readonly storedKey: string;
  readonly serverKey: string;
}

/** What the cluster stores of a token. It can verify the token, but cannot be used to log in. */
export interface StoredToken extends TokenInfo {
  /** SHA-256 of the whole token, base64url. */
  readonly hash: string;
  /** The SCRAM verifiers, which can only be derived when the token is created. */
  readonly scram: {
    readonly salt: string;
    readonly iterations: number;
    readonly sha256: ScramVerifier;
    readonly sha512: ScramVerifier;
  };
}

/** What a user logs in with in a browser. It ends with the token that it was made with. */
export interface StoredSession extends TokenInfo {
  readonly expiresAtMs: number;
  /** SHA-256 of the whole session token, as in StoredToken. */
  readonly hash: string;
  /** The id of the token that it was made with. */
  readonly madeWith: string;
}

export interface UserInfo extends Rights {
  readonly name: string;
  readonly quota: Quota;
  readonly tokens: readonly TokenInfo[];
}

/** A user with its token hashes, for restoring it in another cluster. */
export interface ExportedUser extends Omit<UserInfo, 'tokens'> {
  readonly tokens: readonly StoredToken[];
}

/** A newly created token. This is the only time that the token itself is shown. */
export interface NewToken extends TokenInfo {
  readonly token: string;
}

/**
 * Permissions for tokens whose claims have all values of `when`. Without conditions, it applies to all of the issuer's
 * tokens.
 */
export interface Grant extends Rights {
  readonly when?: Readonly<Record<string, string>> | undefined;
}

/** A public key as a JSON Web Key. */
export type PublicKey = Readonly<Record<string, string>>;

/** An application or identity provider whose signed tokens the nodes accept. */
export interface IssuerSettings {
  readonly name: string;
  /**
   * The `iss` claim of its tokens. If it equals the issuer's name, the issuer is your own application, with a key from
   * `logdrive issuer add`; its tokens last at most one hour, and have only the permissions that they claim.
   */
  readonly iss: string;
  /** The `aud` claim of its tokens. Default: the cluster id. */
  readonly aud?: string | undefined;
  readonly keys: readonly PublicKey[];
  /** Where nodes fetch the keys, instead of `keys`. */
  readonly jwksUrl?: string | undefined;
  readonly grants: readonly Grant[];
}

/** The identity and permissions of the caller. */
export interface CallerInfo extends Rights {
  readonly name: string;
  /** 'owner': the credential was read from the node's data directory. */
  readonly kind: 'anonymous' | 'user' | 'issuer' | 'owner';
  readonly expiresAtMs?: number | undefined;
}

/** Names that begin with a dot belong to the cluster itself: no pattern covers them. */
export function isCovered(patterns: readonly string[] | undefined, name: string): boolean {
  if (patterns === undefined || name.startsWith('.')) return false;
  return patterns.some((pattern) => fits(pattern, name));
}

/** Like isCovered(), but for a stream of a topic. */
export function isStreamCovered(patterns: readonly string[] | undefined, topic: string, stream: string): boolean {
  if (isCovered(patterns, topic)) return true;
  return streamPatterns(patterns, topic).some((pattern) => fits(pattern, stream));
}

/** The patterns for streams of a topic, without its name. */
export function streamPatterns(patterns: readonly string[] = [], topic: string): readonly string[] {
  const beginning = `${topic}/`;
  return patterns.filter((pattern) => pattern.startsWith(beginning)).map((pattern) => pattern.slice(beginning.length));
}

/** Whether everything that `other` covers is covered by `pattern`. */
export function includesPattern(pattern: string, other: string): boolean {
  const [topic, stream] = partsOf(pattern);
  const [otherTopic, otherStream] = partsOf(other);
  if (stream === undefined) return fits(topic, otherTopic);
  return topic === otherTopic && otherStream !== undefined && fits(stream, otherStream);
}

function fits(pattern: string, name: string): boolean {
  return pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : pattern === name;
}

function partsOf(pattern: string): readonly [topic: string, stream?: string] {
  const at = pattern.indexOf('/');
  return at < 0 ? [pattern] : [pattern.slice(0, at), pattern.slice(at + 1)];
}

/** Whether a caller may know that there is such a topic. */
export function mayKnowTopic(rights: Rights, name: string): boolean {
  return mayDescribeTopic(rights, name) || TOPIC_RIGHTS.some((right) => streamPatterns(rights[right], name).length > 0);
}

/** Whether a caller may know more of a topic than a permission on its streams shows. */
export function mayDescribeTopic(rights: Rights, name: string): boolean {
  if (rights.admin === true || rights.monitor === true) return true;
  return TOPIC_RIGHTS.some((right) => isCovered(rights[right], name));
}

/** @param name The permission's name, prefixed with the path of its enclosing objects. @throws LogError INVALID */
export function checkedPatterns(patterns: readonly string[], name: string): readonly string[] {
  if (patterns.length > ACCESS_NAMES_MAX) {
    throw new LogError('INVALID', `${name} has ${patterns.length} names; at most ${ACCESS_NAMES_MAX} are allowed.`);
  }
  const right = name.slice(name.lastIndexOf('.') + 1);
  const mayNameStreams = STREAM_RIGHTS.some((known) => known === right);
  for (const pattern of patterns) {
    if (right === 'names' && isGroupPattern(pattern)) continue;
    const [topic, stream] = partsOf(pattern);
    const isValid = stream === undefined ? isNamePattern(topic) : mayNameStreams && isStreamPattern(topic, stream);
    if (isValid) continue;
    const others = mayNameStreams ? ', nor a topic with streams of it, such as "chats/u42~*"' : '';
    throw new LogError(
      'INVALID',
      `${name}: ${JSON.stringify(pattern)} is no name, or beginning of one and "*"${others}.`,
    );
  }
  return patterns;
}

function isNamePattern(pattern: string): boolean {
  return pattern === '*' || nameProblem('topic', pattern.replace(/\*$/, '')) === undefined;
}

/** A star before the end is refused, because it looks like a wildcard but would match only itself. */
function isGroupPattern(pattern: string): boolean {
  const name = pattern.replace(/\*$/, '');
  return !name.includes('*') && nameProblem('group', name) === undefined;
}

/** A lone surrogate is refused, because it would stand for several bytes of a name. */
function isStreamPattern(topic: string, stream: string): boolean {
  return nameProblem('topic', topic) === undefined && stream !== '' && !/\p{Surrogate}/u.test(stream);
}
