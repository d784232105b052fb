import { createPublicKey, verify } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { type SigningKey, type TokenOptions, tokenMinterIn } from '../../src/client/tokens/minter.ts';
import { TestSigner } from '../support/test-signer.ts';

const NOW_MS = 1_700_000_000_250;
const signer = new TestSigner();
const jwk = signer.privateKey.export({ format: 'jwk' });
const key = { ...jwk, iss: 'web', aud: 'cluster-1' } as SigningKey;
const clock = { nowMs: () => NOW_MS, monotonicMs: () => 0 };

describe('tokenMinter()', () => {
  test('signs the claims that a node checks', () => {
    const token = tokenMinterIn(clock, key)({ sub: 'u42', read: ['prices.eur'], expiresIn: '15m' });
    const [header, claims, signature] = token.split('.').map((part) => Buffer.from(part, 'base64url')) as [
      Buffer,
      Buffer,
      Buffer,
    ];
    expect(JSON.parse(String(header))).toEqual({ alg: 'EdDSA', typ: 'JWT' });
    expect(JSON.parse(String(claims))).toEqual({
      iss: 'web',
      aud: 'cluster-1',
      sub: 'u42',
      iat: NOW_MS / 1_000,
      exp: NOW_MS / 1_000 + 900,
      logdrive: { read: ['prices.eur'] },
    });
    const signed = Buffer.from(token.slice(0, token.lastIndexOf('.')));
    const publicKey = createPublicKey({ key: signer.publicKey, format: 'jwk' });
    expect(verify(null, signed, publicKey, signature)).toBe(true);
  });

  test.each<[string, object, RegExp]>([
    ['no rights', { read: undefined }, /needs permissions/],
    ['an unknown right', { write: ['prices'] }, /no option "write"; there are .*append/],
    ['a right that is no list', { read: 'prices' }, /read must be a list/],
    ['a pattern in the middle', { read: ['*.eur'] }, /"\*\.eur"/],
    ['no subject', { sub: undefined }, /sub must be a string/],
    ['two hours', { expiresIn: '2h' }, /at most '1h', not "2h"/],
    ['seconds as a number', { expiresIn: 900 }, /'15m'.*not 900/],
    ['too many names', { read: Array.from({ length: 64 }, (_, at) => `${at}${'x'.repeat(100)}`) }, /at most 4096/],
  ])('refuses %s', (_, options, message) => {
    const given = { sub: 'u42', read: ['prices.eur'], expiresIn: '15m', ...options } as TokenOptions;
    expect(() => tokenMinterIn(clock, key)(given)).toThrow(message);
  });

  test.each<[string, unknown, RegExp]>([
    ['text', JSON.stringify(key), /JSON\.parse/],
    ['nothing', undefined, /not undefined/],
    ['a public key', { ...key, d: undefined }, /public key/],
    ['an RSA key', { kty: 'RSA', n: 'x', e: 'AQAB', d: 'y' }, /not an Ed25519 key/],
    ['a key of something else', jwk, /no `iss`/],
    ['a damaged key', { ...key, d: 'abc' }, /damaged/],
  ])('refuses %s as its key, and names the command that makes one', (_, given, message) => {
    expect(() => tokenMinterIn(clock, given as SigningKey)).toThrow(message);
    expect(() => tokenMinterIn(clock, given as SigningKey)).toThrow(/issuer add NAME --key-out/);
  });
});
