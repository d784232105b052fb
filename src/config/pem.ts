/**
 * Certificates and keys as people have them: PEM with any line endings and with text around it, and DER, as Windows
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

const PART = /-----BEGIN ([A-Z0-9 ]+)-----(?:(?!-----)[\s\S])*-----END \1-----/g;
/**
 * Matches a stray BEGIN or END line in what remains after the complete parts are removed. Word processors replace
 * hyphens with dashes. Other lines may have such words too, like the name in `0 s:CN=BACKEND CA-1`.
 */
const EDGE = '(BEGIN|END) ([A-Z0-9]+ )*(CERTIFICATE|KEY|PKCS7)';
const BROKEN = new RegExp(`[-–—]${EDGE}\\b|\\b${EDGE}[-–—]`);
const CERTIFICATE = /^((X509|TRUSTED) )?CERTIFICATE$/;

/** @throws Error if a part has no begin or no end, as in a file that is still being written. */
export function pemParts(text: string): readonly PemPart[] {
  if (BROKEN.test(text.replaceAll(PART, '\n'))) {
    throw new Error('does not consist of whole certificates or keys: a first or last line is missing; copy it again');
  }
  return [...text.matchAll(PART)].map(([whole, label = '']) => ({
    label,
    // OpenSSL refuses indented lines, as they occur in a template literal or in YAML.
    text: `${whole.replaceAll(/[ \t]*(\r\n?|\n)[ \t]*/g, '\n')}\n`,
  }));
}

/** All certificates, at least one. @throws Error */
export function certificatesIn(text: string): readonly X509Certificate[] {
  const parts = pemParts(text);
  const certificates = parts.filter(({ label }) => CERTIFICATE.test(label));
  if (certificates.length === 0) {
    const [other] = parts;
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
  if (bytes[0] !== 0x30 || !bytes.includes(0)) return decodeText(bytes);
  for (const toPem of DER_FORMS) {
    try {
      return String(toPem(bytes));
    } catch {
      // The bytes are in another form, or in none of them.
    }
  }
  throw new Error(
    'is neither PEM text nor a certificate or key in DER format; convert PKCS #7 or #12 to PEM with openssl',
  );
}
