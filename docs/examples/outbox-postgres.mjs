/**
 * An outbox for PostgreSQL, with a pool of the npm package `pg`.
 *
 * The first row for a ref is its verdict. A transaction inserts 'commit', and a check inserts 'rollback'. The primary key
 * lets only one of them succeed, so a transaction that outlasts `checkAfterMs` fails instead of losing its records.
 */
export const SCHEMA = `CREATE TABLE IF NOT EXISTS outbox_verdicts (
  ref text PRIMARY KEY, verdict text NOT NULL, decided_at timestamptz NOT NULL DEFAULT now())`;

export function postgresOutbox(client, pool, name, options = {}) {
  /** If the transaction has inserted its row but is still open, this waits for its end. */
  async function check(ref) {
    const { rows } = await pool.query(
      `INSERT INTO outbox_verdicts (ref, verdict) VALUES ($1, 'rollback')
       ON CONFLICT (ref) DO UPDATE SET ref = EXCLUDED.ref RETURNING verdict`,
      [ref],
    );
    return rows[0].verdict;
  }

  const outbox = client.outbox(name, { ...options, check });
  const leaveToCheck = (error) => console.warn(`Outbox ${name} decides later: ${error.message}`);

  /** Runs `work(connection)` in a transaction, and appends the records if and only if that commits. */
  async function transaction(records, work) {
    const prepared = await outbox.prepare(records);
    const connection = await pool.connect();
    // Without a listener, a connection that breaks between two queries would end the process.
    connection.on('error', leaveToCheck);
    let result;
    try {
      // A ROLLBACK in `work` reverts this setting. Unlike SET LOCAL, it survives a COMMIT there.
      await connection.query(`BEGIN; SET logdrive.ref = ${connection.escapeLiteral(prepared.ref)}`);
      result = await work(connection);
      const { rows } = await connection.query(`SELECT current_setting('logdrive.ref', true) AS ref`);
      if (rows[0].ref !== prepared.ref) throw new Error('The transaction was rolled back by its own work.');
      const { rowCount } = await connection.query(
        `INSERT INTO outbox_verdicts (ref, verdict) VALUES ($1, 'commit') ON CONFLICT DO NOTHING`,
        [prepared.ref],
      );
      if (rowCount === 0) throw new Error('The transaction took longer than checkAfterMs and was rolled back.');
      await connection.query('COMMIT');
      connection.off('error', leaveToCheck).release();
    } catch (error) {
      // Closing the connection rolls back. A COMMIT whose response was lost may have succeeded, so the table decides.
      connection.release(true);
      const verdict = await check(prepared.ref).catch(leaveToCheck);
      if (verdict === 'rollback') await prepared.rollback().catch(leaveToCheck);
      if (verdict !== 'commit') throw error;
    }
    await prepared.commit().catch(leaveToCheck);
    return result;
  }

  return { transaction, stop: () => outbox.stop() };
}
