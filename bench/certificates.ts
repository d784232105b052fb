/** Certificates for the nodes of a bench, which all run on this machine and share one. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { newAuthorities, createCertificates as writeCertificates } from '../bin/commands/cert/authority-folder.ts';

export interface BenchCertificates {
  /** The CA certificate, as PEM text. */
  readonly ca: string;
  readonly flags: readonly string[];
}

export async function createCertificates(dir: string): Promise<BenchCertificates> {
  const nowMs = Date.now();
  const holders = new Map([['nodes', { node: 'nodes', hosts: ['127.0.0.1'] }]]);
  await writeCertificates(dir, await newAuthorities(nowMs), holders, nowMs, true);
  return {
    ca: await readFile(join(dir, 'ca.crt'), 'utf8'),
    flags: ['--tls-dir', join(dir, 'nodes'), '--tls-plaintext', 'yes', '--auth-anonymous', 'yes'],
  };
}
