/**
 * Certificates for servers and clients of tests, in a temporary folder: one authority, and for each node a folder as
 * `tls.dir` expects it.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createAuthority, createCertificate, type Validity } from '../../bin/commands/cert/authority.ts';
import { createFiles } from '../../bin/commands/cert/new-files.ts';

const DAY_MS = 86_400_000;

export interface SpecialCertificate {
  /** Default: valid since yesterday, for a month. */
  readonly validity?: 'expired' | 'not yet valid';
  /** Signed by an authority that is not in ca.crt. */
  readonly isForeign?: boolean;
}

export interface TestCertificates extends AsyncDisposable {
  /** The certificate of the authority, as PEM text. */
  readonly ca: string;
  /** The same in a file. */
  readonly caFile: string;
  /** The folder with tls.crt, tls.key and ca.crt of a node or a user. */
  dirOf(name: string): string;
  /** Creates the folder of one more node. Its certificate is valid for these hosts alone. @returns its path. */
  addNode(name: string, hosts: readonly string[], special?: SpecialCertificate): Promise<string>;
  /** Creates the folder of a user, whose certificate identifies a client. @returns its path. */
  addUser(name: string, special?: SpecialCertificate): Promise<string>;
}

/** @param hosts The host of each node, by node id. */
export async function testCertificates(hosts: Readonly<Record<string, string>>): Promise<TestCertificates> {
  const nowMs = Date.now();
  const root = await mkdtemp(join(tmpdir(), 'logdrive-certificates-'));
  // Older than every certificate, so that an expired one was valid once.
  const authority = await createAuthority(nowMs - 10 * DAY_MS);
  const foreign = await createAuthority(nowMs - 10 * DAY_MS);
  const caFile = join(root, 'ca.crt');
  const dirOf = (name: string): string => join(root, name);
  const add = async (
    name: string,
    holder: Parameters<typeof createCertificate>[1],
    { validity, isForeign = false }: SpecialCertificate = {},
  ): Promise<string> => {
    const issuer = isForeign ? foreign : authority;
    const own = await createCertificate(issuer, holder, nowMs, validityOf(validity, nowMs));
    const [dir, ca] = [dirOf(name), authority.certificate];
    await createFiles({ [`${dir}/tls.crt`]: own.certificate, [`${dir}/tls.key`]: own.key, [`${dir}/ca.crt`]: ca });
    return dir;
  };
  await createFiles({ [caFile]: authority.certificate });
  for (const [id, host] of Object.entries(hosts)) await add(id, { node: id, hosts: [host] });
  return {
    ca: authority.certificate,
    caFile,
    dirOf,
    addNode: (name, its, special) => add(name, { node: name, hosts: its }, special),
    addUser: (name, special) => add(name, { user: name }, special),
    [Symbol.asyncDispose]: () => rm(root, { recursive: true, force: true }),
  };
}

function validityOf(special: SpecialCertificate['validity'], nowMs: number): Validity {
  const [from, until] = special === 'expired' ? [-2, -1] : special === 'not yet valid' ? [1, 30] : [-1, 30];
  return { fromMs: nowMs + from * DAY_MS, untilMs: nowMs + until * DAY_MS };
}
