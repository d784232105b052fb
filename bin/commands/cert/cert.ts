/**
 * `logdrive cert`: certificates for nodes and clients, signed by your own CA. All of them are in one
 * folder. No command replaces a file: `cert renew` writes a new folder.
 */
import type { X509Certificate } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';
import { nameProblem } from '../../../src/protocol/index.ts';
import type { Command, Flag, Invocation } from '../../cli/command.ts';
import type { Holder } from './authority.ts';
import {
  type Authorities,
  createCertificates,
  newAuthorities,
  readAuthorities,
  readHolders,
  renewAuthorities,
} from './authority-folder.ts';
import { endMsOf } from './certificate-files.ts';
import { listCertificates, listHolders } from './certificate-list.ts';
import { parseNodes } from './node-hosts.ts';

/** The hosts under which programs on a node's own machine reach it. */
const OWN_MACHINE = ['localhost', '127.0.0.1'];

const OUT_FLAG: Flag = {
  kind: 'text',
  description: 'Directory of the CA. Each certificate gets a subdirectory.',
  placeholder: 'DIR',
  defaultText: 'tls',
};

export const certCreate: Command = {
  flags: { out: OUT_FLAG },
  examples: [
    ['$0 cert create n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3', 'create a CA and certificates for three nodes'],
    ['$0 cert create n4=n4.example,10.0.0.4', 'add a node with a host name and an IP address'],
    ['$0 cert create n1=10.0.0.1,n1.kafka.example', 'also name the host of kafka.advertise, which Kafka clients check'],
    [
      '$0 cert create n1=10.0.0.1,kafka.example n2=10.0.0.2,kafka.example',
      'each names the host of kafka.sharedAdvertise',
    ],
  ],
  run: async (invocation) => {
    const dir = invocation.text('out')!;
    const holders = new Map<string, Holder>();
    for (const { node, hosts } of parseNodes(invocation.list('node'))) {
      holders.set(node, { node, hosts: [...new Set([...hosts, ...OWN_MACHINE])] });
    }
    const existing = readAuthorities(dir);
    const authorities = existing ?? (await newAuthorities(Date.now()));
    await issue(invocation, dir, authorities, holders, existing === undefined);
  },
};

export const certUser: Command = {
  flags: { out: OUT_FLAG },
  examples: [['$0 cert user shop', 'for a proxy that requires client certificates; nodes use tokens']],
  run: async (invocation) => {
    const [dir, user] = [invocation.text('out')!, invocation.argument('name')];
    const problem = nameProblem('user', user);
    if (problem !== undefined) throw new UsageError(`'${user}': ${problem}`);
    await issue(invocation, dir, existingAuthorities(dir), new Map([[`user-${user}`, { user }]]), false);
  },
};

export const certRenew: Command = {
  flags: {
    out: { kind: 'text', description: 'Directory to create for the new certificates.', placeholder: 'DIR' },
    authority: {
      kind: 'switch',
      description: 'Also replace the CA. This is automatic if it would expire before the new certificates.',
    },
  },
  examples: [['$0 cert renew tls --out tls-2028', 'renew the keys and certificates of all nodes and users in tls']],
  run: async (invocation) => {
    const [dir, out, nowMs] = [invocation.argument('dir'), invocation.text('out'), Date.now()];
    if (out === undefined)
      throw new UsageError(`--out is missing: a new folder, because nothing in ${dir} is replaced`);
    const current = existingAuthorities(dir);
    const next = await renewAuthorities(current, nowMs, invocation.isOn('authority'));
    await issue(invocation, out, next, readHolders(dir), true);
    if (next.signing === current.signing) return;
    const [, before] = next.trusted;
    invocation.terminal.info(
      before === undefined
        ? 'The CA was replaced, because the old one has expired: nodes and clients need the new ca.crt.'
        : `The CA was replaced. Until the old one expires on ${dayOf(before)}, nodes and clients accept certificates of ` +
            'both: give them their new folders and ca.crt in any order.',
    );
  },
};

const dayOf = (certificate: X509Certificate): string => new Date(endMsOf(certificate)).toISOString().slice(0, 10);

export const certShow: Command = {
  flags: {},
  examples: [
    ['$0 cert show tls', 'show all certificates of a CA'],
    ['$0 cert show /etc/logdrive/tls/tls.crt', 'show one file'],
  ],
  run: async (invocation) => {
    listCertificates(invocation, invocation.list('path').flatMap(certificateFilesAt));
  },
};

function existingAuthorities(dir: string): Authorities {
  const authorities = readAuthorities(dir);
  if (authorities !== undefined) return authorities;
  throw new UsageError(`${dir} has no CA (ca.crt and ca.key); logdrive cert create makes one`);
}

/** Creates certificates, and the files of the CA if the folder is new. */
async function issue(
  invocation: Invocation,
  dir: string,
  authorities: Authorities,
  holders: ReadonlyMap<string, Holder>,
  isNewFolder: boolean,
): Promise<void> {
  const [{ terminal }, nowMs] = [invocation, Date.now()];
  if (endMsOf(authorities.trusted[0]!) <= nowMs) {
    throw new UsageError(`the CA in ${dir} has expired; logdrive cert renew replaces it`);
  }
  await createCertificates(dir, authorities, holders, nowMs, isNewFolder);
  listHolders(
    invocation,
    [...holders.keys()].map((name) => join(dir, name, 'tls.crt')),
  );
  terminal.info(`Copy each folder to its node or user, and ${join(dir, 'ca.crt')} to all clients.`);
  if (!isNewFolder) return;
  terminal.info(`Keep ${join(dir, 'ca.key')} in a safe place, off the nodes: it signs certificates that they accept.`);
}

/** Returns the file itself or, for a folder, all certificate files that `logdrive cert` creates there. */
function certificateFilesAt(path: string): string[] {
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) return [path];
  const names = readdirSync(path).sort();
  const files = [
    ...names.filter((name) => name.endsWith('.crt')),
    ...names.map((name) => join(name, 'tls.crt')).filter((name) => existsSync(join(path, name))),
  ].map((name) => join(path, name));
  if (files.length === 0) throw new UsageError(`${path} contains no certificates`);
  return files;
}
