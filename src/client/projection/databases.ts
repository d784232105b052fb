/** The databases in which a projection can keep its cursors. The client depends on none of their packages. */
import { SerialQueue } from '../../base/serial-queue.ts';
import { LogError } from '../../protocol/index.ts';
import { checkOptions, integer } from '../connection/options.ts';

/** A database with PostgreSQL's or SQLite's SQL. `T` is its handle for a transaction. */
export interface ProjectionDatabase<T> {
  /** Commits if `work` resolves, and rolls back otherwise. It must reject unless the commit has succeeded. */
  transaction<R>(work: (transaction: T) => Promise<R>): Promise<R>;
  /** Runs a statement without parameters, and returns its rows. */
  query(transaction: T, sql: string): Promise<readonly object[]> | readonly object[];
}

/** The part of a client of the package `pg` that a projection uses. */
export interface PostgresClient {
  query(sql: string): Promise<{ readonly rows: readonly object[]; readonly command: string }>;
  on(event: 'error', listener: () => void): unknown;
  off(event: 'error', listener: () => void): unknown;
  release(isBroken?: boolean): void;
}

/** A pool of the package `pg`. Both overloads are listed, because TypeScript infers from the last one otherwise. */
export interface PostgresPool<C> {
  readonly totalCount: number;
  connect(): Promise<C>;
  connect(callback: never): unknown;
}

export interface PostgresOptions {
  /** The time limit of a transaction in ms, after which it is rolled back and tried again. Default: 30000. */
  readonly timeoutMs?: number | undefined;
}

/** The part of a connection of `node:sqlite` that a projection uses. */
export interface SqliteConnection {
  readonly isTransaction?: boolean;
  exec(sql: string): unknown;
  prepare(sql: string): { all(): readonly unknown[] };
}

const TIMEOUT_MS_DEFAULT = 30_000;
const TIMEOUT_MS_MAX = 86_400_000;

/** Keeps a projection in PostgreSQL, through a pool of the package `pg`. */
export function postgres<C extends PostgresClient>(
  pool: PostgresPool<C>,
  options: PostgresOptions = {},
): ProjectionDatabase<C> {
  if (typeof pool?.connect !== 'function' || typeof pool.totalCount !== 'number') {
    throw new LogError('INVALID', 'postgres() needs a Pool of the package pg. A single Client cannot reconnect.');
  }
  checkOptions('postgres()', options, { timeoutMs: true });
  const timeoutMs = integer('timeoutMs', options.timeoutMs ?? TIMEOUT_MS_DEFAULT, 1, TIMEOUT_MS_MAX);
  return {
    query: async (client, sql) => (await client.query(sql)).rows,
    async transaction(work) {
      const { promise: late, reject } = Promise.withResolvers<never>();
      const timer = setTimeout(() => reject(tooSlow(timeoutMs)), timeoutMs);
      try {
        return await inTransaction(await connect(pool, late), work, late, timeoutMs);
      } finally {
        clearTimeout(timer);
      }
    },
  };
}

async function connect<C extends PostgresClient>(pool: PostgresPool<C>, late: Promise<never>): Promise<C> {
  const connecting = pool.connect();
  try {
    return await Promise.race([connecting, late]);
  } catch (error) {
    connecting.then((client) => client.release(), ignore);
    throw error;
  }
}

async function inTransaction<C extends PostgresClient, R>(
  client: C,
  work: (client: C) => Promise<R>,
  late: Promise<never>,
  timeoutMs: number,
): Promise<R> {
  const run = async (): Promise<R> => {
    // The server ends the transaction of a process that hangs or is cut off, whose locks would stop its successor.
    await client.query(`BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${timeoutMs}`);
    const result = await work(client);
    // After an error that the handler has caught, COMMIT rolls back without failing.
    if ((await client.query('COMMIT')).command === 'COMMIT') return result;
    throw new Error('PostgreSQL rolled the transaction back, because a statement had failed. Use a savepoint.');
  };
  // A lost connection also fails the next statement. Without a listener, it would end the process.
  client.on('error', ignore);
  try {
    const result = await Promise.race([run(), late]);
    client.off('error', ignore);
    client.release();
    return result;
  } catch (error) {
    // Closing the connection rolls back, and fails the statements that the handler still sends.
    client.release(true);
    throw error;
  }
}

function tooSlow(timeoutMs: number): LogError {
  const what = `A transaction in PostgreSQL took over ${timeoutMs} ms.`;
  return new LogError('TIMEOUT', `${what} If the database works, lower maxRecords, or raise timeoutMs of postgres().`);
}

function ignore(): void {}

/** The transactions of all projections on one connection take turns. */
const TURNS = new WeakMap<SqliteConnection, SerialQueue>();

/**
 * Keeps a projection in SQLite, through a connection of `node:sqlite`. Give the application's own writes another
 * connection, because they would become part of the projection's transactions.
 */
export function sqlite<D extends SqliteConnection>(db: D): ProjectionDatabase<D> {
  if (typeof db?.exec !== 'function' || typeof db.prepare !== 'function') {
    throw new LogError('INVALID', 'sqlite() needs a DatabaseSync of node:sqlite.');
  }
  const turns = TURNS.get(db) ?? new SerialQueue();
  TURNS.set(db, turns);
  return {
    query: (_, sql) => db.prepare(sql).all() as readonly object[],
    transaction: (work) =>
      turns.run(async () => {
        db.exec('BEGIN IMMEDIATE');
        try {
          const result = await work(db);
          db.exec('COMMIT');
          return result;
        } catch (error) {
          // Some errors, such as a full disk, end the transaction themselves.
          if (db.isTransaction !== false) db.exec('ROLLBACK');
          throw error;
        }
      }),
  };
}
