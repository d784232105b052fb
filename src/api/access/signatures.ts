/**
 * Verifies JSON Web Tokens with the package `jose`, which a node loads for the first token of an issuer. The key type
 * determines the algorithm. The token never does: it could name "none", or pass off a public key as a shared secret.
 */
import { ISSUER_KEYS_MAX, LogError, type PublicKey, shown } from '../../protocol/index.ts';

/** The unverified fields of a token that select its issuer and key. */
export interface TokenHead {
  readonly iss: unknown;
  readonly alg: unknown;
  readonly kid: string | undefined;
}

export interface VerifiedToken {
  readonly claims: Readonly<Record<string, unknown>>;
  /** The key that signed the token. */
  readonly key: PublicKey;
}

/** Returns the names of the key's algorithm, or none if its signatures are not accepted. */
export function algorithmsOf({ kty, crv, use = 'sig', alg }: PublicKey): readonly string[] {
  const known =
    kty === 'OKP' && crv === 'Ed25519'
      ? ['EdDSA', 'Ed25519']
      : kty === 'EC' && crv === 'P-256'
        ? ['ES256']
        : kty === 'RSA'
          ? ['RS256']
          : [];
  return use === 'sig' ? known.filter((name) => alg === undefined || alg === name) : [];
}

/** Decodes a token without verifying it, so the result is untrusted. @throws LogError UNAUTHENTICATED */
export async function headOf(token: string): Promise<TokenHead> {
  const { decodeJwt, decodeProtectedHeader } = await import('jose');
  try {
    const { alg, kid } = decodeProtectedHeader(token);
    return { iss: decodeJwt(token).iss, alg, kid };
  } catch {
    throw new LogError('UNAUTHENTICATED', 'The token is not a valid JSON Web Token. Check that it was copied whole.');
  }
}

/** @throws LogError UNAUTHENTICATED unless one of the keys signed the token. */
export async function verified(
  token: string,
  { alg, kid }: TokenHead,
  keys: readonly PublicKey[],
): Promise<VerifiedToken> {
  const { compactVerify } = await import('jose');
  const fitting = keys.filter((key) => {
    return algorithmsOf(key).some((name) => name === alg) && (kid === undefined || (key.kid ?? kid) === kid);
  });
  let problem = `it has no key ${shown(kid)} for the algorithm ${shown(alg)}`;
  for (const key of fitting.slice(0, ISSUER_KEYS_MAX)) {
    try {
      const { payload } = await compactVerify(token, key, { algorithms: [alg as string] });
      return { claims: JSON.parse(Buffer.from(payload).toString()), key };
    } catch (error) {
      problem = (error as Error).message;
    }
  }
  throw new LogError('UNAUTHENTICATED', `No key of the issuer has signed this token: ${problem}.`);
}
