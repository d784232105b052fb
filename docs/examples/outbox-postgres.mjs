/**
 * An outbox for PostgreSQL, with a pool of the npm package `pg`, version 8.12 or later.
 *
 * The first row for a ref is its verdict. A transaction inserts 'commit' before its work, and a check inserts 'rollback'.
 * The primary key lets only one of them succeed. So whichever COMMIT stores the work also stores the verdict, and no
 * transaction commits after a check has answered 'rollback'.
 */
export const SCHEMA = `CREATE TABLE IF NOT EXISTS outbox_verdicts (
  ref text PRIMARY KEY, verdict text NOT NULL, decided_at timestamptz NOT NULL DEFAULT now())`;

const ROLLED_BACK = 'The transaction was rolled back by its own work.';
const ENDED = 'The transaction has ended, so await each query inside its work.';
const IN_FAILED_TRANSACTION = '25P02';

/**
 * After a ROLLBACK, further statements would commit without the verdict. So the work gets a `query()` that sends one
 * statement at a time, and that checks the verdict before it continues after a rollback or an error.
 */
function guarded(connection, ref) {
  let isSuspect = false;
  let last = Promise.resolve();
  async function expectVerdict() {
    const { rows } = await connection.query('SELECT verdict FROM outbox_verdicts WHERE ref = $1', [ref]);
    if (rows[0]?.verdict !== 'commit') throw new Error(ROLLED_BACK);
  }
  async function send(query, values) {
    // A transaction that has failed accepts nothing but a rollback.
    const unlessFailed = (error) => error.code === IN_FAILED_TRANSACTION || Promise.reject(error);
    if (isSuspect) await expectVerdict().catch(unlessFailed);
    isSuspect = true;
    // In the extended mode, PostgreSQL refuses a string with several statements.
    const config = { ...(typeof query === 'string' ? { text: query } : query), queryMode: 'extended' };
    const result = await connection.query(config, values);
    isSuspect = result.command === 'ROLLBACK';
    return result;
  }
  function inOrder(run) {
    const result = last.then(run);
    last = result.catch(() => undefined);
    return result;
  }
  let isEnded = false;
  return {
    db: { query: (query, values) => (isEnded ? Promise.reject(new Error(ENDED)) : inOrder(() => send(query, values))) },
    /** Refuses further queries, waits for the others, and checks the verdict. */
    end() {
      isEnded = true;
      return inOrder(expectVerdict);
    },
  };
}

export function postgresOutbox(client, pool, name, options = {}) {
  /** Waits for the end of an open transaction. After five seconds it fails and frees its connection, and is retried. */
  async function check(ref) {
    const { rows } = await pool.query(
      `INSERT INTO outbox_verdicts (ref, verdict) SELECT $1, 'rollback' FROM set_config('lock_timeout', '5s', true)
       ON CONFLICT (ref) DO UPDATE SET ref = EXCLUDED.ref RETURNING verdict`,
      [ref],
    );
    return rows[0].verdict;
  }

  async function inTransaction(ref, work) {
    const connection = await pool.connect();
    // Without a listener, a connection that breaks between two queries would end the process. The next query fails.
    const ignore = () => undefined;
    connection.on('error', ignore);
    let isCommitting = false;
    let result;
    try {
      await connection.query('BEGIN');
      const { rowCount } = await connection.query(
        `INSERT INTO outbox_verdicts (ref, verdict) VALUES ($1, 'commit') ON CONFLICT DO NOTHING`,
        [ref],
      );
      if (rowCount === 0) throw new Error('The transaction waited longer than checkAfterMs for its connection.');
      const { db, end } = guarded(connection, ref);
      result = await work(db);
      await end();
      isCommitting = true;
      await connection.query('COMMIT');
      connection.off('error', ignore).release();
    } catch (error) {
      // Closing the connection rolls back. A COMMIT whose response was lost may have succeeded, so the table decides.
      connection.release(true);
      if (!isCommitting || (await check(ref)) !== 'commit') throw error;
    }
    return result;
  }

  const outbox = client.outbox(name, { ...options, check, checkStoresRollback: true });
  return {
    /** Runs `work(db)` in a transaction, and appends the records if and only if that commits. */
    transaction: (records, work) => outbox.transaction(records, (ref) => inTransaction(ref, work)),
    stop: () => outbox.stop(),
  };
}
