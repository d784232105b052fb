/** Makes JSON Web Tokens (RFC 7519), signed with Ed25519, that nodes accept from an issuer of the cluster. */
import { createPrivateKey, type KeyObject, sign } from 'node:crypto';
import type { Clock } from '../../base/env.ts';
import { durationMs } from '../../config/text.ts';
import {
  FIELD_CHECKS,
  LogError,
  OWN_TOKEN_MS_MAX,
  type Rights,
  rightsOf,
  shown,
  TOKEN_BYTES_MAX,
} from '../../protocol/index.ts';
import { checkOptions } from '../connection/options.ts';

/** A private key as JSON Web Key, with the claims that its tokens need. */
export interface SigningKey {
  readonly kty: 'OKP';
  readonly crv: 'Ed25519';
  readonly x: string;
  readonly d: string;
  /** The claim `iss`: the name of the issuer. */
  readonly iss: string;
  /** The claim `aud`: the id of the cluster. */
  readonly aud: string;
}

/** The claims of a token. Its permissions are limited to those of the issuer. */
export interface TokenOptions extends Rights {
  /** The subject: the user that the token belongs to, as `logdrive issuer revoke` takes it. */
  readonly sub: string;
  /** The token's lifetime, such as `'15m'` or `'90s'`, at most one hour. */
  readonly expiresIn: string;
}

export type TokenMinter = (options: TokenOptions) => string;

const OPTIONS = {
  sub: true,
  expiresIn: true,
  append: true,
  read: true,
  work: true,
  jobs: true,
  manage: true,
  names: true,
  monitor: true,
  admin: true,
} as const;

export function tokenMinterIn(clock: Clock, key: SigningKey): TokenMinter {
  const privateKey = privateKeyOf(key);
  const { iss, aud } = key;
  const header = encoded({ alg: 'EdDSA', typ: 'JWT' });
  return (options) => {
    checkOptions('The function of tokenMinter()', options, OPTIONS);
    const { sub, expiresIn, ...given } = options;
    const rights = rightsOf(given, '');
    if (Object.keys(rights).length === 0) {
      throw new LogError('INVALID', 'A token needs permissions. Add some, such as read: ["prices.eur"].');
    }
    const nowMs = clock.nowMs();
    const claims = {
      iss,
      aud,
      sub: FIELD_CHECKS.text(sub, 'sub'),
      // The time includes milliseconds, so that a token signed right after a revocation is valid at once.
      iat: nowMs / 1_000,
      exp: (nowMs + lifeMs(expiresIn)) / 1_000,
      logdrive: rights,
    };
    const signed = `${header}.${encoded(claims)}`;
    const token = `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`;
    if (token.length <= TOKEN_BYTES_MAX) return token;
    const size = `The token has ${token.length} bytes; at most ${TOKEN_BYTES_MAX} are allowed.`;
    throw new LogError('INVALID', `${size} List fewer topics: a name that ends with * covers many topics.`);
  };
}

function encoded(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString('base64url');
}

function lifeMs(expiresIn: string): number {
  const ms = typeof expiresIn === 'string' ? durationMs(expiresIn) : undefined;
  if (ms !== undefined && ms > 0 && ms <= OWN_TOKEN_MS_MAX) return ms;
  throw new LogError('INVALID', `expiresIn must be like '15m' or '90s', at most '1h', not ${shown(expiresIn)}.`);
}

/** The errors contain nothing of the key. */
function privateKeyOf(key: SigningKey): KeyObject {
  const refusal = (what: string): LogError => {
    const next = 'Pass the JSON object from the file that `logdrive issuer add NAME --key-out FILE` writes.';
    return new LogError('INVALID', `${what} ${next}`);
  };
  if (typeof key === 'string') throw refusal('tokenMinter() takes an object, not text: use JSON.parse().');
  if (typeof key !== 'object' || key === null) throw refusal(`tokenMinter() takes a key, not ${shown(key)}.`);
  const { kty, crv, x, d, iss, aud } = key;
  if (kty !== 'OKP' || crv !== 'Ed25519') throw refusal('This is not an Ed25519 key.');
  if (typeof d !== 'string') throw refusal('This is a public key; only the private one can sign.');
  if (typeof iss !== 'string' || typeof aud !== 'string') throw refusal('The key has no `iss` or no `aud`.');
  try {
    return createPrivateKey({ key: { kty, crv, x, d }, format: 'jwk' });
  } catch {
    throw refusal('The key is damaged.');
  }
}
