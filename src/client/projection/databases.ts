/** The databases in which a projection can keep its cursors. The client depends on none of their packages. */
import type { Timers } from '../../base/env.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { withDeadline } from '../../base/waits.ts';
import { LogError } from '../../protocol/index.ts';
import { onAbort } from '../connection/on-abort.ts';

/** A database with PostgreSQL's or SQLite's SQL. `T` is its handle for a transaction. */
export interface ProjectionDatabase<T> {
  /** Commits if `work` resolves, and rolls back otherwise. It must reject unless the commit has succeeded. */
  transaction<R>(work: (transaction: T) => Promise<R>, limit?: TransactionLimit): Promise<R>;
  /** Runs a statement without parameters, and returns its rows. */
  query(transaction: T, sql: string): Promise<readonly object[]> | readonly object[];
}

/** When the projection stops waiting for a transaction. A later commit does no harm. */
export interface TransactionLimit {
  readonly timeoutMs: number;
  /** Aborts after `timeoutMs`. The database should then free the transaction's connection and locks. */
  readonly signal: AbortSignal;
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
  connect(): Promise<C>;
  connect(callback: never): unknown;
}

/** The part of a connection of `node:sqlite` that a projection uses. */
export interface SqliteConnection {
  readonly isTransaction?: boolean;
  exec(sql: string): unknown;
  prepare(sql: string): { all(): readonly unknown[] };
}

/** Keeps a projection in PostgreSQL, through a pool of the package `pg`. */
export function postgres<C extends PostgresClient>(pool: PostgresPool<C>): ProjectionDatabase<C> {
  if (typeof pool?.connect !== 'function' || 'connectionParameters' in pool) {
    throw new LogError('INVALID', 'postgres() needs a Pool of the package pg. A single Client cannot reconnect.');
  }
  return {
    query: async (client, sql) => (await client.query(sql)).rows,
    async transaction(work, limit) {
      const client = await pool.connect();
      // A lost connection also fails the next statement. Without a listener, it would end the process.
      client.on('error', ignore);
      let isReleased = false;
      // Closing the connection rolls back, and fails the statements that the handler still sends.
      const close = (): void => {
        if (!isReleased) client.release(true);
        isReleased = true;
      };
      const stopWatching = limit && onAbort(limit.signal, close);
      try {
        limit?.signal.throwIfAborted();
        // The server ends the transaction of a process that hangs or is cut off, whose locks would stop its successor.
        await client.query(
          limit ? `BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${limit.timeoutMs}` : 'BEGIN',
        );
        const result = await work(client);
        // After an error that the handler has caught, COMMIT rolls back without failing.
        if ((await client.query('COMMIT')).command !== 'COMMIT') {
          throw new Error('PostgreSQL rolled the transaction back, because a statement had failed. Use a savepoint.');
        }
        limit?.signal.throwIfAborted();
        client.off('error', ignore);
        client.release();
        return result;
      } catch (error) {
        close();
        throw error;
      } finally {
        stopWatching?.();
      }
    },
  };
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
    transaction: (work, limit) =>
      turns.run(async () => {
        limit?.signal.throwIfAborted();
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

/** Gives each transaction a time limit, because a database whose host hangs may never answer. */
export function withTimeLimit<T>(
  database: ProjectionDatabase<T>,
  timers: Timers,
  timeoutMs: number,
): ProjectionDatabase<T> {
  return {
    query: (transaction, sql) => database.query(transaction, sql),
    transaction(work) {
      const late = new AbortController();
      return withDeadline(timers, timeoutMs, database.transaction(work, { timeoutMs, signal: late.signal }), () => {
        const remedy = 'If the database works, lower maxRecords or raise timeoutMs.';
        late.abort(new LogError('TIMEOUT', `A transaction of the projection took over ${timeoutMs} ms. ${remedy}`));
        return late.signal.reason;
      });
    },
  };
}
