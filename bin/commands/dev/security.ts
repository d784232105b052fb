/**
 * What `logdrive dev --secure` adds to a cluster: certificates for its nodes, and an administrator. Both stay in the
 * folder of the cluster, so that clients can continue after a restart.
 */
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connectToLocalNode } from '../../../src/client/local-node.ts';
import { readAdminFile } from '../../cli/admin-file.ts';
import type { Holder } from '../cert/authority.ts';
import { createCertificates, newAuthorities } from '../cert/authority-folder.ts';

const ADMINISTRATOR = 'admin';

export interface Security {
  /** The value for LOGDRIVE_CA. */
  readonly caFile: string;
  readonly ca: string;
  /** The file that holds an administrator's token. */
  readonly tokenFile: string;
  /** The value of tls.dir for a node. */
  tlsDirOf(nodeId: string): string;
  /** Writes tokenFile, unless it has a valid token. @param dataDir The directory of a running node. */
  createAdministrator(dataDir: string): Promise<void>;
}

export async function prepareSecurity(dir: string, nodeIds: readonly string[]): Promise<Security> {
  const tls = join(dir, 'tls');
  const caFile = join(tls, 'ca.crt');
  if (!existsSync(caFile)) {
    const hosts = ['127.0.0.1', 'localhost'];
    const holders = new Map(nodeIds.map((id): [string, Holder] => [id, { node: id, hosts }]));
    const nowMs = Date.now();
    await createCertificates(tls, await newAuthorities(nowMs), holders, nowMs, true);
  }
  const tokenFile = join(dir, 'admin-token');
  return {
    caFile,
    ca: await readFile(caFile, 'utf8'),
    tokenFile,
    tlsDirOf: (id) => join(tls, id),
    createAdministrator: (dataDir) => createAdministrator(dataDir, tokenFile),
  };
}

async function createAdministrator(dataDir: string, tokenFile: string): Promise<void> {
  const client = await connectToLocalNode(await readAdminFile(dataDir), { clientId: 'logdrive-dev' });
  try {
    const current = existsSync(tokenFile) ? await readFile(tokenFile, 'utf8') : '';
    for await (const { tokens } of client.admin.listUsers()) {
      if (tokens.some(({ id }) => current.startsWith(`ld_${id}_`))) return;
    }
    await client.admin.setUser({ name: ADMINISTRATOR, admin: true });
    const { token } = await client.admin.createToken(ADMINISTRATOR);
    await writeFile(tokenFile, token, { mode: 0o600 });
  } finally {
    await client.close();
  }
}
