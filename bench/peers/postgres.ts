/** One PostgreSQL server with its default settings: it flushes each commit, and is not replicated. */
import { existsSync, readdirSync } from 'node:fs';
import { chmod, chown } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { ProcessGroup } from '../process-group.ts';
import { sampleFamily } from '../process-use.ts';
import type { BenchContext } from '../scenario.ts';
import type { Environment, StartedServer } from './peer.ts';
import { onPath } from './peers-dir.ts';
import { startServers, versionOf } from './servers.ts';

export const POSTGRES_USER = 'bench';

const READY_MS_MAX = 30_000;
/** Debian keeps the server's programs out of PATH. */
const DEBIAN_HOME = '/usr/lib/postgresql';
const NOBODY = 65_534;

function findInitdb(): string | undefined {
  const versions = existsSync(DEBIAN_HOME) ? readdirSync(DEBIAN_HOME).sort((a, b) => Number(b) - Number(a)) : [];
  return onPath('initdb') ?? onPath('initdb', versions.map((each) => join(DEBIAN_HOME, each, 'bin')).join(delimiter));
}

export function missingPostgres(): string[] {
  return findInitdb() === undefined ? ['initdb and postgres on PATH (such as Debian postgresql)'] : [];
}

export async function startPostgres(context: BenchContext, dir: string, env: Environment = {}): Promise<StartedServer> {
  const initdb = findInitdb()!;
  const program = join(dirname(initdb), 'postgres');
  // PostgreSQL refuses to run as root.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) {
    await chmod(context.dir, 0o711);
    await chown(dir, NOBODY, NOBODY);
  }
  const common = { cwd: dir, ...(isRoot && { user: NOBODY }) };
  const data = join(dir, 'data');
  const args = ['-D', data, '-U', POSTGRES_USER, '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync'];
  await new ProcessGroup(context.cleanup, { ...common, name: 'initdb', program: initdb, args }).output();
  const [port] = (await freePorts(1)) as [number];
  const server = new ProcessGroup(context.cleanup, {
    ...{ ...common, name: 'postgres', program, env: { ...env, LC_ALL: 'C' } },
    args: ['-D', data, '-h', '127.0.0.1', '-p', String(port), '-k', ''],
    // An immediate shutdown. SIGKILL would miss the backends, which leave the group, and leak shared memory.
    killSignal: 'SIGQUIT',
  });
  const isReady = () => async (): Promise<boolean> => server.log.includes('ready to accept connections');
  await startServers(context, [server], { isReady, timeoutMs: READY_MS_MAX });
  return {
    label: `PostgreSQL ${await versionOf(context, program)}, one server, default settings: flushed, not replicated`,
    settings: { port },
    look: async () => [{ name: server.name, sample: await sampleFamily(server.pid!) }],
  };
}
