/** TLS in Node.js: the CAs that a client trusts, and errors of the handshake that say what to do. */
import type { SecureContext } from 'node:tls';
import { certificatesIn } from '../../config/pem.ts';
import { LogError, shown } from '../../protocol/index.ts';
import type { SocketError } from './socket.ts';

/** @param ca PEM text. Only these CAs are trusted, not those of the system. @throws LogError INVALID */
export function trustedCas(ca: string): SecureContext {
  if (typeof ca !== 'string') throw new LogError('INVALID', `ca is the text of a PEM file, not ${shown(ca)}.`);
  if (!ca.includes('BEGIN')) {
    throw new LogError('INVALID', 'ca has no certificate: it is the text of a PEM file, not its path.');
  }
  // Loading this module parses all root certificates, which a client without TLS does not need.
  const { createSecureContext } = process.getBuiltinModule('node:tls');
  try {
    // The certificates are checked, because a damaged one would be ignored, and the error would blame the server's
    // certificate.
    return createSecureContext({ ca: certificatesIn(ca).join('') });
  } catch (cause) {
    throw new LogError('INVALID', `ca ${(cause as Error).message}.`, { cause });
  }
}

const UNTRUSTED =
  'its certificate is not from a CA that this client trusts; give the file ca.crt of the cluster with ' +
  'LOGDRIVE_CA, or its text as the option ca';
const PLAIN_PORT = 'it does not speak TLS at this port; use http:// if that is intended';
const TLS_PORT = 'it speaks TLS at this port; use https://';

/** Explanations by error code. */
const REASONS: Readonly<Record<string, string>> = {
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED,
  SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNTRUSTED,
  CERT_SIGNATURE_FAILURE: UNTRUSTED,
  CERT_HAS_EXPIRED: 'its certificate has expired, or the clock of this machine is wrong; renew the certificate',
  CERT_NOT_YET_VALID: 'its certificate is not valid yet: the clock of this machine or of the node is wrong',
  HPE_INVALID_CONSTANT: TLS_PORT,
};

/** OpenSSL's messages for bytes that are not TLS. */
const NO_TLS = /wrong version number|packet length too long/;

/** The error of a socket that could not be opened. TLS errors get a message that says what to do. */
export function explainedTlsError(error: Error): SocketError {
  const reason = reasonOf(error);
  return reason === undefined ? error : Object.assign(new Error(reason, { cause: error }), { isPermanent: true });
}

function reasonOf(error: Error): string | undefined {
  const { code = '', message, cert } = error as TlsError;
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const names = cert?.subjectaltname?.replaceAll(/(DNS|IP Address):/g, '') ?? 'another host';
    return `its certificate is for ${names}; connect by such a name, or renew the certificate`;
  }
  return NO_TLS.test(message) ? PLAIN_PORT : REASONS[code];
}

interface TlsError extends Error {
  readonly code?: string;
  /** The server's certificate, if it is for another host. */
  readonly cert?: { readonly subjectaltname?: string };
}
