/** What `logdrive cert` reads from certificates. */
import type { X509Certificate } from 'node:crypto';

/**
 * Matches one subject alternative name as Node.js prints them: `DNS:n1.example, IP Address:10.0.0.1`. A value with
 * special characters is a JSON string.
 */
const NAME = /(?:^|, )([^:]+):("(?:[^"\\]|\\.)*"|[^,]*)/g;

/** Precedes the name of the user in a user's certificate. */
export const USER_URI = 'logdrive:user:';

export interface CertificateNames {
  /** Names and addresses for which a server's certificate is valid. */
  readonly hosts: readonly string[];
  readonly user: string | undefined;
}

export function namesOf(certificate: X509Certificate): CertificateNames {
  const names = [...(certificate.subjectAltName ?? '').matchAll(NAME)].map(([, kind = '', value = '']) => ({
    kind,
    value: value.startsWith('"') ? (JSON.parse(value) as string) : value,
  }));
  const user = names.find(({ kind, value }) => kind === 'URI' && value.startsWith(USER_URI));
  return {
    hosts: names.filter(({ kind }) => kind === 'DNS' || kind === 'IP Address').map(({ value }) => value),
    user: user?.value.slice(USER_URI.length),
  };
}

export function endMsOf(certificate: X509Certificate): number {
  return Date.parse(certificate.validTo);
}
