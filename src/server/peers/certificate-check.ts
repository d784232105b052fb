/**
 * Whether a connection may speak for the node that its hello names. A CA in ca.crt has to vouch for the
 * certificate, which must be valid for a host under which this node knows the other one. So an ordinary certificate is
 * enough, also one that several nodes share. The certificate of a client names no host, and opens nothing here.
 */
import { checkServerIdentity, type PeerCertificate } from 'node:tls';

/** What a TLS connection knows of the other side. */
export interface ShownCertificate {
  /** Why no CA vouches for the certificate, from tls.TLSSocket.authorizationError. */
  readonly error: string | undefined;
  /** Empty when none was shown. */
  readonly certificate: PeerCertificate | Record<string, never>;
}

export interface NodeHosts {
  /** The node that checks. */
  readonly self: string;
  readonly node: string;
  /** The hosts under which `self` knows `node`; undefined if it does not know the node, and refuses it for that. */
  readonly hosts: ReadonlySet<string> | undefined;
}

/** A refusal travels in one frame of the handshake, and a certificate may have a hundred names. */
const NAMES_CHARS_MAX = 200;

const REMEDIES: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'has expired: renew it with logdrive cert renew, or correct the clock',
  CERT_NOT_YET_VALID: 'is not valid yet: compare the clocks of both machines',
  INVALID_PURPOSE: 'may not be used by both sides of a connection: make one for serverAuth and clientAuth',
};

/**
 * Why the other side of a connection may not speak for `node`, and what to do; undefined when it may. Both nodes log
 * it.
 * @param shown undefined: the connection has no TLS.
 */
export function certificateProblem(
  shown: ShownCertificate | undefined,
  { self, node, hosts }: NodeHosts,
): string | undefined {
  if (shown === undefined) {
    return `node ${node} does not use TLS: set its tls.dir, and until then also insecure on node ${self}`;
  }
  const { error, certificate } = shown;
  if (Object.keys(certificate).length === 0) return `node ${node} shows no certificate: check its tls.dir`;
  if (error !== undefined) {
    const remedy =
      REMEDIES[error] ??
      `is from no CA in the ca.crt of node ${self} (${error}): nodes need certificates from the same CA`;
    return `the certificate of node ${node} ${remedy}`;
  }
  if (hosts === undefined) return undefined;
  // A client may have the name of a host as its common name. That counts for nothing.
  const ofHosts = { ...certificate, subject: {} } as PeerCertificate;
  if ([...hosts].some((host) => checkServerIdentity(host, ofHosts) === undefined)) return undefined;
  const valid = certificate.subjectaltname?.slice(0, NAMES_CHARS_MAX) ?? 'no host';
  return (
    `the certificate of node ${node} is valid for ${valid}, and node ${self} knows it at ${[...hosts].join(' and ')}: ` +
    'make one for that host, or correct the address in peers'
  );
}
