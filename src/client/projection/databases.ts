/** The databases in which a projection can keep its cursors. The client depends on none of their packages. */
import { SerialQueue } from '../../base/serial-queue.ts';
import { LogError } from '../../protocol/index.ts';
import { onAbort } from '../connection/on-abort.ts';
import { isPromise } from '../records/schema.ts';
import { fatalError } from './fatal-error.ts';

/** A database with PostgreSQL's or SQLite's SQL. `T` is its handle for a transaction. */
export interface ProjectionDatabase<T> {
  /**
   * Commits if `work` resolves, and rolls back otherwise. It must reject unless the commit has succeeded. Once `work`
   * has rejected, every further statement on `T` must fail, as on a closed connection. A handler's other callbacks can
   * still be running, and a statement after the ROLLBACK would commit by itself.
   */
  transaction<R>(work: (transaction: T) => Promise<R>, limit?: TransactionLimit): Promise<R>;
  /** Runs a statement without parameters, and returns its rows. */
  query(transaction: T, sql: string): Promise<readonly object[]> | readonly object[];
  /** Undoes a handler's change of the search path or role, so that the transaction can reach the table of cursors. */
  restoreSettings?(transaction: T): unknown;
  /** Set by sqlite(). The `work` of a projection then returns its result without a promise. */
  readonly isSynchronous?: boolean;
}

/** When the projection stops waiting for a transaction. A later commit does no harm. */
export interface TransactionLimit {
  readonly timeoutMs: number;
  /** Aborts after `timeoutMs`. The database should then free the transaction's connection and locks. */
  readonly signal: AbortSignal;
  /** Whether the transaction only reads, and needs no write lock. */
  readonly isReadOnly?: boolean;
}

/** The part of a client of the package `pg` that a projection uses. */
export interface PostgresClient {
  query(sql: string): Promise<{ readonly rows: readonly object[]; readonly command: string }>;
  on(event: 'error' | 'notice', listener: (message: { readonly code?: string | undefined }) => void): unknown;
  off(event: 'error' | 'notice', listener: (message: { readonly code?: string | undefined }) => void): unknown;
  release(isBroken?: boolean): void;
}

/** A pool of the package `pg`. Both overloads are listed, because TypeScript infers from the last one otherwise. */
export interface PostgresPool<C> {
  connect(): Promise<C>;
  connect(callback: never): unknown;
}

/** The part of a connection of `node:sqlite` or better-sqlite3 that a projection uses. */
export interface SqliteConnection {
  readonly isTransaction?: boolean;
  readonly inTransaction?: boolean;
  exec(sql: string): unknown;
  prepare(sql: string): {
    readonly reader?: boolean;
    setReturnArrays?(isEnabled: boolean): unknown;
    all(): readonly unknown[];
  };
}

/** PostgreSQL's warning about a BEGIN inside a transaction. */
const NESTED_BEGIN = '25001';

/** Keeps a projection in PostgreSQL, through a pool of the package `pg`. */
export function postgres<C extends PostgresClient>(pool: PostgresPool<C>): ProjectionDatabase<C> {
  if (typeof pool?.connect !== 'function' || 'connectionParameters' in pool) {
    throw new LogError('INVALID', 'postgres() needs a Pool of the package pg. A single Client cannot reconnect.');
  }
  /** Sets the search path and role of the first connection. Handlers and other users of the pool may change theirs. */
  let restore: string | undefined;
  async function begin(client: C, timeoutMs: number): Promise<void> {
    restore ??= await statementThatRestores(client);
    // The server must end the transaction of a process that hangs or is cut off, whose locks would stop its successor.
    // It also does not notice a closed connection while a statement waits for a lock.
    await client.query(`BEGIN;
      SET LOCAL idle_in_transaction_session_timeout = ${timeoutMs};
      SET LOCAL statement_timeout = ${timeoutMs};
      SET LOCAL client_min_messages = warning;
      ${restore}`);
  }
  return {
    query: async (client, sql) => (await client.query(sql)).rows,
    restoreSettings: (client) => restore && client.query(restore),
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
      let refusal: LogError | undefined;
      // The COMMIT that follows a handler's BEGIN would commit a part of the batch.
      const onNotice = ({ code }: { readonly code?: string | undefined }): void => {
        if (code !== NESTED_BEGIN) return;
        const remedy = 'Use a savepoint: docs/databases.md#nested-transactions.';
        refusal = fatalError(`The handler or setup of a projection must not begin a transaction. ${remedy}`);
        close();
      };
      client.on('notice', onNotice);
      const stopWatching = limit && onAbort(limit.signal, close);
      try {
        limit?.signal.throwIfAborted();
        await (limit ? begin(client, limit.timeoutMs) : client.query('BEGIN'));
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
        throw refusal ?? error;
      } finally {
        client.off('notice', onNotice);
        stopWatching?.();
      }
    },
  };
}

async function statementThatRestores(client: PostgresClient): Promise<string> {
  const { rows } = await client.query("SELECT current_setting('search_path') AS path, current_setting('role') AS role");
  const { path, role } = rows[0] as { path: string; role: string };
  return `SELECT set_config('search_path', ${literal(path)}, true), set_config('role', ${literal(role)}, true)`;
}

function ignore(): void {}

export function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}

/** The transactions of all projections on one connection take turns. */
const TURNS = new WeakMap<SqliteConnection, SerialQueue>();

/** Keeps a projection in SQLite, through `node:sqlite` or better-sqlite3. Its handler and setup must be synchronous. */
export function sqlite<D extends SqliteConnection>(db: D): ProjectionDatabase<D> {
  if (typeof db?.exec !== 'function' || typeof db.prepare !== 'function') {
    throw new LogError('INVALID', 'sqlite() needs a DatabaseSync of node:sqlite, or a Database of better-sqlite3.');
  }
  const turns = TURNS.get(db) ?? new SerialQueue();
  TURNS.set(db, turns);
  return {
    isSynchronous: true,
    query(_, sql) {
      const statement = db.prepare(sql);
      statement.setReturnArrays?.(false);
      if (statement.reader !== false) return statement.all() as readonly object[];
      db.exec(sql);
      return [];
    },
    transaction: (work, limit) =>
      turns.run(async () => {
        limit?.signal.throwIfAborted();
        db.exec(limit?.isReadOnly === true ? 'BEGIN' : 'BEGIN IMMEDIATE');
        try {
          const returned = work(db);
          // An await would let other code run while this thread holds the write lock.
          const result = isPromise(returned) ? await returned : returned;
          db.exec('COMMIT');
          return result;
        } catch (error) {
          // Some errors, such as a full disk, end the transaction themselves.
          if ((db.isTransaction ?? db.inTransaction) !== false) db.exec('ROLLBACK');
          throw error;
        }
      }),
  };
}
