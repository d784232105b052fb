/** Certificates and keys in the forms in which people have them. */
import { createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { certificatesIn, pemTextOf } from '../../src/config/pem.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';

let made: TestCertificates;
let next: TestCertificates;
let both: readonly string[];

beforeAll(async () => {
  [made, next] = await Promise.all([testCertificates({ n1: '127.0.0.1' }), testCertificates({ n1: '127.0.0.1' })]);
  both = [made.ca, next.ca].map((pem) => new X509Certificate(pem).fingerprint256);
});

afterAll(async () => {
  await made[Symbol.asyncDispose]();
  await next[Symbol.asyncDispose]();
});

const fingerprintsOf = (bytes: Buffer): readonly string[] =>
  certificatesIn(pemTextOf(bytes)).map(({ fingerprint256 }) => fingerprint256);
const bundle = (): string => made.ca.trimEnd() + next.ca.trimEnd();

test.each<[string, () => string | Buffer]>([
  ['no line end between them', bundle],
  ['line ends of Windows and a byte order mark', () => `\ufeff${made.ca}${next.ca}`.replaceAll('\n', '\r\n')],
  ['UTF-16', () => Buffer.from(`\ufeff${bundle()}`, 'utf16le')],
  ['CR as the line ending', () => bundle().replaceAll('\n', '\r')],
  ['indented lines, as in a template literal', () => `${made.ca}${next.ca}`.replaceAll('\n', '\n    ')],
  ['the name of each before it, as openssl prints it', () => ` 0 s:CN=BACKEND CA-1\n${made.ca} 1 s:CN=B\n${next.ca}`],
])('a file with two certificates has both, with %s', (_, encoded) => {
  expect(fingerprintsOf(Buffer.from(encoded() as string))).toEqual(both);
});

test('a certificate in DER format is one in PEM', () => {
  expect(fingerprintsOf(new X509Certificate(made.ca).raw)).toEqual([both[0]]);
});

test.each([
  ['RSA', 'pkcs1', () => generateKeyPairSync('rsa', { modulusLength: 1_024 })],
  ['EC', 'sec1', () => generateKeyPairSync('ec', { namedCurve: 'P-256' })],
  ['Ed25519', 'pkcs8', () => generateKeyPairSync('ed25519')],
] as const)('a key in DER format is one in PEM: %s, %s', (_, type, generate) => {
  const { privateKey } = generate();
  const der = privateKey.export({ format: 'der', type });
  expect(createPrivateKey(pemTextOf(der as Buffer)).equals(privateKey)).toBe(true);
});

describe('refuses', () => {
  const signedData = Buffer.from('308203a006092a864886f70d010702a0820391', 'hex');
  const data = Buffer.from('308203a00201033082035a06092a864886f70d010701a0', 'hex');

  test.each<[string, () => string | Buffer, string]>([
    ['a certificate without its end', () => next.ca + made.ca.slice(0, -40), 'whole certificates'],
    ['a certificate without its beginning', () => next.ca + made.ca.slice(8), 'whole certificates'],
    ['dashes of a word processor', () => next.ca + made.ca.replaceAll('--', '–'), 'whole certificates'],
    [
      'a damaged certificate',
      () => next.ca + made.ca.replace(/\n.{8}/, '\nAAAAAAAA'),
      'damaged certificate (number 2)',
    ],
    ['spaces for line endings', () => made.ca.replaceAll('\n', ' '), 'damaged certificate'],
    ['an empty file', () => '', 'no certificate in PEM format'],
    ['a key', () => '-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----', 'but: public key'],
    ['PKCS #7', () => Buffer.concat([signedData, Buffer.alloc(900)]), 'with openssl'],
    ['PKCS #7 as text', () => '-----BEGIN PKCS7-----\nAAAA\n-----END PKCS7-----', 'but: pkcs7'],
    ['PKCS #12', () => Buffer.concat([data, Buffer.alloc(900)]), 'with openssl'],
  ])('%s', (_, encoded, reason) => {
    expect(() => fingerprintsOf(Buffer.from(encoded() as string))).toThrow(reason);
  });
});
