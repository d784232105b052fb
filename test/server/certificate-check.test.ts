/** Which certificates may speak for a node on the peer port. */
import type { PeerCertificate } from 'node:tls';
import { expect, test } from 'vitest';
import { certificateProblem } from '../../src/server/peers/certificate-check.ts';

const AT = { self: 'n1', node: 'n2' };

function problem(names: string | undefined, hosts: readonly string[], commonName = 'n2.example'): string | undefined {
  const certificate = { subject: { CN: commonName }, subjectaltname: names } as unknown as PeerCertificate;
  return certificateProblem({ error: undefined, certificate }, { ...AT, hosts: new Set(hosts) });
}

test.each([
  ['its address', 'IP Address:10.0.0.2', ['10.0.0.2']],
  ['an IPv6 address in another form', 'IP Address:0:0:0:0:0:0:0:1', ['::1']],
  ['its name', 'DNS:n2.example', ['n2.example']],
  ['its name in capitals', 'DNS:n2.example', ['N2.Example']],
  ['a name that several nodes share', 'DNS:*.cluster.example', ['n2.cluster.example']],
  ['one of the hosts under which it is known', 'DNS:n2.example', ['10.0.0.2', 'n2.example']],
])('a certificate for %s is accepted', (_what, names, hosts) => {
  expect(problem(names, hosts)).toBeUndefined();
});

test.each([
  ['the address of another node', 'IP Address:10.0.0.3', ['10.0.0.2'], /valid for IP Address:10.0.0.3, and .*10.0.0.2/],
  ['a domain below the shared one', 'DNS:*.example', ['n2.cluster.example'], /valid for DNS:\*.example/],
  ['a client', 'URI:logdrive:user:shop', ['n2.example'], /valid for URI:logdrive:user:shop/],
  ['a client whose common name is that host', undefined, ['n2.example'], /valid for no host/],
])('a certificate for %s is refused', (_what, names, hosts, reason) => {
  expect(problem(names, hosts)).toMatch(reason);
});

test.each([
  ['CERT_HAS_EXPIRED', /has expired: renew it/],
  ['CERT_NOT_YET_VALID', /not valid yet: compare the clocks/],
  ['INVALID_PURPOSE', /make one for serverAuth and clientAuth/],
  ['SELF_SIGNED_CERT_IN_CHAIN', /no CA in the ca.crt of node n1 \(SELF_SIGNED_CERT_IN_CHAIN\)/],
])('a certificate for the right host is refused after %s, with what to do', (error, reason) => {
  const certificate = { subject: {}, subjectaltname: 'DNS:n2.example' } as unknown as PeerCertificate;
  expect(certificateProblem({ error, certificate }, { ...AT, hosts: new Set(['n2.example']) })).toMatch(reason);
});

test('a node without a certificate is refused', () => {
  expect(certificateProblem({ error: 'UNSPECIFIED', certificate: {} }, { ...AT, hosts: new Set(['n2.example']) })).toBe(
    'node n2 shows no certificate: check its tls.dir',
  );
});

test('a certificate with a hundred long names gives a reason that fits a frame of the handshake', () => {
  const names = Array.from({ length: 100 }, (_, at) => `DNS:${'x'.repeat(60)}${at}.example`).join(', ');
  expect(problem(names, ['10.0.0.2'])!.length).toBeLessThan(500);
});
