/**
 * Tokens of users: `ld_`, 16 hex digits that identify the token, `_`, and 256 random bits in base64url. The prefix lets
 * scanners find leaked ones.
 */
import { createHash, createHmac, pbkdf2Sync, timingSafeEqual } from 'node:crypto';
import type { Env, Random } from '../../base/env.ts';
import {
  FIELD_CHECKS,
  integerOf,
  LogError,
  objectOf,
  type ScramVerifier,
  type StoredSession,
  type StoredToken,
  TIME_MS_MAX,
} from '../../protocol/index.ts';

const TOKEN = /^ld_([0-9a-f]{16})_[A-Za-z0-9_-]{43}$/;
const ID_BYTES = 8;
const SECRET_BYTES = 32;
const SALT_BYTES = 16;
/** A user's salt is derived from this prefix and the user's name. */
const SALT_OF = 'logdrive SCRAM salt of ';
/** The minimum of RFC 7677. More iterations would not help, because a token has 256 random bits. */
export const SCRAM_ITERATIONS = 4_096;
/** The hash that an unknown token is compared with, so that it takes as long to refuse as a wrong one. */
const NO_HASH = Buffer.alloc(32);

export interface MadeToken {
  readonly token: string;
  readonly stored: StoredToken;
}

export function randomToken(random: Random): string {
  const id = Buffer.from(random.bytes(ID_BYTES)).toString('hex');
  return `ld_${id}_${Buffer.from(random.bytes(SECRET_BYTES)).toString('base64url')}`;
}

/**
 * A SCRAM server sends the salt before it knows which of a user's tokens the client has, so all of them share one. It
 * is derived from the name, so nothing has to be stored or agreed on. It need be neither secret nor random, because
 * each token has 256 random bits.
 */
export function saltOf(user: string): Buffer {
  return digestOf(SALT_OF + user).subarray(0, SALT_BYTES);
}

export function makeToken(
  user: string,
  { clock, random }: Pick<Env, 'clock' | 'random'>,
  expiresInMs: number | undefined,
): MadeToken {
  const token = randomToken(random);
  return { token, stored: storedFormOf(user, token, clock.nowMs(), expiresInMs) };
}

/** What the catalog keeps of a user's token. */
export function storedFormOf(user: string, token: string, createdAtMs: number, expiresInMs?: number): StoredToken {
  const salt = saltOf(user);
  const scram = {
    salt: salt.toString('base64'),
    iterations: SCRAM_ITERATIONS,
    sha256: scramVerifier('sha256', token, salt),
    sha512: scramVerifier('sha512', token, salt),
  };
  const expiry = expiresInMs === undefined ? {} : { expiresAtMs: Math.min(createdAtMs + expiresInMs, TIME_MS_MAX) };
  return { id: tokenId(token)!, createdAtMs, ...expiry, hash: hashOf(token), scram };
}

/** Creates a browser session. It expires no later than the token from which it is created. */
export function makeSession(
  madeWith: string,
  { clock, random }: Pick<Env, 'clock' | 'random'>,
  { expiresInMs, endsAtMs = Infinity }: { readonly expiresInMs: number; readonly endsAtMs?: number | undefined },
): { readonly token: string; readonly stored: StoredSession } {
  const token = randomToken(random);
  const createdAtMs = clock.nowMs();
  const expiresAtMs = Math.min(createdAtMs + expiresInMs, endsAtMs);
  return { token, stored: { id: tokenId(token)!, createdAtMs, expiresAtMs, hash: hashOf(token), madeWith } };
}

/** Returns the id within a token, or undefined if the string is not a user token. */
export function tokenId(token: string): string | undefined {
  return TOKEN.exec(token)?.[1];
}

export function isToken(token: string, stored: Pick<StoredToken, 'hash'> | undefined): boolean {
  const expected = stored === undefined ? NO_HASH : Buffer.from(stored.hash, 'base64url');
  return timingSafeEqual(digestOf(token), expected) && stored !== undefined;
}

/** Returns the hash of a token in its stored form. */
export function hashOf(token: string): string {
  return digestOf(token).toString('base64url');
}

export function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}

/** Derives the verifier as RFC 5802 does from a password. */
export function scramVerifier(hash: 'sha256' | 'sha512', token: string, salt: Buffer): ScramVerifier {
  const size = hash === 'sha256' ? 32 : 64;
  const salted = pbkdf2Sync(token, salt, SCRAM_ITERATIONS, size, hash);
  const keyOf = (name: string): Buffer => createHmac(hash, salted).update(name).digest();
  return {
    storedKey: createHash(hash).update(keyOf('Client Key')).digest('base64'),
    serverKey: keyOf('Server Key').toString('base64'),
  };
}

const TOKEN_ID = /^[0-9a-f]{16}$/;
const SHA256 = /^[A-Za-z0-9_-]{43}$/;

function textLike(pattern: RegExp, value: unknown, name: string): string {
  if (typeof value === 'string' && pattern.test(value)) return value;
  throw new LogError('INVALID', `${name} is not in the form in which a user is exported`);
}

/** Parses a token from exportUser(). @throws LogError INVALID, whose message quotes no value */
export function storedTokenOf(value: unknown): StoredToken {
  const name = 'each of tokens';
  const token = objectOf(value, ['id', 'createdAtMs', 'expiresAtMs', 'hash', 'scram'], name);
  const scram = objectOf(token.scram, ['salt', 'iterations', 'sha256', 'sha512'], `${name}.scram`);
  const verifierOf = (hash: 'sha256' | 'sha512'): ScramVerifier => {
    const verifier = objectOf(scram[hash], ['storedKey', 'serverKey'], `${name}.scram.${hash}`);
    return {
      storedKey: FIELD_CHECKS.text(verifier.storedKey, `${name}.scram.${hash}.storedKey`),
      serverKey: FIELD_CHECKS.text(verifier.serverKey, `${name}.scram.${hash}.serverKey`),
    };
  };
  const expiresAtMs = FIELD_CHECKS.bound(token.expiresAtMs, `${name}.expiresAtMs`);
  return {
    id: textLike(TOKEN_ID, token.id, `${name}.id`),
    createdAtMs: integerOf(token.createdAtMs, `${name}.createdAtMs`, 0),
    ...(expiresAtMs !== undefined && { expiresAtMs }),
    hash: textLike(SHA256, token.hash, `${name}.hash`),
    scram: {
      salt: FIELD_CHECKS.text(scram.salt, `${name}.scram.salt`),
      iterations: integerOf(scram.iterations, `${name}.scram.iterations`, 1),
      sha256: verifierOf('sha256'),
      sha512: verifierOf('sha512'),
    },
  };
}
