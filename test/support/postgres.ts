/** A real PostgreSQL server in a temporary folder, which listens on a Unix socket there. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { eventually } from './eventually.ts';

/** The parts of the package `pg` that tests use. */
export interface Connection {
  query(text: string, values?: readonly unknown[]): Promise<{ readonly rows: readonly Record<string, unknown>[] }>;
}

export interface Pool extends Connection {
  connect(): Promise<Connection & { release(): void }>;
  on(event: 'error', listener: () => void): void;
  end(): Promise<void>;
}

export interface Postgres extends AsyncDisposable {
  readonly pool: Pool;
  /** The settings with which another process creates a pool. */
  readonly settings: object;
  /** The same settings as environment variables. */
  readonly env: Readonly<Record<string, string>>;
}

/** Debian keeps the server's programs out of PATH. */
const DEBIAN_HOME = '/usr/lib/postgresql';
const PROGRAMS = [
  ...(existsSync(DEBIAN_HOME) ? readdirSync(DEBIAN_HOME).map((version) => join(DEBIAN_HOME, version, 'bin')) : []),
  ...(process.env.PATH ?? '').split(delimiter),
].find((folder) => ['initdb', 'postgres'].every((program) => existsSync(join(folder, program))));
const NOBODY = 65_534;

export const HAS_POSTGRES: boolean = PROGRAMS !== undefined;

/** With `replicationPort`, it also listens on that port of 127.0.0.1, and allows logical replication. */
export async function startPostgres(replicationPort?: number): Promise<Postgres> {
  // TMPDIR may be closed to the server's user, or too long for the path of a socket.
  const folder = mkdtempSync('/tmp/logdrive-pg-');
  // PostgreSQL refuses to run as root.
  const isRoot = process.getuid?.() === 0;
  if (isRoot) chownSync(folder, NOBODY, NOBODY);
  const options = { cwd: folder, env: { LC_ALL: 'C' }, ...(isRoot && { uid: NOBODY, gid: NOBODY }) };
  const data = join(folder, 'data');
  await promisify(execFile)(join(PROGRAMS!, 'initdb'), ['-D', data, '-U', 'test', '-A', 'trust', '--no-sync'], options);
  const port = replicationPort ?? 5432;
  const network = replicationPort === undefined ? ['-h', ''] : ['-h', '127.0.0.1', '-c', 'wal_level=logical'];
  const flags = ['-D', data, '-k', folder, '-p', `${port}`, ...network, '-F', '-c', 'shared_buffers=8MB'];
  const server = spawn(join(PROGRAMS!, 'postgres'), flags, { ...options, stdio: 'ignore' });
  const ended = once(server, 'exit');
  const pg = createRequire(import.meta.url)('pg') as { Pool: new (settings: object) => Pool };
  const settings = { host: folder, port, user: 'test', database: 'postgres', ssl: false };
  const pool = new pg.Pool(settings);
  // The server's shutdown may reach a connection that is still closing.
  pool.on('error', () => undefined);
  const stop = async (): Promise<void> => {
    server.kill('SIGINT');
    await ended;
    rmSync(folder, { recursive: true, force: true });
  };
  try {
    await eventually(() => pool.query('SELECT 1'), { what: 'PostgreSQL', timeoutMs: 60_000 });
  } catch (error) {
    await stop();
    throw error;
  }
  const env = { PGHOST: folder, PGPORT: `${port}`, PGUSER: 'test', PGDATABASE: 'postgres', PGSSLMODE: 'disable' };
  return { pool, settings, env, [Symbol.asyncDispose]: () => pool.end().finally(stop) };
}

/** Holds back all writes to a table while `work` runs. `blocked` waits until this many statements are held back. */
export async function whileLocked(
  pool: Pool,
  table: string,
  work: (blocked: (count: number) => Promise<unknown>) => Promise<void>,
): Promise<void> {
  const waiting = async (): Promise<number> =>
    (await pool.query('SELECT FROM pg_locks WHERE relation = $1::regclass AND NOT granted', [table])).rows.length;
  const connection = await pool.connect();
  try {
    await connection.query(`BEGIN; LOCK TABLE ${table} IN EXCLUSIVE MODE`);
    await work((count) => eventually(async () => (await waiting()) >= count, { what: `${count} writes to ${table}` }));
  } finally {
    await connection.query('ROLLBACK');
    connection.release();
  }
}
