/** Certificates as TLS of Node.js accepts and refuses them. */
// @module-tag slow
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type ConnectionOptions, connect, createServer } from 'node:tls';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  createAuthority,
  createCertificate,
  type KeyedCertificate,
  signAuthority,
} from '../../../bin/commands/cert/authority.ts';
import { checkedCertificate } from '../../../src/server/tls/certificate.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';

const DAY_MS = 86_400_000;

let certificates: TestCertificates;
beforeAll(async () => {
  certificates = await testCertificates({ n1: '127.0.0.1', n2: '127.0.0.1' });
});
afterAll(() => certificates[Symbol.asyncDispose]());

interface Side {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

const read = (dir: string, file: string): string => readFileSync(join(dir, file), 'utf8');
const sideOf = (dir: string): Side => ({
  cert: read(dir, 'tls.crt'),
  key: read(dir, 'tls.key'),
  ca: read(dir, 'ca.crt'),
});

/** Connects a client to a server. @returns 'ok', or why one of them does not accept the certificate of the other. */
async function handshake(server: Side, client: Side, options: ConnectionOptions = {}): Promise<string> {
  const listener = createServer({ ...server, requestCert: true, rejectUnauthorized: false }, (socket) => {
    socket.end(socket.authorized ? 'ok' : String(socket.authorizationError));
  });
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const { port } = listener.address() as AddressInfo;
  const socket = connect({ host: '127.0.0.1', port, ...client, ...options });
  try {
    const [answer] = (await once(socket, 'data')) as [Buffer];
    return answer.toString();
  } catch (error) {
    return (error as NodeJS.ErrnoException).code!;
  } finally {
    socket.destroy();
    listener.close();
  }
}

describe('certificates of one authority', () => {
  test.each(['TLSv1.2', 'TLSv1.3'] as const)('let two nodes connect with %s', async (version) => {
    const [n1, n2] = [sideOf(certificates.dirOf('n1')), sideOf(certificates.dirOf('n2'))];
    expect(await handshake(n1, n2, { minVersion: version, maxVersion: version })).toBe('ok');
  });

  test('let a user connect to a node, but are not accepted from a server that is not a node', async () => {
    const user = sideOf(await certificates.addUser('shop'));
    const node = sideOf(certificates.dirOf('n1'));
    expect(await handshake(node, user)).toBe('ok');
    expect(await handshake(user, node)).toBe('INVALID_PURPOSE');
    expect(new X509Certificate(user.cert).subjectAltName).toBe('URI:logdrive:user:shop');
  });

  test('are refused for another host, before their time, after it, and from another authority', async () => {
    const node = sideOf(certificates.dirOf('n1'));
    const elsewhere = sideOf(await certificates.addNode('elsewhere', ['10.0.0.9', 'n9.example']));
    expect(await handshake(elsewhere, node)).toBe('ERR_TLS_CERT_ALTNAME_INVALID');
    expect(await handshake(elsewhere, node, { servername: 'n9.example' })).toBe('ok');
    for (const [special, code] of [
      [{ validity: 'expired' }, 'CERT_HAS_EXPIRED'],
      [{ validity: 'not yet valid' }, 'CERT_NOT_YET_VALID'],
      [{ isForeign: true }, 'UNABLE_TO_VERIFY_LEAF_SIGNATURE'],
    ] as const) {
      const refused = sideOf(await certificates.addNode(`refused-${code}`, ['127.0.0.1'], special));
      expect(await handshake(refused, node)).toBe(code);
      expect(await handshake(node, refused)).toBe(code);
    }
  });

  test('are valid for IPv6 addresses and wildcards', async () => {
    const node = new X509Certificate(read(await certificates.addNode('many', ['fd00::1', '*.example.com']), 'tls.crt'));
    expect(node.checkIP('fd00:0::1')).toBeDefined();
    expect(node.checkHost('n1.example.com')).toBeDefined();
    expect(node.checkHost('example.com')).toBeUndefined();
  });

  test('come with a key that only its owner can read', () => {
    expect(statSync(join(certificates.dirOf('n1'), 'tls.key')).mode & 0o777).toBe(0o600);
  });
});

describe('an authority', () => {
  const nowMs = Date.now();
  const node = { node: 'n1', hosts: ['127.0.0.1'] };
  const sideWith = (own: KeyedCertificate, ca: string, chain = ''): Side => ({
    cert: own.certificate + chain,
    key: own.key,
    ca,
  });

  test('is valid for ten years and signs certificates for 825 days, but none that outlives it', async () => {
    const authority = await createAuthority(nowMs);
    const daysOf = ({ certificate }: KeyedCertificate, fromMs: number): number =>
      Math.round((Date.parse(new X509Certificate(certificate).validTo) - fromMs) / DAY_MS);
    expect(daysOf(authority, nowMs)).toBe(3_650);
    expect(daysOf(await createCertificate(authority, node, nowMs), nowMs)).toBe(825);
    expect(daysOf(await createCertificate(authority, node, nowMs + 3_640 * DAY_MS), nowMs)).toBe(3_650);
  });

  test('can be replaced node by node: certificates of both are accepted everywhere', async () => {
    const older = await createAuthority(nowMs);
    const newer = await createAuthority(nowMs);
    const chain = await signAuthority(older, newer, nowMs);
    const before = sideWith(await createCertificate(older, node, nowMs), older.certificate);
    const after = sideWith(await createCertificate(newer, node, nowMs), newer.certificate + older.certificate, chain);
    for (const side of [before, after]) expect(() => checkedCertificate(side, nowMs)).not.toThrow();
    expect(await handshake(before, after)).toBe('ok');
    expect(await handshake(after, before)).toBe('ok');
    expect(await handshake(after, after)).toBe('ok');
    const withoutChain = sideWith(await createCertificate(newer, node, nowMs), after.ca);
    expect(await handshake(withoutChain, before)).toBe('SELF_SIGNED_CERT_IN_CHAIN');
  });
});
