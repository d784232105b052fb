/**
 * Certificates and keys as people have them: PEM with any line ends or none, with text around it, and DER, as Windows
 * and macOS export a certificate. The errors continue a sentence that begins with the name of the file.
 */
import { createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto';
import { decodeText } from './text.ts';

export interface PemPart {
  /** The type of the part, such as `CERTIFICATE` or `PRIVATE KEY`. */
  readonly label: string;
  /** The PEM text. Every line is terminated, so that parts can be concatenated. */
  readonly text: string;
}

const PART = /-----BEGIN ([A-Z0-9 ]+)-----((?:(?!-----)[\s\S])*)-----END \1-----/g;
/**
 * Matches a stray BEGIN or END line in what remains after the complete parts are removed. Word processors replace
 * hyphens with dashes. Other lines may have such words too, like the name in `0 s:CN=BACKEND CA-1`.
 */
const EDGE = '(BEGIN|END) ([A-Z0-9]+ )*(CERTIFICATE|KEY|PKCS7)';
const BROKEN = new RegExp(`[-–—]${EDGE}\\b|\\b${EDGE}[-–—]`);
const CERTIFICATE = /^((X509|TRUSTED) )?CERTIFICATE$/;
/** Line ends as text, from an environment variable or JSON, count as space. */
const SPACE = /\\[rn]|\s/g;

/** @throws Error if a part has no begin or no end, as in a file that is still being written. */
export function pemParts(text: string): readonly PemPart[] {
  if (BROKEN.test(text.replaceAll(PART, '\n'))) {
    throw new Error('does not consist of whole certificates or keys: a first or last line is missing; copy it again');
  }
  return [...text.matchAll(PART)].map(([whole, label = '', body = '']) => {
    // Lines with a colon belong to a key with a password.
    if (body.includes(':')) return { label, text: `${whole}\n` };
    const lines = body.replaceAll(SPACE, '').match(/.{1,64}/g) ?? [];
    return { label, text: [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n') };
  });
}

/** All certificates, at least one. @throws Error */
export function certificatesIn(text: string): readonly X509Certificate[] {
  const parts = pemParts(text);
  const certificates = parts.filter(({ label }) => CERTIFICATE.test(label));
  if (certificates.length === 0) {
    const [other] = parts;
    if (other?.label === 'PKCS7') throw new Error(PKCS7);
    throw new Error(
      `has no certificate in PEM format${other === undefined ? '' : `, but: ${other.label.toLowerCase()}`}`,
    );
  }
  return certificates.map((part, at) => {
    try {
      return new X509Certificate(part.text);
    } catch (cause) {
      const which = certificates.length === 1 ? '' : ` (number ${at + 1})`;
      throw new Error(`has a damaged certificate${which}: ${(cause as Error).message}`, { cause });
    }
  });
}

const PKCS7 =
  'is a PKCS #7 file; convert it: openssl pkcs7 -print_certs -in FILE -out NEW (with -inform DER if needed)';
const PKCS12 =
  'is a PKCS #12 file; convert it: openssl pkcs12 -in FILE -nokeys -out NEW (for a key: -nocerts -noenc instead of -nokeys)';

/** The object identifiers 1.2.840.113549.1.7.2 (signed data) and .1 (data), which these files have at their start. */
const CONTAINERS = [
  { id: Buffer.from('06092a864886f70d010702', 'hex'), what: PKCS7 },
  { id: Buffer.from('06092a864886f70d010701', 'hex'), what: PKCS12 },
] as const;
const CONTAINER_HEAD_BYTES = 64;

const DER_FORMS: readonly ((key: Buffer) => string | Buffer)[] = [
  (der) => new X509Certificate(der).toString(),
  ...(['pkcs8', 'pkcs1', 'sec1'] as const).map(
    (type) => (key: Buffer) => createPrivateKey({ key, format: 'der', type }).export({ type: 'pkcs8', format: 'pem' }),
  ),
  (key) => createPublicKey({ key, format: 'der', type: 'spki' }).export({ type: 'spki', format: 'pem' }),
];

/** A file as PEM text. @throws Error for a file of another kind. */
export function pemTextOf(bytes: Buffer): string {
  // DER begins with a SEQUENCE (the character 0), and has a zero byte, which text does not have.
  if (bytes[0] !== 0x30 || !bytes.includes(0)) return textOf(bytes);
  for (const toPem of DER_FORMS) {
    try {
      return String(toPem(bytes));
    } catch {
      // The bytes are in another form, or in none of them.
    }
  }
  const head = bytes.subarray(0, CONTAINER_HEAD_BYTES);
  const container = CONTAINERS.find(({ id }) => head.includes(id));
  throw new Error(container?.what ?? 'is neither PEM text nor a certificate or key in DER format');
}

/** PEM is ASCII, but the text around it may have any encoding. */
function textOf(bytes: Buffer): string {
  try {
    return decodeText(bytes);
  } catch {
    return bytes.toString('latin1');
  }
}
