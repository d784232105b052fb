/**
 * Checks a certificate before a node uses it: the key fits, each certificate was issued by the next one up to a CA, and
 * all of them are valid now. node:tls alone would accept it, and then every client would refuse the node.
 */
import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { certificatesIn, pemParts } from '../../config/pem.ts';

/** The content of `tls.crt`, `tls.key` and `ca.crt`, in PEM. */
export interface CertificateFiles {
  /** The certificate of the node, and those between it and the CA. */
  readonly cert: string;
  readonly key: string;
  /** One or more CA certificates; undefined for a public CA, which clients already know. */
  readonly ca: string | undefined;
}

/** The strings contain only complete certificates and a key, concatenated, as OpenSSL skips what it cannot read. */
export interface Certificate extends CertificateFiles {
  /** The certificate of the node itself. */
  readonly leaf: X509Certificate;
  /** When the first certificate of the chain expires, in ms since the epoch. */
  readonly expiresMs: number;
}

/** @throws Error that says which file is wrong, and why. */
export function checkedCertificate(files: CertificateFiles, nowMs: number): Certificate {
  const [leaf, ...others] = certificatesOf('tls.crt', files.cert);
  const cas = files.ca === undefined ? [] : certificatesOf('ca.crt', files.ca);
  const key = privateKeyOf(files.key);
  if (!leaf!.checkPrivateKey(createPrivateKey(key))) {
    throw new Error('tls.key is not the key of the first certificate in tls.crt');
  }
  const chain = chainOf(leaf!, others, cas);
  for (const certificate of chain) expectValid(certificate, nowMs);
  const cleaned = {
    cert: [leaf, ...others].join(''),
    key,
    ca: files.ca === undefined ? undefined : cas.join(''),
  };
  // This finds what else OpenSSL refuses, such as a key that is too short.
  createSecureContext(cleaned);
  return { ...cleaned, leaf: leaf!, expiresMs: Math.min(...chain.map(expiryOf)) };
}

function certificatesOf(name: string, pem: string): readonly X509Certificate[] {
  try {
    return certificatesIn(pem);
  } catch (cause) {
    throw new Error(`${name} ${(cause as Error).message}`, { cause });
  }
}

function privateKeyOf(pem: string): string {
  try {
    const key = pemParts(pem).find(({ label }) => label.endsWith('PRIVATE KEY'))!.text;
    createPrivateKey(key);
    return key;
  } catch (cause) {
    throw new Error('tls.key is not a private key in PEM format without a password', { cause });
  }
}

/** The chain from `leaf` up to a CA or, without CAs, as far as the other certificates reach. */
function chainOf(
  leaf: X509Certificate,
  others: readonly X509Certificate[],
  cas: readonly X509Certificate[],
): readonly X509Certificate[] {
  const isCa = (one: X509Certificate): boolean =>
    cas.some(({ fingerprint256 }) => fingerprint256 === one.fingerprint256);
  // While one CA replaces another, both may have the same name and key. The newer one counts.
  const issuers = [...cas, ...others].sort((a, b) => expiryOf(b) - expiryOf(a));
  const chain = [leaf];
  for (let last = leaf; !isCa(last);) {
    const issuer = issuers.find((one) => !chain.includes(one) && last.checkIssued(one) && last.verify(one.publicKey));
    if (issuer === undefined) {
      const isBroken = cas.length > 0 || (chain.length === 1 && others.length > 0);
      if (!isBroken) return chain;
      throw new Error(`the issuer of "${nameOf(last)}" is neither in tls.crt nor in ca.crt`);
    }
    chain.push(issuer);
    last = issuer;
  }
  return chain;
}

function expectValid(certificate: X509Certificate, nowMs: number): void {
  const { validFrom } = certificate;
  const expiresMs = expiryOf(certificate);
  if (nowMs >= expiresMs) throw new Error(`"${nameOf(certificate)}" expired at ${new Date(expiresMs).toISOString()}`);
  if (nowMs >= Date.parse(validFrom)) return;
  const from = new Date(validFrom).toISOString();
  throw new Error(`"${nameOf(certificate)}" is valid from ${from} on; if that has passed, the clock here is wrong`);
}

function expiryOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

/** The name on one line. A subject has a line for each of its parts. */
function nameOf({ subject, subjectAltName, serialNumber }: X509Certificate): string {
  return (subject || subjectAltName || serialNumber).replaceAll('\n', ', ');
}
