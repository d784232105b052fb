/**
 * The folder that `logdrive cert` writes:
 *
 *   ca.crt     all trusted CA certificates; the first one signs
 *   ca.key     its private key
 *   chain.crt  its certificate as signed by the previous CA; exists only after a CA rotation
 *   n1/        tls.crt, tls.key and ca.crt of one node or user
 */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';
import { readCertificates, readPemFile } from '../../../src/config/text-file.ts';
import {
  createAuthority,
  createCertificate,
  HOLDER_MS,
  type Holder,
  type KeyedCertificate,
  signAuthority,
} from './authority.ts';
import { endMsOf, namesOf } from './certificate-files.ts';
import { createFiles } from './new-files.ts';

export interface Authorities {
  readonly signing: KeyedCertificate;
  /** The content of ca.crt. */
  readonly trusted: readonly X509Certificate[];
  /** The content of chain.crt. Each tls.crt ends with it, for machines that only trust the previous CA. */
  readonly chain: readonly X509Certificate[];
}

export async function newAuthorities(nowMs: number): Promise<Authorities> {
  const signing = await createAuthority(nowMs);
  return { signing, trusted: [new X509Certificate(signing.certificate)], chain: [] };
}

/** @returns undefined if the folder has no CA. @throws UsageError if its files do not match. */
export function readAuthorities(dir: string): Authorities | undefined {
  const [certificateFile, keyFile, chainFile] = [join(dir, 'ca.crt'), join(dir, 'ca.key'), join(dir, 'chain.crt')];
  const missing = [certificateFile, keyFile].filter((path) => !existsSync(path));
  if (missing.length === 2) return undefined;
  if (missing.length === 1) {
    throw new UsageError(`${missing[0]} is missing. Put it back, or create a new CA in another folder`);
  }
  const trusted = readCertificates(certificateFile);
  const key = readPemFile(keyFile);
  const problem = keyProblem(trusted[0]!, key);
  if (problem !== undefined) throw new UsageError(`${keyFile} ${problem}`);
  const chain = existsSync(chainFile) ? readCertificates(chainFile) : [];
  return { signing: { certificate: trusted[0]!.toString(), key }, trusted, chain };
}

function keyProblem(certificate: X509Certificate, pem: string): string | undefined {
  let key: KeyObject;
  try {
    key = createPrivateKey(pem);
  } catch {
    return 'is not a private key without a password';
  }
  if (!certificate.checkPrivateKey(key)) return 'is not the key of the first certificate in ca.crt';
  if (key.asymmetricKeyDetails?.namedCurve === 'prime256v1') return undefined;
  return 'is not a key that logdrive cert creates (ECDSA P-256); create the certificates with the tool that made it';
}

/**
 * Returns the CAs for renewing all certificates. The signing CA is replaced if it would expire before them, or always
 * with `isForced`. The previous CA then stays trusted until the next rotation.
 */
export async function renewAuthorities(current: Authorities, nowMs: number, isForced: boolean): Promise<Authorities> {
  const isValid = (certificate: X509Certificate): boolean => endMsOf(certificate) > nowMs;
  const { signing, trusted, chain } = current;
  const [before] = trusted;
  if (!isForced && endMsOf(before!) >= nowMs + HOLDER_MS) {
    return { signing, trusted: trusted.filter(isValid), chain: chain.filter(isValid) };
  }
  const next = await newAuthorities(nowMs);
  if (!isValid(before!)) return next;
  const link = await signAuthority(signing, next.signing, nowMs);
  return { ...next, trusted: [...next.trusted, before!], chain: [new X509Certificate(link)] };
}

/**
 * Creates certificates for these holders, by the names of their folders.
 * @param isNewFolder Also creates the files of the CA.
 * @throws UsageError if one of the files exists. Then none is created.
 */
export async function createCertificates(
  dir: string,
  { signing, trusted, chain }: Authorities,
  holders: ReadonlyMap<string, Holder>,
  nowMs: number,
  isNewFolder: boolean,
): Promise<void> {
  const files: Record<string, string> = {};
  if (isNewFolder) {
    files[join(dir, 'ca.key')] = signing.key;
    files[join(dir, 'ca.crt')] = trusted.join('');
    if (chain.length > 0) files[join(dir, 'chain.crt')] = chain.join('');
  }
  for (const [name, holder] of holders) {
    const { certificate, key } = await createCertificate(signing, holder, nowMs);
    files[join(dir, name, 'tls.key')] = key;
    files[join(dir, name, 'tls.crt')] = certificate + chain.join('');
    files[join(dir, name, 'ca.crt')] = trusted.join('');
  }
  await createFiles(files);
}

/** The nodes and users that have certificates in this folder, by the names of their own folders. */
export function readHolders(dir: string): Map<string, Holder> {
  const holders = new Map<string, Holder>();
  for (const name of readdirSync(dir).sort()) {
    const path = join(dir, name, 'tls.crt');
    if (!existsSync(path)) continue;
    const { hosts, user } = namesOf(readCertificates(path)[0]!);
    holders.set(name, user === undefined ? { node: name, hosts } : { user });
  }
  return holders;
}
