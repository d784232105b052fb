import { createHash, createHmac } from 'node:crypto';
import { expect, test } from 'vitest';
import { isToken, makeToken, scramVerifier, tokenId } from '../../../src/api/access/tokens.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';

const env = simEnv(new SimTime(), 1, []);

test('a token is recognized by its hash, and nothing that is kept contains it', () => {
  const { token, stored } = makeToken('shop', env, 5_000);
  expect(token).toMatch(/^ld_[0-9a-f]{16}_[A-Za-z0-9_-]{43}$/);
  expect(tokenId(token)).toBe(stored.id);
  expect(stored.expiresAtMs).toBe(stored.createdAtMs + 5_000);
  expect(JSON.stringify(stored)).not.toContain(token.slice(20));
  expect(isToken(token, stored)).toBe(true);
  expect(isToken(makeToken('shop', env, undefined).token, stored)).toBe(false);
  expect(isToken(token, undefined)).toBe(false);
});

test('all tokens of a user have one salt, also in another cluster', () => {
  const saltOf = (user: string, seed: number): string => {
    return makeToken(user, simEnv(new SimTime(), seed, []), undefined).stored.scram.salt;
  };
  expect(saltOf('shop', 1)).toBe(saltOf('shop', 2));
  expect(saltOf('shop', 1)).not.toBe(saltOf('shop2', 1));
  // Stored tokens keep theirs, so it never changes.
  expect(saltOf('shop', 1)).toBe('Cdo3En2/KGpVIXXDkcAplw==');
});

test.each(['', 'ld_', 'ld_0123456789abcdef_short', ' ld_0123456789abcdef_'.padEnd(64, 'x'), 'eyJhbGciOi.J9.x'])(
  'a text that is no token of a user has no id: %j',
  (text) => {
    expect(tokenId(text)).toBeUndefined();
  },
);

test('the verifiers accept the SCRAM login of RFC 7677, and sign the answer to it', () => {
  const nonce = 'rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0';
  const salt = 'W22ZaJ0SNY7soEsUEjb6gQ==';
  const messages = [`n=user,r=${nonce.slice(0, 20)}`, `r=${nonce},s=${salt},i=4096`, `c=biws,r=${nonce}`].join(',');
  const { storedKey, serverKey } = scramVerifier('sha256', 'pencil', Buffer.from(salt, 'base64'));
  const signed = (key: string): Buffer => createHmac('sha256', Buffer.from(key, 'base64')).update(messages).digest();
  const proof = Buffer.from('dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=', 'base64');
  const clientKey = signed(storedKey).map((byte, at) => byte ^ proof[at]!);
  expect(createHash('sha256').update(clientKey).digest('base64')).toBe(storedKey);
  expect(signed(serverKey).toString('base64')).toBe('6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=');
});
