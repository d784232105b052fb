/** Lists certificates for people and as JSON: what each is for, and how long it is valid. */
import type { X509Certificate } from 'node:crypto';
import { readCertificates } from '../../../src/config/text-file.ts';
import type { Invocation } from '../../cli/command.ts';
import { type Column, renderList } from '../../cli/render.ts';
import { namesOf } from './certificate-files.ts';

interface CertificateRow {
  readonly file: string;
  readonly subject: string;
  readonly issuer: string;
  readonly isAuthority: boolean;
  readonly hosts: readonly string[];
  readonly user: string | undefined;
  readonly validFrom: string;
  readonly validUntil: string;
  /** The SHA-256 fingerprint. */
  readonly fingerprint: string;
}

const COLUMNS: readonly Column<CertificateRow>[] = [
  { title: 'FILE', text: (row) => row.file },
  { title: 'FOR', text: purposeOf },
  { title: 'VALID UNTIL', text: validityOf },
];
const FINGERPRINT: Column<CertificateRow> = { title: 'SHA-256 FINGERPRINT', text: (row) => row.fingerprint };

/** Writes all certificates of these files to stdout. @throws UsageError */
export function listCertificates({ terminal, output }: Invocation, files: readonly string[]): void {
  const rows = files.flatMap((file) => readCertificates(file).map((certificate) => rowOf(file, certificate)));
  terminal.out.writeText(renderList(output, [...COLUMNS, FINGERPRINT], rows));
}

/** Writes the certificates of nodes and users to stdout, without the CA certificates that follow them in the files. */
export function listHolders({ terminal, output }: Invocation, files: readonly string[]): void {
  const rows = files.map((file) => rowOf(file, readCertificates(file)[0]!));
  terminal.out.writeText(renderList(output, COLUMNS, rows));
}

function rowOf(file: string, certificate: X509Certificate): CertificateRow {
  return {
    file,
    subject: certificate.subject.replaceAll('\n', ', '),
    issuer: certificate.issuer.replaceAll('\n', ', '),
    isAuthority: certificate.ca,
    ...namesOf(certificate),
    validFrom: isoOf(certificate.validFrom),
    validUntil: isoOf(certificate.validTo),
    fingerprint: certificate.fingerprint256,
  };
}

const isoOf = (text: string): string => new Date(text).toISOString();

function purposeOf({ isAuthority, hosts, user, subject }: CertificateRow): string {
  if (user !== undefined) return `user ${user}`;
  return isAuthority || hosts.length === 0 ? subject : hosts.join(', ');
}

function validityOf({ validFrom, validUntil }: CertificateRow): string {
  const [now, day] = [new Date().toISOString(), validUntil.slice(0, 10)];
  if (validUntil <= now) return `${day}, expired`;
  return validFrom > now ? `${day}, from ${validFrom}` : day;
}
