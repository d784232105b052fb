/** Signs JSON Web Tokens as issuers do, also with wrong claims and headers. */
import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import type { PublicKey } from '../../src/protocol/index.ts';

type Algorithm = 'EdDSA' | 'ES256' | 'RS256';

export class TestSigner {
  readonly privateKey: KeyObject;
  readonly publicKey: PublicKey;
  readonly #algorithm: Algorithm;

  constructor(algorithm: Algorithm = 'EdDSA', kid?: string) {
    const pair =
      algorithm === 'EdDSA'
        ? generateKeyPairSync('ed25519')
        : algorithm === 'ES256'
          ? generateKeyPairSync('ec', { namedCurve: 'P-256' })
          : generateKeyPairSync('rsa', { modulusLength: 2_048 });
    this.#algorithm = algorithm;
    this.privateKey = pair.privateKey;
    const key: JsonWebKey = pair.publicKey.export({ format: 'jwk' });
    this.publicKey = { ...(key as PublicKey), ...(kid !== undefined && { kid }) };
  }

  sign(claims: object, header: object = {}): string {
    const { kid } = this.publicKey;
    const head = { alg: this.#algorithm, ...(kid !== undefined && { kid }), ...header };
    const signed = [head, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    const digest = this.#algorithm === 'EdDSA' ? null : 'sha256';
    const signature = sign(digest, Buffer.from(signed), { key: this.privateKey, dsaEncoding: 'ieee-p1363' });
    return `${signed}.${signature.toString('base64url')}`;
  }
}
