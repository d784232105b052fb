/**
 * Jobs that commit with a PostgreSQL transaction. `addJob()` inserts a row, and `relayJobs()` moves committed rows to
 * their queue.
 *
 * A relay leases a row, enqueues its job under the row's name, and only then deletes the row. If the relay dies in
 * between, the lease expires and the row is sent again. That adds no second job, because the name stays taken for
 * `keepNameMs` after the job has ended. The lease also stores how long such a repeat is safe. After that time, the row
 * is set aside instead.
 *
 * Relays keep no position in the table, so transactions may commit in any order.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { LogError, type NewJob, type WorkQueue } from 'logdrive/client';

export const SCHEMA = `
  CREATE TABLE IF NOT EXISTS relayed_jobs (
    name uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    queue text NOT NULL,
    job json NOT NULL,
    due_at timestamptz DEFAULT now(),   -- when a relay may lease the row; NULL if it was set aside
    sends integer NOT NULL DEFAULT 0,   -- how many attempts may have enqueued the job
    safe_until timestamptz,             -- until when the name makes another attempt harmless
    error text);
  CREATE INDEX IF NOT EXISTS relayed_jobs_due ON relayed_jobs (queue, due_at)`;

/** A pool or a connection of the npm package `pg`. */
export interface Database {
  query(text: string, values: unknown[]): Promise<{ readonly rows: readonly unknown[] }>;
}

/** The relay chooses the job's name. `at` is in ms since the epoch. */
export interface RelayedJob<V>
  extends Pick<NewJob<V, string>, 'value' | 'key' | 'priority' | 'maxDeliveries' | 'backoffMs'> {
  readonly at?: number;
  readonly name?: never;
  readonly replace?: never;
}

export interface RelayOptions {
  /** Aborting it ends the relay after its current batch. */
  readonly signal: AbortSignal;
  /** Called for each failure. The relay continues. */
  readonly onError: (error: unknown) => void;
  /** Default: two days. A row is repeated only in the first half of this time, which leaves room for slow requests. */
  readonly keepNameMs?: number;
  /** How long the rows of a dead relay wait for another one. Default: one minute. */
  readonly leaseMs?: number;
  /** The pause after an empty poll or a failure. Default: 200. */
  readonly pollMs?: number;
}

interface Row<V> {
  readonly name: string;
  readonly job: RelayedJob<V>;
  readonly is_safe: boolean;
}

const BATCH_ROWS = 100;

const LEASE = `
  WITH due AS (
    SELECT name FROM relayed_jobs WHERE queue = $1 AND due_at <= now()
    ORDER BY due_at LIMIT ${BATCH_ROWS} FOR UPDATE SKIP LOCKED)
  UPDATE relayed_jobs SET
    due_at = now() + $2 * interval '1 ms',
    safe_until = least(CASE WHEN sends > 0 THEN safe_until END, now() + $3 * interval '1 ms'),
    sends = sends + 1
  FROM due WHERE relayed_jobs.name = due.name
  RETURNING due.name, job, safe_until > now() AS is_safe`;

const RECORD_FAILURE = `
  UPDATE relayed_jobs SET error = $2, sends = sends - $3, due_at = CASE WHEN $4 THEN now() END WHERE name = $1`;

/**
 * Adds a job in the open transaction of `connection`. It does not contact the cluster.
 * @returns the name that the job will have.
 */
export async function addJob<V>(connection: Database, queue: string, job: RelayedJob<V>): Promise<string> {
  const insert = 'INSERT INTO relayed_jobs (queue, job) VALUES ($1, $2) RETURNING name';
  const { rows } = await connection.query(insert, [queue, JSON.stringify(job)]);
  return (rows[0] as { name: string }).name;
}

/** Moves the rows of one queue until `signal` aborts. Any number of relays may run at once. */
export async function relayJobs<V>(pool: Database, queue: WorkQueue<V, string>, options: RelayOptions): Promise<void> {
  const { signal, onError, keepNameMs = 2 * 86_400_000, leaseMs = 60_000, pollMs = 200 } = options;

  async function move({ name, job, is_safe }: Row<V>): Promise<void> {
    try {
      if (!is_safe) throw new Error('The job may have run already, and its name may be free again.');
      await queue.enqueue({ ...job, name, keepNameMs });
    } catch (cause) {
      const { code, outcome } = LogError.is(cause) ? cause : { code: undefined, outcome: 'unknown' };
      const isRetried = is_safe && code !== 'INVALID' && code !== 'TOO_LARGE';
      await pool.query(RECORD_FAILURE, [name, String(cause), outcome === 'none' ? 1 : 0, isRetried]);
      throw new Error(`The job ${name} ${isRetried ? 'will be sent again' : 'was set aside'}.`, { cause });
    }
    await pool.query('DELETE FROM relayed_jobs WHERE name = $1', [name]);
  }

  /** Returns whether any row has reached the queue. */
  async function moveBatch(): Promise<boolean> {
    const leaseEndMs = Date.now() + leaseMs;
    const { rows } = await pool.query(LEASE, [queue.name, leaseMs, keepNameMs / 2]);
    // While this process was frozen, another relay may have moved the rows, and their names may have expired.
    if (Date.now() > leaseEndMs) return false;
    // Each row has its own call, so that an invalid job fails alone.
    const moves = await Promise.allSettled((rows as Row<V>[]).map(move));
    for (const each of moves) if (each.status === 'rejected') onError(each.reason);
    return moves.some(({ status }) => status === 'fulfilled');
  }

  while (!signal.aborted) {
    if ((await moveBatch().catch(onError)) !== true) await sleep(pollMs);
  }
}
