/**
 * Creates certificate authorities and the certificates that they sign: ECDSA with P-256 and SHA-256, all as PEM text.
 *
 * A node presents its certificate to clients and to other nodes, so it is valid for both sides of a connection. A
 * user's certificate contains no host: it identifies a client, and no node accepts it as that of another node.
 */
import './reflection.ts';
import { createPrivateKey } from 'node:crypto';
import { isIP } from 'node:net';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type Extension,
  type JsonGeneralName,
  KeyUsageFlags,
  KeyUsagesExtension,
  Name,
  PemConverter,
  PublicKey,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { USER_URI } from './certificate-files.ts';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;
const DAY_MS = 86_400_000;
const AUTHORITY_MS = 3_650 * DAY_MS;
/** The lifetime of node and user certificates. Some clients reject certificates that are valid for longer. */
export const HOLDER_MS: number = 825 * DAY_MS;
/** Certificates are backdated by this much, so that they are already valid on machines whose clock is slow. */
const CLOCK_DIFFERENCE_MS = 3_600_000;
const AUTHORITY_USAGES = KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign;

/** A certificate with its private key, as PEM text. */
export interface KeyedCertificate {
  readonly certificate: string;
  readonly key: string;
}

export interface Validity {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** The node or user that a certificate identifies. */
export type Holder = { readonly node: string; readonly hosts: readonly string[] } | { readonly user: string };

export async function createAuthority(nowMs: number): Promise<KeyedCertificate> {
  const keys = await newKeys();
  const identifier = await SubjectKeyIdentifierExtension.create(keys.publicKey);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    // Each CA has a unique name, so that a chain is unambiguous while two CAs are trusted.
    name: [{ CN: [`logdrive authority ${identifier.keyId.slice(0, 8)}`] }],
    keys,
    ...datesOf(validityFrom(nowMs, AUTHORITY_MS)),
    signingAlgorithm: ALGORITHM,
    extensions: [...extensionsOfAuthority(), identifier],
  });
  return { certificate: pemOf(certificate), key: await pemOfKey(keys.privateKey) };
}

/**
 * Cross-signs the certificate of a new CA with the key of the previous one. A machine that trusts only the older CA
 * accepts certificates of the newer one if they come with this certificate.
 */
export function signAuthority(older: KeyedCertificate, newer: KeyedCertificate, nowMs: number): Promise<string> {
  const { subjectName, publicKey } = new X509Certificate(newer.certificate);
  return sign(older, subjectName, publicKey, validityFrom(nowMs, AUTHORITY_MS), extensionsOfAuthority());
}

/** @param validity Defaults to 825 days from now. No certificate outlives its CA. */
export async function createCertificate(
  authority: KeyedCertificate,
  holder: Holder,
  nowMs: number,
  validity: Validity = validityFrom(nowMs, HOLDER_MS),
): Promise<KeyedCertificate> {
  const keys = await newKeys();
  const publicKey = await PublicKey.create(keys.publicKey);
  const subject = new Name([{ CN: ['node' in holder ? holder.node : holder.user] }]);
  const extensions = [
    new BasicConstraintsExtension(false, undefined, true),
    new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
    ...extensionsOf(holder),
  ];
  return {
    certificate: await sign(authority, subject, publicKey, validity, extensions),
    key: await pemOfKey(keys.privateKey),
  };
}

function newKeys(): Promise<CryptoKeyPair> {
  return crypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
}

function extensionsOfAuthority(): Extension[] {
  return [new BasicConstraintsExtension(true, undefined, true), new KeyUsagesExtension(AUTHORITY_USAGES, true)];
}

function extensionsOf(holder: Holder): Extension[] {
  const { clientAuth, serverAuth } = ExtendedKeyUsage;
  if ('user' in holder) {
    const name: JsonGeneralName = { type: 'url', value: USER_URI + holder.user };
    return [new ExtendedKeyUsageExtension([clientAuth]), new SubjectAlternativeNameExtension([name])];
  }
  const names = holder.hosts.map((value): JsonGeneralName => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }));
  return [new ExtendedKeyUsageExtension([serverAuth, clientAuth]), new SubjectAlternativeNameExtension(names)];
}

async function sign(
  authority: KeyedCertificate,
  subject: Name,
  publicKey: PublicKey,
  { fromMs, untilMs }: Validity,
  extensions: readonly Extension[],
): Promise<string> {
  const issuer = new X509Certificate(authority.certificate);
  const der = createPrivateKey(authority.key).export({ type: 'pkcs8', format: 'der' });
  const certificate = await X509CertificateGenerator.create({
    subject,
    publicKey,
    issuer: issuer.subjectName,
    signingKey: await crypto.subtle.importKey('pkcs8', new Uint8Array(der), ALGORITHM, false, ['sign']),
    signingAlgorithm: ALGORITHM,
    ...datesOf({ fromMs, untilMs: Math.min(untilMs, issuer.notAfter.getTime()) }),
    extensions: [
      ...extensions,
      await SubjectKeyIdentifierExtension.create(publicKey),
      await AuthorityKeyIdentifierExtension.create(issuer.publicKey),
    ],
  });
  return pemOf(certificate);
}

function validityFrom(nowMs: number, durationMs: number): Validity {
  const fromMs = nowMs - CLOCK_DIFFERENCE_MS;
  return { fromMs, untilMs: fromMs + durationMs };
}

function datesOf({ fromMs, untilMs }: Validity): { readonly notBefore: Date; readonly notAfter: Date } {
  return { notBefore: new Date(fromMs), notAfter: new Date(untilMs) };
}

function pemOf(certificate: X509Certificate): string {
  return `${certificate.toString('pem')}\n`;
}

async function pemOfKey(key: CryptoKey): Promise<string> {
  return `${PemConverter.encode(await crypto.subtle.exportKey('pkcs8', key), 'PRIVATE KEY')}\n`;
}
