/**
 * An outbox for PostgreSQL, with a pool of the npm package `pg`.
 *
 * The first row for a ref is its verdict. A transaction inserts 'commit' before its work, and a check inserts 'rollback'.
 * The primary key lets only one of them succeed. So whichever COMMIT stores the work also stores the verdict, and no
 * transaction commits after a check has answered 'rollback'.
 */
export const SCHEMA = `CREATE TABLE IF NOT EXISTS outbox_verdicts (
  ref text PRIMARY KEY, verdict text NOT NULL, decided_at timestamptz NOT NULL DEFAULT now())`;

const ROLLED_BACK = 'The transaction was rolled back by its own work.';

/**
 * After a ROLLBACK, further statements would commit without the verdict. Returns a function that ends the watch.
 * A read-only session would stop them too, but PgBouncer would pass that setting on to its other clients.
 */
function closeAfterRollback(connection) {
  const wire = connection.connection;
  const onCommand = ({ text }) => text === 'COMMIT' && unwatch();
  const onReady = ({ status }) => {
    const isInTransaction = status !== 'I';
    if (isInTransaction) return;
    wire.stream.destroy();
    connection.query = () => Promise.reject(new Error(ROLLED_BACK));
  };
  const unwatch = () => wire.off('commandComplete', onCommand).off('readyForQuery', onReady);
  wire.on('commandComplete', onCommand).prependListener('readyForQuery', onReady);
  return unwatch;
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
      const unwatch = closeAfterRollback(connection);
      result = await work(connection);
      const { rows } = await connection.query('SELECT verdict FROM outbox_verdicts WHERE ref = $1', [ref]);
      if (rows[0]?.verdict !== 'commit') throw new Error(ROLLED_BACK);
      unwatch();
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

  const outbox = client.outbox(name, { ...options, check });
  return {
    /** Runs `work(connection)` in a transaction, and appends the records if and only if that commits. */
    transaction: (records, work) => outbox.transaction(records, (ref) => inTransaction(ref, work)),
    stop: () => outbox.stop(),
  };
}
